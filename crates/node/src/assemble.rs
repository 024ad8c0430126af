//! One node: every start-up step in the order in which it must happen, and every stop in reverse.
//!
//! In: a [`Plan`] and the configuration. Out: a running [`Node`]. `run` makes one, `dev` several in
//! one process. What the roles do is theirs; here they are given their parts: identity, endpoint,
//! control plane, metrics.

mod access;
pub(crate) mod address;
mod analytics;
mod certificates;
mod edge_role;
mod handover;
mod hooks;
pub mod ledger;
pub(crate) mod membership;
mod origin_role;
mod players;
mod reachability;
mod readiness;
mod record;
pub(crate) mod record_store;
mod recording_hook;
mod settings;
mod srt_players;
mod stores;
mod transcode_role;
mod webrtc;

use std::{
    collections::BTreeSet,
    fs::{File, TryLockError},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, anyhow, bail};
use auth::{Access, Guests, limits::Limits};
use cluster::{Client, Control};
use edge::{Edge, upstream::Upstreams};
use media::manifest::{OLDEST_RENDER_VERSION, RENDER_VERSION};
use origin::{Origin, rtmp_server::Server};
use overload::Admission;
use prometheus::IntCounterVec;
use recording::library::Library;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;
use wire::{
    Endpoint, Hello, Identity, IdentityFiles, Links, NodeId, Region, Service,
    control::{Capacity, NodeSpec, Roles},
    endpoint::IDENTITY_POLL,
    error::CloseCode,
    hello::{VersionRange, WIRE_VERSIONS},
    trace::Tracer,
};

use self::address::Directory;
use self::analytics::Analytics;
use config::listeners::{certificate, in_use};
use credentials::{control_nodes::ControlNodes, settings::Distributor};

use self::ledger::Ledger;
use self::stores::Stores;
use crate::{
    config::{Config, ControlNode, Role},
    enrol::Signer,
    facts::Facts,
    load,
    node_api::NodeApi,
    telemetry::{NodeMetrics, traces::Exporter},
    version::Versions,
};

/// Interval of checks whether the listeners still accept.
const LISTENER_CHECK_EVERY: Duration = Duration::from_secs(1);
/// Time that stopping may take on top of the grace time: ending what did not finish.
pub const STOP_MARGIN: Duration = Duration::from_secs(5);

/// A node's identity and addresses.
pub struct Plan {
    /// Its name.
    pub id: NodeId,
    /// Its certificate and key.
    pub identity: Identity,
    /// Files of these, to follow their renewal; none if they exist in memory only.
    pub files: Option<IdentityFiles>,
    /// Present if it signs certificates.
    pub signer: Option<Signer>,
    /// Its region.
    pub region: Region,
    /// Its roles.
    pub roles: BTreeSet<Role>,
    /// Its own data folder.
    pub data: PathBuf,
    /// UDP address of its QUIC endpoint.
    pub cluster_listen: SocketAddr,
    /// `host:port` at which other nodes reach that, if it is not found out.
    pub advertise: Option<String>,
    /// The control nodes; empty is this node alone.
    pub control: Vec<ControlNode>,
    /// Address for viewers, if it is an edge.
    pub http_listen: SocketAddr,
    /// Address for RTMP players, if it is an edge that opens one for them.
    pub rtmp_listen: Option<SocketAddr>,
    /// The port that publishers push to, if another node of this process takes them.
    pub push_port: Option<u16>,
    /// The WebRTC port of another node of this process, to use instead of its own.
    pub webrtc: Option<rtc::Port>,
    /// Whether it is a node of `tidewater dev`, which remembers no cluster and may share stores with another.
    pub is_dev: bool,
    /// The sources of its configuration, if it takes distributed settings.
    pub sources: Option<config::Sources>,
}

impl Plan {
    /// `config` as this node's own: the nodes of `dev` share one.
    fn own(&self, config: &Config) -> Config {
        let mut own = config.clone();
        own.node.id = Some(self.id.clone());
        own.node.data.clone_from(&self.data);
        own.node.roles = self.roles.iter().copied().collect();
        own.cluster.control = self.control.iter().cloned().collect();
        own
    }

    /// Whether a listener that could not be opened may take a free port: only a default of `dev` does.
    fn may_move(&self, config: &Config, key: &str, error: &std::io::Error) -> bool {
        self.is_dev && !config.is_set(key) && error.kind() == std::io::ErrorKind::AddrInUse
    }
}

/// Credentials and rate limits that hold here.
struct Rules {
    access: Arc<Access>,
    limits: Arc<Limits>,
    guests: Guests,
    compat: base::Compat,
    hooks: Option<::hooks::Hooks>,
    /// Follows the keys of an issuer of tokens.
    _issuer: Option<AbortOnDropHandle<()>>,
}

impl Rules {
    fn new(
        plan: &Plan,
        config: &Config,
        client: &Client,
        metrics: &NodeMetrics,
    ) -> anyhow::Result<Self> {
        let (access, issuer) =
            access::access(config, client.denylist(), &plan.data, &metrics.registry)?;
        let limits = Arc::new(Limits::new(config.limits.rates()));
        let guests = Guests::new(config.auth.allow_guests);
        Ok(Self {
            access,
            limits,
            guests,
            compat: base::Compat::new(config.release(client.facts().borrow().as_deref())),
            hooks: hooks::start(plan, config, metrics)?,
            _issuer: issuer,
        })
    }
}

/// Parts of a node that its roles share.
#[derive(Clone, Copy)]
struct RoleParts<'a> {
    client: &'a Client,
    rules: &'a Rules,
    links: &'a Links,
    tracer: &'a Tracer,
    ledger: &'a Ledger,
    library: Option<&'a Arc<Library>>,
    metrics: &'a NodeMetrics,
    admission: &'a Admission,
    settings: &'a watch::Sender<Arc<Config>>,
    webrtc: Option<&'a rtc::Port>,
    /// The origin's own worker for the audio of WebRTC.
    audio_worker: Option<&'a Arc<transcode::Worker>>,
}

/// A running node.
pub struct Node {
    id: NodeId,
    address: SocketAddr,
    endpoint: Endpoint,
    control: Option<Control>,
    client: Client,
    origin: Option<Origin>,
    edge: Option<(Edge, Arc<Upstreams>)>,
    /// Ports for RTMP players of an edge without an origin.
    players: Option<Server>,
    /// The same for SRT players.
    srt_players: Option<origin::protocols::srt::Server>,
    webrtc: Option<rtc::Port>,
    ledger: Ledger,
    analytics: Analytics,
    recording: record::Recording,
    node_api: NodeApi,
    refused: IntCounterVec,
    rules: Rules,
    traces: Exporter,
    /// The configuration in force.
    settings: watch::Receiver<Arc<Config>>,
    stores: Stores,
    /// Issue and renew certificates, request a vote, and check the node's own address.
    upkeep: Vec<AbortOnDropHandle<()>>,
    distributor: Option<Arc<Distributor>>,
    /// Tells the control plane how busy the node is.
    load: AbortOnDropHandle<()>,
    /// Tell the edge and the origin that the node is drained.
    drains: Vec<AbortOnDropHandle<()>>,
    /// See [`Node::stop`].
    drain_delay: Duration,
    /// Keeps other processes off the data folder.
    _lock: File,
}

impl Node {
    /// Starts the node; when it returns, its listeners answer. Joining the cluster goes on behind:
    /// `facts` says when it is done.
    ///
    /// # Errors
    /// What could not be started, with the key to change.
    #[expect(clippy::too_many_lines, reason = "the steps of a start, in their order")]
    pub async fn start(
        plan: Plan,
        config: &Config,
        metrics: NodeMetrics,
        facts: &Facts,
        admission: &Admission,
    ) -> anyhow::Result<Self> {
        let (lock, own) = (lock(&plan.data)?, plan.own(config));
        let transcoder = transcode_role::start(&plan, &own, &metrics).await?;
        let (endpoint, directory, links) = network(&plan, &own, &metrics)?;
        let (links, intermediary) = bypass(links, &own, facts);
        let bound = endpoint.local_addr()?;
        let (voters, mut address) = address::find(&plan, bound).await?;
        if own.cluster.follow_nat && !plan.roles.contains(&Role::Control) {
            address.set_ip(address::behind_nat(&links, &voters).await.unwrap_or(address.ip()));
        }

        let (webrtc, advertising) = webrtc::start(&plan, &own, address).await?.unzip();
        let audio_worker =
            transcode_role::audio_worker(&plan, &own, transcoder.as_ref(), &metrics)?;

        let spec = spec(&plan, &own, address);
        let (control, client) =
            membership::join(&plan, &own, spec, voters.clone(), &links, &metrics)?;
        // The nodes of `dev` share the folder of `record.store = "file"`.
        let objects = record_store::store(config, &metrics.registry)?;
        let config = &own.effective(client.facts().borrow().as_deref()).config;
        let settings = watch::Sender::new(Arc::new(config.clone()));
        directory.follow(client.nodes(), settings.subscribe());
        let ledger =
            Ledger::start(&plan, &own, &voters, &client, &links, objects.clone(), &metrics)?;
        let rules = Rules::new(&plan, config, &client, &metrics)?;
        let traces = Exporter::start(&config.traces, &plan.id, &client, &metrics.registry)?;
        let hook =
            recording_hook::RecordingHook::new(rules.hooks.as_ref(), &client, &links, &settings);
        let library = objects.map(|store| record::library(store, config, &ledger, &client, hook));
        let analytics = Analytics::start(&plan, config, &ledger, library.clone(), &metrics)?;
        let parts = RoleParts {
            client: &client,
            rules: &rules,
            links: &links,
            tracer: traces.tracer(),
            ledger: &ledger,
            library: library.as_ref(),
            metrics: &metrics,
            admission,
            settings: &settings,
            webrtc: webrtc.as_ref(),
            audio_worker: audio_worker.as_ref(),
        };
        let origin = origin_role::start(&plan, config, parts).await?;
        let origin = origin.inspect(|origin| facts.add_origin(origin.rooms()));
        origin.iter().filter_map(Origin::srt_addr).for_each(|address| facts.set_srt(address));
        let stores =
            Stores::new(&plan, own.clone(), origin.as_ref(), control.as_ref(), parts, facts)?;
        let edge = edge_role::start(&plan, config, origin.as_ref(), &analytics, parts)?;
        let edge_role = edge.as_ref().map(|(edge, _)| edge);
        let players = players::start(&plan, config, origin.as_ref(), edge_role, parts)?;
        let srt_players = srt_players::start(&plan, config, origin.as_ref(), edge_role, parts)?;
        let recording = record::start(&plan, config, origin.as_ref(), edge.as_ref(), parts)?;
        let thumbnails = recording.thumbnails.clone();
        let backups = control.as_ref().map(Control::backups);
        let issuer = certificates::service(&plan, config, &client);
        let node_api =
            NodeApi::new(client.clone(), links.clone(), facts.clone(), backups, thumbnails);
        edge_role.inspect(|edge| edge_role::list_viewers(edge, &node_api));
        rules.hooks.iter().for_each(|hooks| node_api.set_hooks(hooks));
        let roles = (origin.as_ref(), edge.as_ref());
        let mut services = role_services(control.as_ref(), roles.0, roles.1);
        services.extend(ledger.services().into_iter().chain(node_api.services()));
        services.extend(transcoder.clone().or(audio_worker).map(|worker| worker as _));
        let publishers = origin.as_ref().map(Origin::whip);
        services.push(Arc::new(rtc::signal::Signalling { port: webrtc.clone(), publishers }));
        services.push(Arc::clone(&issuer) as _);
        services.extend(intermediary);
        endpoint.serve(services)?;
        let control_nodes = Arc::new(ControlNodes { client: client.clone(), links, local: issuer });
        let (covered, coverage) = watch::channel(credentials::acme::Coverage::All);
        let mut upkeep =
            certificates::start(&plan, config, bound, &control_nodes, covered, &metrics)?;
        // Its certificate may be for RTMPS alone.
        let coverage = (edge.is_some() && !config.is_set("http.tls.cert")).then_some(coverage);
        if let Some(coverage) = coverage.clone() {
            certificates::add_condition(coverage, client.clone(), rules.compat.clone(), facts);
        }
        let distributor =
            plan.sources.clone().map(|sources| Distributor::new(control_nodes, sources, own));
        if let Some(distributor) = distributor.clone() {
            facts.set_distributor(&distributor);
            upkeep.push(AbortOnDropHandle::new(tokio::spawn(distributor.run())));
        }
        upkeep.extend(reachability::watch(&plan, &client, &node_api));
        upkeep.extend(membership::request_vote(&plan, address, control.as_ref(), &client));
        upkeep.extend(
            address::watch_own(&plan, address, &client).into_iter().chain(advertising.flatten()),
        );
        crate::overload::add_workloads(
            admission,
            config,
            (&rules.compat, &client),
            &endpoint,
            roles,
        );
        let load = report_load(roles, transcoder, coverage, (&client, &endpoint), admission);
        let drains = readiness::follow_drains(&plan.id, &client, roles.0, roles.1);
        readiness::add_conditions(&plan, control.as_ref(), &client, facts);
        membership::add_conditions(&plan, config, &endpoint, control.as_ref(), &client, facts);
        facts.add_warnings(Box::new({
            let settings = settings.subscribe();
            move || settings.borrow().warnings()
        }));
        readiness::add_role_conditions(roles.0, roles.1, facts);
        let roles = role_names(&plan.roles);
        tracing::info!(node = %plan.id, roles, %bound, advertised = %address, "node started");
        Ok(Self {
            id: plan.id,
            address,
            endpoint,
            control,
            client,
            origin,
            edge,
            players,
            srt_players,
            webrtc,
            ledger,
            analytics,
            recording,
            node_api,
            refused: metrics.refused,
            rules,
            traces,
            settings: settings.subscribe(),
            stores,
            upkeep,
            distributor,
            load,
            drains,
            drain_delay: *config.http.drain_delay,
            _lock: lock,
        })
    }

    /// Its name.
    #[must_use]
    pub fn id(&self) -> &NodeId {
        &self.id
    }

    /// Its origin role, if it has one.
    #[must_use]
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    /// Its edge role, if it has one.
    #[must_use]
    pub fn edge(&self) -> Option<&Edge> {
        self.edge.as_ref().map(|(edge, _)| edge)
    }

    /// Address at which other nodes reach its QUIC endpoint.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Address for publishers, if it is an origin.
    #[must_use]
    pub fn rtmp(&self) -> Option<SocketAddr> {
        self.origin.as_ref().map(|origin| origin.rtmp().rtmp_addr())
    }

    /// Address for publishers that speak RTMPS alone, if there is one.
    #[must_use]
    pub fn rtmps(&self) -> Option<SocketAddr> {
        self.origin.as_ref().and_then(|origin| origin.rtmp().rtmps_addr())
    }

    /// Its WebRTC port, if it has one.
    #[must_use]
    pub fn webrtc(&self) -> Option<&rtc::Port> {
        self.webrtc.as_ref()
    }

    /// Has the edge of another node of this process serve the players that connect to this origin.
    pub fn serve_players_by(&self, other: &Self) {
        if let (Some(origin), Some((edge, _))) = (&self.origin, &other.edge) {
            players::connect(origin.rtmp(), edge);
        }
    }

    /// As [`Self::serve_players_by`], for SRT.
    pub fn serve_srt_players_by(&self, other: &Self) {
        if let (Some(origin), Some((edge, _))) = (&self.origin, &other.edge) {
            srt_players::connect(origin.srt(), edge);
        }
    }

    /// Address for viewers, if it is an edge.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.edge.as_ref().map(|(edge, _)| edge.local_addr())
    }

    /// Its handle on the control plane.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn distributor(&self) -> Option<&Distributor> {
        self.distributor.as_deref()
    }

    /// Its handle on gifts and events.
    #[must_use]
    pub fn events(&self) -> events::Client {
        self.ledger.client()
    }

    /// Its handle on recordings, where there is a store.
    #[must_use]
    pub fn library(&self) -> Option<Arc<Library>> {
        self.recording.library.clone()
    }

    /// Record of changes by the API.
    #[must_use]
    pub fn audit(&self) -> events::Recorder {
        self.ledger.recorder()
    }

    /// Asks this node and other ones on behalf of an operator.
    #[must_use]
    pub fn node_api(&self) -> &NodeApi {
        &self.node_api
    }

    /// Its `tidewater_refused_total`.
    #[must_use]
    pub fn refused(&self) -> &IntCounterVec {
        &self.refused
    }

    /// The configuration in force: the node's own under the cluster's settings.
    #[must_use]
    pub fn settings(&self) -> watch::Receiver<Arc<Config>> {
        self.settings.clone()
    }

    /// Opens the stores, and follows the cluster's settings and the reloads in `file`. It is the last step of a start,
    /// so that a start that fails has migrated nothing. `on_backup` is called after each backup of the cluster's state.
    pub fn activate(
        &mut self,
        file: watch::Receiver<Arc<Config>>,
        on_backup: impl Fn() + Send + Sync + 'static,
    ) {
        self.stores.activate(file, Box::new(on_backup));
    }

    /// Resolves when a role has died by itself, with the reason; pending as long as all is well.
    pub async fn failed(&self) -> anyhow::Error {
        let control = async {
            match &self.control {
                Some(control) => control.failed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            why = control => anyhow!("the control role of {} has failed: {why}", self.id),
            listener = self.listener_failed() => anyhow!(
                "the {listener} listener of {} has died; see the log for the cause", self.id
            ),
        }
    }

    /// Resolves when a listener no longer accepts.
    async fn listener_failed(&self) -> &'static str {
        loop {
            tokio::time::sleep(LISTENER_CHECK_EVERY).await;
            let mut ports = self.origin.as_ref().map(Origin::rtmp).into_iter().chain(&self.players);
            if ports.any(|port| !port.is_listening()) {
                return "RTMP";
            }
            if self.edge.as_ref().is_some_and(|(edge, _)| !edge.is_listening()) {
                return "HTTP";
            }
        }
    }

    /// Stops: rooms at home here move to other nodes; then viewers leave, because what they wait for comes from
    /// those nodes; then publishers; then the control plane and the connections to other nodes. What is in flight
    /// at `deadline` is cut off; everything has ended [`STOP_MARGIN`] later at the latest.
    ///
    /// An edge says so first, and takes viewers for `http.drain_delay` more, but for half of the time to `deadline`
    /// at most: whatever sends them here needs a moment to notice.
    pub async fn stop(mut self, deadline: Instant) {
        let mut delay = Duration::ZERO;
        // From here on the node table has no more say in it.
        self.drains.clear();
        if let Some((edge, _)) = &self.edge {
            edge.draining().set(true);
            let left = deadline.saturating_duration_since(Instant::now());
            delay = self.drain_delay.min(left / 2);
        }
        let rooms = async {
            if let Some(origin) = &self.origin {
                handover::hand_over(&self.client, &origin.rooms(), deadline).await;
            }
        };
        tokio::join!(rooms, tokio::time::sleep(delay));
        if let Some(players) = self.srt_players {
            players.shutdown().await;
        }
        if let Some(players) = self.players {
            players.shutdown().await;
        }
        if let Some((edge, upstreams)) = self.edge {
            edge.shutdown(deadline.saturating_duration_since(Instant::now())).await;
            if let Some(recorder) = self.recording.recorder {
                recorder.stop(deadline.max(Instant::now() + MIN_STEP)).await;
            }
            upstreams.shutdown().await;
        }
        if let Some(origin) = self.origin
            && timeout_at(deadline.max(Instant::now() + MIN_STEP), origin.shutdown()).await.is_err()
        {
            tracing::warn!(node = %self.id, "publishers disconnected at the deadline");
        }
        self.analytics.stop().await;
        if let Some(hooks) = &self.rules.hooks {
            hooks.finish(deadline.max(Instant::now() + MIN_STEP)).await;
        }
        // Other nodes may still ask: their gifts are refused, and asked again when it is back.
        self.stores.stop().await;
        tokio::join!(self.ledger.stop(), self.traces.finish(), self.client.report_stop());
        drop((self.upkeep, self.load, self.client));
        if let Some(control) = self.control {
            control.stop().await;
        }
        self.endpoint.close(CloseCode::Shutdown, "the node stops").await;
    }
}

/// Makes the data folder and takes it for this process: two nodes on one folder would each undo what
/// the other has written.
pub(crate) fn lock(data: &Path) -> anyhow::Result<File> {
    let path = data.join("lock");
    std::fs::create_dir_all(data)
        .and_then(|()| cluster::open_private(&path))
        .with_context(|| format!("node.data: cannot use the folder {}", data.display()))
        .and_then(|lock| match lock.try_lock() {
            Ok(()) => Ok(lock),
            Err(TryLockError::WouldBlock) => bail!(
                "node.data: {} is in use by another tidewater process; stop it or choose another \
                 folder",
                data.display()
            ),
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("node.data: cannot lock {}", path.display()))
            }
        })
}

/// Time that a step of a stop may take although the grace time is over.
const MIN_STEP: Duration = Duration::from_secs(1);

fn bind(plan: &Plan, metrics: &NodeMetrics) -> anyhow::Result<Endpoint> {
    let hello = Hello {
        wire: WIRE_VERSIONS,
        node: plan.id.clone(),
        roles: roles(&plan.roles),
        region: plan.region.clone(),
        software: concat!("tidewater ", env!("CARGO_PKG_VERSION")).to_owned(),
        cluster: None,
        render: VersionRange { oldest: OLDEST_RENDER_VERSION, newest: RENDER_VERSION },
    };
    let wire_metrics = wire::Metrics::new();
    wire_metrics.register(&metrics.registry)?;
    let listen = plan.cluster_listen;
    Endpoint::bind(listen, &plan.identity, hello, wire::Limits::default(), &wire_metrics)
        .with_context(|| in_use("cluster.listen", &listen))
}

/// The services that the roles of this node offer to other nodes.
fn role_services(
    control: Option<&Control>,
    origin: Option<&Origin>,
    edge: Option<&(Edge, Arc<Upstreams>)>,
) -> Vec<Arc<dyn Service>> {
    let mut services = vec![donations(origin, edge)];
    services.extend(control.map(Control::service));
    services.extend(origin.iter().flat_map(|origin| [origin.service(), origin.interaction()]));
    services.extend(edge.iter().flat_map(|(_, upstreams)| upstreams.services()));
    services
}

/// Tells new homes what the roles of this node have of their rooms.
fn donations(origin: Option<&Origin>, edge: Option<&(Edge, Arc<Upstreams>)>) -> Arc<dyn Service> {
    let received = edge.map(|(_, upstreams)| upstreams.holder());
    let holders = origin.map(Origin::holder).into_iter().chain(received).collect();
    Arc::new(replication::Donations::new(holders, origin.map(Origin::stopper)))
}

/// The node's endpoint, where it finds other nodes, and its connections to them.
fn network(
    plan: &Plan,
    config: &Config,
    metrics: &NodeMetrics,
) -> anyhow::Result<(Endpoint, Arc<Directory>, Links)> {
    let endpoint = bind(plan, metrics)?;
    if let Some(files) = plan.files.clone() {
        endpoint.follow(files, IDENTITY_POLL);
    }
    let directory = Arc::new(Directory::new(&plan.control, &config.cluster.public_addresses));
    let links = Links::with_directory(endpoint.clone(), Arc::clone(&directory) as _);
    Ok((endpoint, directory, links))
}

/// Gives the links bypasses unless they are turned off, and has `/readyz` name those in use.
fn bypass(links: Links, config: &Config, facts: &Facts) -> (Links, Option<Arc<dyn Service>>) {
    if !config.cluster.bypass {
        return (links, None);
    }
    let (links, intermediary) = links.with_bypasses();
    let in_use = links.clone();
    facts.add_warnings(Box::new(move || {
        let warning = |(node, via)| format!("the direct path to {node} has failed; using {via}");
        in_use.bypasses().into_iter().map(warning).collect()
    }));
    (links, Some(intermediary))
}

/// Tells the control plane how busy the roles are.
fn report_load(
    (origin, edge): (Option<&Origin>, Option<&(Edge, Arc<Upstreams>)>),
    transcoder: Option<Arc<transcode::Worker>>,
    coverage: Option<watch::Receiver<credentials::acme::Coverage>>,
    (client, endpoint): (&Client, &Endpoint),
    admission: &Admission,
) -> AbortOnDropHandle<()> {
    let sources = load::Sources {
        rooms: origin.map(Origin::rooms),
        edge: edge.map(|(edge, _)| edge.usage()),
        upstreams: edge.map(|(_, upstreams)| Arc::clone(upstreams)),
        transcoder,
        coverage,
        endpoint: endpoint.clone(),
        admission: admission.clone(),
    };
    load::report(client.clone(), sources)
}

fn spec(plan: &Plan, config: &Config, address: SocketAddr) -> NodeSpec {
    let versions = Versions::of_this_build();
    let viewer_urls = match &config.http.advertise {
        Some(url) if plan.roles.contains(&Role::Edge) => vec![url.to_string()],
        _ => Vec::new(),
    };
    let recorder =
        if record::is_recorder(plan, config) { Roles::RECORDER } else { Roles::default() };
    NodeSpec {
        id: plan.id.clone(),
        incarnation: cluster::fresh_incarnation(),
        roles: roles(&plan.roles).with(recorder),
        region: plan.region.clone(),
        capacity: Capacity::default(),
        addr: address,
        viewer_urls,
        versions: wire::control::Versions {
            control: wire::control::CONTROL_VERSION,
            log: versions.log,
            render: versions.render,
        },
    }
}

fn roles(roles: &BTreeSet<Role>) -> Roles {
    Role::set(roles.iter().copied())
}

fn role_names(of: &BTreeSet<Role>) -> String {
    roles(of).names().collect::<Vec<_>>().join(",")
}
