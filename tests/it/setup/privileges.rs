//! What the machine of an edge can do to the cluster: by its own commands, with its key, and after its removal.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::{Serialize, de::DeserializeOwned};
use testkit::{addr, eventually, http};
use wire::control::{self, KeyId, NodeSpec, Refusal, Roles, SecretHash};
use wire::error::ResetCode;
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::node_api::{NodeRequest, NodeResponse};
use wire::{Endpoint, Hello, IdentityFiles, NodeId, Peer, RoomId, StreamKind, events};

use super::machine::{Machine, Site, text};

const LIMITED: &str = "cluster.role_limits";

async fn cluster(site: &Site, options: &str) -> Result<(Machine, Machine, serde_json::Value)> {
    let (mut n1, mut e2) = (site.machine("n1", options)?, site.machine("e2", "")?);
    let urls = n1.json("tidewater init --public").await?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    Ok((n1, e2, urls))
}

/// A program that has the key of a node, and claims every role.
struct Impostor {
    id: NodeId,
    peer: std::sync::Arc<Peer>,
    _endpoint: Endpoint,
}

impl Impostor {
    async fn connect(of: &Machine, to: &Machine) -> Result<Self> {
        let (id, file) = (NodeId::new(of.id)?, |name| of.dir.join("node").join(name));
        let (ca, cert, key) = (file("cluster.ca"), file("cluster.cert"), file("cluster.key"));
        let identity = IdentityFiles { ca, cert, key, renewed: None }.load(&id)?;
        let hello = Hello {
            wire: WIRE_VERSIONS,
            node: id.clone(),
            roles: Roles(7),
            region: wire::Region::default(),
            software: String::new(),
            cluster: None,
            render: VersionRange { oldest: 1, newest: 4 },
        };
        let (listen, metrics) = ((addr::fresh(), 0).into(), wire::Metrics::new());
        let endpoint = Endpoint::bind(listen, &identity, hello, wire::Limits::default(), &metrics)?;
        let peer = endpoint.connect(&NodeId::new(to.id)?, to.at(7400)).await?;
        Ok(Self { id, peer, _endpoint: endpoint })
    }

    async fn send<T: DeserializeOwned>(
        &self,
        kind: StreamKind,
        message: &impl Serialize,
    ) -> Result<T, wire::Error> {
        let (mut sender, mut receiver) = self.peer.open_bi(kind).await?;
        // A refusal may overtake the message.
        let _ = sender.write_message(message).await;
        receiver.read_response(1 << 20, Duration::from_secs(20)).await
    }

    async fn control(
        &self,
        request: control::Request,
    ) -> Result<Result<control::Response, Refusal>> {
        let frame = control::RequestFrame { id: rand::random(), request };
        Ok(self.send::<control::ResponseFrame>(StreamKind::Control, &frame).await?.result)
    }

    async fn create_key(&self) -> Result<Result<control::Response, Refusal>> {
        let (id, room) = (KeyId(rand::random()), RoomId::parse("live/a")?);
        self.control(control::Request::CreateKey { id, room, hash: SecretHash(rand::random()) })
            .await
    }

    async fn is_forbidden(&self, kind: StreamKind) -> bool {
        self.send::<()>(kind, &()).await == Err(wire::Error::Reset(ResetCode::Forbidden))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn key_of_an_edge_opens_only_what_an_edge_needs() -> Result<()> {
    let site = Site::new()?;
    let (n1, mut e2, _) = cluster(&site, "--set forward.allow_private=true").await?;
    n1.run(&format!("tidewater room forward live/a other rtmp://{}/app/key", e2.at(1936))).await?;
    e2.kill().await?;
    let impostor = Impostor::connect(&e2, &n1).await?;

    let spec = NodeSpec {
        id: impostor.id.clone(),
        incarnation: 1,
        roles: Roles::EDGE.with(Roles::ORIGIN),
        region: wire::Region::default(),
        capacity: control::Capacity::default(),
        addr: e2.at(7400),
        viewer_urls: Vec::new(),
        versions: control::Versions { control: control::CONTROL_VERSION, log: 3, render: 4 },
    };
    let name = "fact.config.auth.publish".to_owned();
    for request in [
        control::Request::Register { spec },
        control::Request::Set { name, value: None },
        control::Request::Drain { node: NodeId::new("n1")?, draining: true },
        control::Request::AddMember { node: impostor.id.clone(), addr: e2.at(7400) },
    ] {
        let result = impostor.control(request.clone()).await?;
        ensure!(matches!(result, Err(Refusal::Forbidden(_))), "{request:?}: {result:?}");
    }
    ensure!(matches!(impostor.create_key().await?, Err(Refusal::Forbidden(_))));
    for kind in [StreamKind::Raft, StreamKind::LedgerCopy, StreamKind::Contribute] {
        ensure!(impostor.is_forbidden(kind).await, "{kind}");
    }
    let backup = impostor.send(StreamKind::NodeRequest, &NodeRequest::Backup).await?;
    ensure!(
        matches!(&backup, NodeResponse::Refused { why } if why.contains(LIMITED)),
        "{backup:?}"
    );
    let checkup = impostor.send(StreamKind::NodeRequest, &NodeRequest::Checkup { salt: 1 }).await?;
    ensure!(matches!(&checkup, NodeResponse::Checkup { json } if json.contains(r#""secrets":{}"#)));
    let request = events::Request::Totals(events::EventFilter::default());
    let totals: events::ResponseFrame =
        impostor.send(StreamKind::Events, &events::RequestFrame { id: 1, request }).await?;
    ensure!(matches!(totals.result, Err(events::Refusal::Forbidden(_))), "{totals:?}");
    let records = impostor.control(control::Request::Records { room: RoomId::parse("live/a")? });
    let control::Response::Records { records, .. } = records.await?? else {
        anyhow::bail!("no records");
    };
    ensure!(records.len() == 1 && records[0].value.0.is_empty(), "the target's key: {records:?}");

    n1.run(&format!("tidewater cluster config set {LIMITED}=false")).await?;
    eventually("no limits", async || impostor.create_key().await.ok()?.ok()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn only_the_operators_token_administers_through_an_edge() -> Result<()> {
    let site = Site::new()?;
    let (n1, e2, _) = cluster(&site, "").await?;
    let admin = n1.secret("admin.token").context("no token")?;
    for command in [
        "key create live/a",
        "cluster token",
        "cluster backup backups/state",
        "events export --since 1h",
        "cluster config set auth.take_over=false",
    ] {
        e2.refuses(&format!("tidewater {command}"), LIMITED).await?;
        e2.run(&format!("TIDEWATER_ADMIN__TOKEN={admin} tidewater {command}")).await?;
    }
    e2.refuses("tidewater cluster remove n1", LIMITED).await?;
    let reader = text(&n1.json("tidewater token admin reader --scope read").await?["token"])?;
    ensure!(e2.admin_status(&reader).await == Some(200));
    e2.refuses(&format!("TIDEWATER_ADMIN__TOKEN={reader} tidewater cluster token"), "scope")
        .await?;
    ensure!(e2.admin_status(&"0".repeat(64)).await == Some(401));

    let errors = e2.findings("", "error").await?;
    ensure!(errors.is_empty(), "{errors:?}");
    e2.run("tidewater cluster status && tidewater cluster drain e2 && tidewater cluster remove e2")
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn edge_cannot_give_itself_a_further_role() -> Result<()> {
    let site = Site::new()?;
    let (_n1, mut e2, _) = cluster(&site, "").await?;
    e2.kill().await?;
    let file = e2.dir.join("node.toml");
    fs::write(&file, fs::read_to_string(&file)?.replace(r#"["edge"]"#, r#"["origin", "edge"]"#))?;
    e2.launch()?;
    e2.is_unready("its certificate does not permit").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn removed_node_loses_everything_without_limits_by_role() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, e2, urls) = cluster(&site, &format!("--set {LIMITED}=false")).await?;
    let mut o3 = site.machine("o3", "")?;
    o3.join(&n1, "origin").await?;
    let push = text(&urls["push_url"])?.replace(&n1.ip.to_string(), &o3.ip.to_string());
    let _encoder = n1.stream(&push, &format!("http://{}/live/main.m3u8", e2.at(8443))).await?;
    e2.run("tidewater key create live/a").await?;
    let connected = Impostor::connect(&e2, &o3).await?;

    n1.run("tidewater cluster remove e2").await?;
    tokio::time::timeout(testkit::PATIENCE, connected.peer.closed()).await?;
    for path in ["/readyz", "/live/main.m3u8"] {
        let is_refused =
            async || http::get(e2.at(8443), path).await.ok().filter(|it| it.status == 503);
        eventually(path, is_refused).await?;
    }
    e2.refuses("tidewater key create live/a", "was removed").await?;
    e2.refuses("tidewater cluster backup backups/state", "was removed").await?;
    e2.refuses("tidewater events export --since 1h", "ledger unavailable").await?;
    // A node that starts later learns of the removal too.
    n1.kill().await?;
    o3.kill().await?;
    tokio::try_join!(n1.start(), o3.start())?;
    ensure!(Impostor::connect(&e2, &o3).await?.is_forbidden(StreamKind::Subscribe).await);
    let result = Impostor::connect(&e2, &n1).await?.create_key().await?;
    ensure!(matches!(result, Err(Refusal::Removed(_))), "{result:?}");
    Ok(())
}
