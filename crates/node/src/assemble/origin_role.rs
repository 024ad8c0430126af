//! The origin role of a node: its settings out of the configuration.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Context as _;
use origin::{
    Origin,
    rtmp_server::{self, Tls},
};

use super::ledger;
use super::{Plan, RoleParts, certificate, in_use};
use crate::{
    config::{Config, Problems, Role},
    telemetry::NodeMetrics,
};

/// The metric that says until when the certificate for RTMPS is valid.
const CERTIFICATE_EXPIRY: &str = "tidewater_rtmp_certificate_expiry_timestamp_seconds";

/// Starts it if the node is to be one; publishers may push when this returns.
pub(super) async fn start(
    plan: &Plan,
    config: &Config,
    parts: RoleParts<'_>,
) -> anyhow::Result<Option<Origin>> {
    if !plan.roles.contains(&Role::Origin) {
        return Ok(None);
    }
    let RoleParts { client, rules, links, tracer, metrics, admission, .. } = parts;
    let origin = origin::Config {
        rtmp: rtmp_config(config, *config.rtmp.listen, parts)?,
        settings: parts.settings.subscribe(),
        slate: config.slate().map_err(|problem| Problems(vec![problem]))?,
        access: Arc::clone(&rules.access),
        limits: Arc::clone(&rules.limits),
        rooms: chat_config(config, parts),
        region: plan.region.clone(),
        hooks: rules.hooks.clone(),
        tracer: tracer.clone(),
        admission: admission.clone(),
        audio_worker: parts.audio_worker.cloned(),
    };
    let (registry, refused) = (&metrics.registry, metrics.refused.clone());
    let started =
        Origin::start(origin, plan.id.clone(), client.clone(), links.clone(), registry, refused)
            .await;
    let mut origin = started.map_err(|error| named(error, config))?;
    parts.library.inspect(|library| origin.set_library(Arc::clone(library)));
    if let Some(listen) = *config.srt.listen {
        let opened = match origin.listen_srt(listen).await {
            Err(error) if plan.may_move(config, "srt.listen", &error) => {
                origin.listen_srt((listen.ip(), 0).into()).await
            }
            opened => opened,
        };
        opened.with_context(|| in_use("srt.listen", &listen))?;
    }
    Ok(Some(origin))
}

/// The RTMP ports by the configuration, the plain one at `listen`.
pub(super) fn rtmp_config(
    config: &Config,
    listen: SocketAddr,
    parts: RoleParts<'_>,
) -> anyhow::Result<rtmp_server::Config> {
    Ok(rtmp_server::Config {
        listen,
        tls: rtmps(config, parts.metrics)?,
        admission: parts.admission.clone(),
        ..(&config.rtmp).into()
    })
}

/// RTMPS, if there is a certificate for it.
fn rtmps(config: &Config, metrics: &NodeMetrics) -> anyhow::Result<Option<Tls>> {
    let Some(tls) = config.rtmp.tls() else { return Ok(None) };
    let certificate = certificate("rtmp", &tls)?;
    certificate.register_expiry(CERTIFICATE_EXPIRY, &metrics.registry)?;
    Ok(Some(Tls { certificate, listen: *config.rtmp.tls_listen }))
}

/// The error with the key of the address that is in use.
pub(super) fn named(error: origin::Error, config: &Config) -> anyhow::Error {
    let (listen, tls_listen) = (*config.rtmp.listen, *config.rtmp.tls_listen);
    let (key, address) = match &error {
        origin::Error::Listen { address, .. } if Some(*address) == tls_listen => {
            ("rtmp.tls.listen", *address)
        }
        _ => ("rtmp.listen", listen),
    };
    anyhow::Error::new(error).context(in_use(key, &address))
}

fn chat_config(config: &Config, parts: RoleParts<'_>) -> chat::home::Config {
    let RoleParts { rules, ledger, settings, .. } = parts;
    chat::home::Config {
        open_gifts: config.room.open_gifts,
        compat: rules.compat.clone(),
        shop: Some(ledger::shop(settings.subscribe())),
        filter: config.room.filter.clone(),
        ledger: Some(ledger.handle()),
        data: Some(ledger.room_data()),
        emotes: config.room.emotes.to_vec(),
        app_events_per_second: *config.room.app_events_per_second,
    }
}
