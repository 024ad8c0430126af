//! The edge role of a node: its settings out of the configuration, and what it receives of rooms.

use std::sync::Arc;

use anyhow::Context as _;
use chat::edge::home_link::ClusterHomes;
use edge::Edge;
use edge::upstream::{Registrar, Upstreams};
use media::feed;
use meter::Meter as _;
use origin::Origin;
use prometheus::PullingGauge;

use super::{Analytics, Plan, RoleParts, in_use};
use crate::{
    config::{Config, Role},
    telemetry::NodeMetrics,
};

/// Address for publishers, as far as this node knows.
fn push_target(plan: &Plan, config: &Config, origin: Option<&Origin>) -> Option<edge::PushTarget> {
    let advertised = config.push_address().map(edge::PushTarget::Host);
    let port = origin.map(|origin| origin.rtmp().rtmp_addr().port()).or(plan.push_port);
    advertised.or(port.map(edge::PushTarget::Port))
}

/// Starts it if the node is to be one; viewers may connect when this returns.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    origin: Option<&Origin>,
    analytics: &Analytics,
    parts: RoleParts<'_>,
) -> anyhow::Result<Option<(Edge, Arc<Upstreams>)>> {
    if !plan.roles.contains(&Role::Edge) {
        return Ok(None);
    }
    let RoleParts { client, rules, links, tracer, ledger, library, metrics, admission, .. } = parts;
    let limits = feed::Limits { max_bytes: *config.room.cache };
    let homes = Arc::new(ClusterHomes::new(client.clone(), links.clone()));
    let router = cluster::Router::new(client.clone(), config.route.distances());
    let upstreams = Arc::new(Upstreams::new(client.clone(), links.clone(), limits, tracer.clone()));
    upstreams.set_router(router.clone(), plan.region.clone());
    upstreams.set_compat(rules.compat.clone());
    count_upstreams(&upstreams, metrics)?;
    show_limit(config, metrics)?;
    let coordinator: Arc<dyn audience::Coordinator> =
        Arc::new(Registrar::new(client.clone(), links.clone()));
    analytics.tracker.iter().for_each(|tracker| tracker.set_coordinator(Arc::clone(&coordinator)));
    let edge = edge::Config {
        coordinator,
        listen: plan.http_listen,
        access: Arc::clone(&rules.access),
        limits: Arc::clone(&rules.limits),
        hooks: rules.hooks.clone(),
        region: plan.region.clone(),
        journal: analytics.tracker.clone().map(|tracker| ledger.journal(tracker)),
        audience: analytics.tracker.clone(),
        node: Some(plan.id.to_string()),
        push: push_target(plan, config, origin),
        logo: config.logo().map_err(|problem| config::Problems(vec![problem]))?,
        library: library.cloned(),
        admission: admission.clone(),
        router: Some(router),
        webrtc: parts.webrtc.cloned(),
        allow_guests: rules.guests.clone(),
        compat: rules.compat.clone(),
        ..edge::Config::new(config.clone())
    };
    let source = Arc::clone(&upstreams) as Arc<dyn edge::room::Source>;
    let (registry, refused) = (&metrics.registry, &metrics.refused);
    let edge = Edge::start_with(edge, source, Some(homes), registry, refused)
        .with_context(|| in_use("http.listen", &plan.http_listen))?;
    Ok(Some((edge, upstreams)))
}

/// Lets control nodes list the viewers of `edge`, whose connections hold `node_api` in turn.
pub(super) fn list_viewers(edge: &Edge, node_api: &super::NodeApi) {
    let sessions = Arc::downgrade(&edge.sessions());
    node_api.set_viewers(move |query| {
        sessions.upgrade().map(|sessions| sessions.viewers(query)).unwrap_or_default()
    });
}

/// Shows the limit of `tidewater_edge_connections`.
fn show_limit(config: &Config, metrics: &NodeMetrics) -> anyhow::Result<()> {
    let gauge = metrics.registry.gauge(
        "tidewater_edge_connections_limit",
        "Maximum number of concurrent viewer connections (http.max_connections)",
    )?;
    gauge.set(i64::from(*config.http.max_connections));
    Ok(())
}

fn count_upstreams(upstreams: &Arc<Upstreams>, metrics: &NodeMetrics) -> anyhow::Result<()> {
    let register = |name: &str, help: &str, count: fn(&Upstreams) -> f64| {
        let counted = Arc::downgrade(upstreams);
        let value = move || counted.upgrade().map_or(0.0, |upstreams| count(&upstreams));
        metrics.registry.register(Box::new(PullingGauge::new(name, help, Box::new(value))?))
    };
    register(
        "tidewater_edge_upstreams",
        "Rooms whose stream this edge receives from their home",
        |upstreams| upstreams.rooms().len() as f64,
    )?;
    register(
        "tidewater_edge_starved_rooms",
        "Rooms and renditions that are suspended at this edge because its link lacks capacity",
        |upstreams| upstreams.starved_rooms() as f64,
    )?;
    register(
        "tidewater_edge_detours",
        "Rooms and renditions received through another edge because the path to their home is down or slow",
        |upstreams| upstreams.detours() as f64,
    )?;
    register(
        "tidewater_edge_relays",
        "Subscriptions of other edges to this edge as their regional relay",
        |upstreams| upstreams.relayed() as f64,
    )?;
    Ok(metrics.registry.register(Box::new(upstreams.relayed_bytes()))?)
}
