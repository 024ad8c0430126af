//! `tidewater init` and `tidewater join`: their arguments, the wait for the node, and what they print.

use std::{
    net::IpAddr,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use credentials::acme;
use serde::Serialize;
use wire::{NodeId, Region, identity::enrol::JoinToken};

use super::{Ask, certs::TOKEN_VARIABLE, client::Client, migration};
use crate::{
    admin::view::Checkup,
    config::{Config, Role, Sources, acme::Domain, draft::Draft},
    setup::{self, Layout, service, urls::Urls},
};

/// Time limit for a started node to become ready, with its certificate.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);

/// Options of both commands.
#[derive(Debug, Args)]
struct NodeArgs {
    /// Write configuration and data into this folder, and install no service [default: /etc/tidewater]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// ID of this node [default: the host name with a random suffix]
    #[arg(long, value_name = "ID", value_parser = NodeId::new)]
    id: Option<NodeId>,
    /// Region of this node
    #[arg(long, value_name = "NAME", value_parser = Region::new)]
    region: Option<Region>,
    /// IP address at which the other nodes reach this one [default: detected]
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<IpAddr>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Public DNS name, for HTTPS and RTMPS with a certificate from Let's Encrypt, whose terms of service you accept;
    /// may be repeated. Without it, the node serves HTTP
    #[arg(long = "domain", value_name = "NAME")]
    domains: Vec<Domain>,
    /// Contact address for the certificate authority
    #[arg(long, value_name = "ADDRESS", requires = "domains")]
    email: Option<String>,
    /// Let anyone watch and chat without a token
    #[arg(long)]
    public: bool,
    /// Start with a configuration of nginx-rtmp or SRS, as tidewater import converts it
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, Args)]
pub(super) struct JoinArgs {
    /// The output of tidewater cluster token
    #[arg(value_name = "TOKEN", env = TOKEN_VARIABLE, hide_env_values = true)]
    token: String,
    /// Roles of this node; control makes it a voter [default: those of the token]
    #[arg(long, visible_alias = "role", value_name = "ROLE,…", value_delimiter = ',')]
    roles: Vec<Role>,
    /// DNS name of this edge alone, in addition to the cluster's
    #[arg(long, value_name = "NAME")]
    domain: Option<Domain>,
    /// Addresses of control nodes to try, instead of the one in the token
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    via: Vec<String>,
    /// Move the configuration and data of an existing node aside, and join anew
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    node: NodeArgs,
}

/// The result of either command.
#[derive(Debug, Serialize)]
struct Outcome {
    node: String,
    config: PathBuf,
    /// Whether this run wrote the configuration.
    created: bool,
    /// The systemd unit, if the node was started.
    service: Option<&'static str>,
    #[serde(flatten)]
    urls: Option<Urls>,
}

impl NodeArgs {
    /// The settings from the command line and the environment.
    fn draft(&self, sources: &Sources) -> anyhow::Result<Draft> {
        // The service cannot read home folders, where such files tend to be.
        let mut draft = Draft::of(sources, |key| key.ends_with(".ca") || key.ends_with("_ca"))?;
        self.id.iter().for_each(|id| draft.set("node.id", id));
        self.region.iter().for_each(|region| draft.set("node.region", region));
        draft.default_to("cluster.listen", "[::]:7400");
        if let Some(ip) = self.advertise {
            let port = draft.preview()?.cluster.listen.port();
            draft.set("cluster.advertise", std::net::SocketAddr::new(ip, port));
        }
        Ok(draft)
    }
}

pub(super) fn init(args: InitArgs, sources: &Sources) -> anyhow::Result<()> {
    let layout = Layout::new(args.node.dir.as_deref())?;
    let created = !layout.config.exists();
    if created {
        let mut draft =
            args.node.draft(&migration::with_imported(args.from.as_deref(), sources.clone())?)?;
        if !args.domains.is_empty() {
            draft.set("acme.domains", setup::list(&args.domains));
        }
        args.email.iter().for_each(|email| draft.set("acme.email", email));
        if args.public {
            draft.set("auth.allow_guests", true);
        }
        setup::init::create(&layout, draft)?;
    }
    let config = layout.load()?;
    if let Some(missing) = args.domains.iter().find(|name| !config.acme.domains.contains(name)) {
        bail!(
            "{} exists without the domain {missing}, and is unchanged; see \"Add or change a domain\" in docs/operate/production.md",
            layout.config.display()
        );
    }
    // Encoders and players of another server keep their URLs.
    let urls = if args.from.is_some() { None } else { Urls::of(&config)? };
    finish(&layout, &config, created, urls, args.node.json)
}

pub(super) fn join(args: JoinArgs, sources: &Sources) -> anyhow::Result<()> {
    let token: JoinToken = args.token.parse()?;
    let layout = Layout::new(args.node.dir.as_deref())?;
    let created = args.replace || !layout.config.exists();
    if created {
        let mut draft = args.node.draft(sources)?;
        if !args.roles.is_empty() {
            draft.set("node.roles", setup::list(args.roles.iter().map(|role| role.name())));
        }
        let options =
            setup::join::Options { via: args.via, domain: args.domain, replaces: args.replace };
        for note in setup::join::create(&layout, draft, &token, options)? {
            eprintln!("warning: {}", super::table::printable(&note));
        }
    }
    let config = layout.load()?;
    let ca = config
        .cluster
        .ca
        .as_deref()
        .map(wire::identity::enrol::Fingerprint::of_file)
        .transpose()?;
    ensure!(
        ca == Some(token.ca),
        "{} belongs to another cluster, and is unchanged; --replace moves it and its data aside",
        layout.config.display()
    );
    finish(&layout, &config, created, None, args.node.json)
}

/// Starts the node where systemd runs, and prints the result.
fn finish(
    layout: &Layout,
    config: &Config,
    created: bool,
    urls: Option<Urls>,
    json: bool,
) -> anyhow::Result<()> {
    let node = config.node.id.as_ref().context("node.id is not set")?.to_string();
    let service = layout.has_service.then_some(service::UNIT);
    if layout.has_service {
        service::start(layout, config)?;
        wait_until_ready(layout, config, &node)?;
        service::start_backups(config);
    }
    let outcome = Outcome { node, config: layout.config.clone(), created, service, urls };
    if json {
        println!("{}", serde_json::to_string(&outcome)?);
        return Ok(());
    }
    let (node, file) = (&outcome.node, outcome.config.display());
    let roles = setup::list(config.node.roles.iter().map(|role| role.name()));
    match created {
        true => println!("Created the node {node} ({roles}) in {file}."),
        false => println!("The node {node} ({roles}) exists in {file}; nothing was changed."),
    }
    match service {
        Some(unit) => println!("It runs as the service {unit}. Check it with: tidewater doctor"),
        None => println!("Start it with: tidewater run --config {file}"),
    }
    if let Some(urls) = &outcome.urls {
        print!("\n{urls}");
    }
    Ok(())
}

fn wait_until_ready(layout: &Layout, config: &Config, node: &str) -> anyhow::Result<()> {
    let ask = Ask { config: Some(layout.config.clone()), api_url: None, api_ca: None, json: false };
    let (client, deadline) =
        (Client::new(&ask, Sources::default())?, Instant::now() + READY_TIMEOUT);
    let needs_certificate = config.acme_subject().is_some();
    loop {
        let pending = match client.get::<Checkup>("/api/v1/cluster/checkup") {
            Ok(checkup) => match checkup.nodes.into_iter().find(|own| own.node == node) {
                Some(own) => {
                    if let Some(failure) =
                        own.warnings.iter().find(|text| text.starts_with(acme::NOT_ISSUED))
                    {
                        bail!(
                            "{failure}\nthe node is running and keeps retrying; correct the \
                             cause, then run this command again"
                        );
                    }
                    own.not_ready.into_iter().next()
                }
                None => Some(
                    "it cannot reach a control node; allow UDP between the nodes' cluster.listen \
                     ports"
                        .to_owned(),
                ),
            },
            Err(error) => Some(format!("{error:#}")),
        };
        let waits = needs_certificate && !acme::has_certificate(config);
        let Some(why) = pending.or(waits.then(|| "it has no certificate yet".to_owned())) else {
            break;
        };
        ensure!(
            Instant::now() < deadline,
            "{node} is not ready: {why}; see journalctl -u {}",
            service::UNIT
        );
        client.pause(POLL);
    }
    if needs_certificate {
        client.pause(transport::certificate::POLL_INTERVAL + POLL);
    }
    Ok(())
}
