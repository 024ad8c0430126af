//! `tidewater doctor`: collects what the checks need from the API, and prints their findings.

use std::path::PathBuf;

use anyhow::ensure;
use api::doctor::{self, Check, Finding, Status};
use serde_json::{Value, json};
use wire::RoomId;

use super::{
    Ask,
    client::{Client, RoleForbidden},
    table::printable,
};
use crate::{
    admin::view::{Checkup, Cluster, CreatedKey, RoomOpened},
    config::Sources,
    doctor::stream::Test,
};

/// Lifetime of the test stream's key and token, in case this command is interrupted.
const TEST_LIFETIME_S: u64 = 600;

const AS_OPERATOR: &str = "run tidewater doctor on a control node, or with its admin token";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Skip the test stream, which webhooks and analytics see as a broadcast of the room doctor/test
    #[arg(long)]
    no_stream: bool,
    /// CA certificates for HTTPS and RTMPS, instead of the system's
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(args: &Args, sources: Sources) -> anyhow::Result<()> {
    let mut findings = examine(&Client::new(&args.ask, sources)?, args).unwrap_or_else(|error| {
        let remedy = "start the node (systemctl status tidewater@node), or specify another with \
                      --config or --api-url";
        vec![Check::Nodes.error(format!("{error:#}"), remedy)]
    });
    findings.sort_by_key(|finding| (finding.check, finding.status));
    let count = |status| findings.iter().filter(|finding| finding.status == status).count();
    let (errors, warnings) = (count(Status::Error), count(Status::Warning));
    if args.ask.json {
        println!("{}", json!({ "errors": errors, "warnings": warnings, "findings": findings }));
    } else {
        grouped(&findings).iter().for_each(print);
        println!("\nerrors: {errors}, warnings: {warnings}");
    }
    ensure!(errors == 0, "the cluster has failed a check");
    Ok(())
}

fn examine(client: &Client, args: &Args) -> anyhow::Result<Vec<Finding>> {
    let status: Cluster = client.get("/api/v1/cluster?remembered=true")?;
    let checkup: Checkup = client.get("/api/v1/cluster/checkup")?;
    let mut findings = doctor::examine(&status, &checkup, base::clock::unix_s());
    if doctor::is_isolated(&status, &checkup) {
        return Ok(findings);
    }
    findings.extend(stores(client, &status));
    if !args.no_stream {
        findings.extend(test_stream(client, args, &status, &checkup).unwrap_or_else(|error| {
            if error.is::<RoleForbidden>() {
                return vec![Check::Stream.warning("playback was not checked", AS_OPERATOR)];
            }
            let remedy = "correct the other errors; an API token needs the scopes keys and rooms";
            vec![Check::Stream.error(format!("cannot create a test room: {error:#}"), remedy)]
        }));
    }
    // After the stream, which opens the links to idle edges.
    findings.extend(client.get("/api/v1/cluster/links").iter().flat_map(doctor::links));
    doctor::add_passed(&mut findings, &status, &checkup);
    Ok(findings)
}

/// Reads from the ledger and from the recording store.
fn stores(client: &Client, status: &Cluster) -> Vec<Finding> {
    let ledger = ("ledger", "/api/v1/events?limit=1", "see tidewater cluster ledger status");
    let recordings =
        ("recording store", "/api/v1/recordings?limit=1", "see docs/operate/recording-stores.md");
    // A ledger that takes no writes is an error already.
    let mut faults = status.nodes.iter().flat_map(|node| &node.faults);
    let ledger = faults.all(|fault| fault.subject != ledger::probe::NAME).then_some(ledger);
    let stores = ledger.into_iter().chain(status.recordings.as_ref().map(|_| recordings));
    let check = |(name, path, remedy)| match client.get::<Value>(path) {
        Ok(_) => Check::Stores.ok(format!("the {name} responds")),
        Err(error) if error.is::<RoleForbidden>() => Check::Stores
            .warning(format!("the {name} and the nodes' secrets were not checked"), AS_OPERATOR),
        Err(error) => Check::Stores.error(format!("cannot read the {name}: {error:#}"), remedy),
    };
    stores.map(check).collect()
}

fn test_stream(
    client: &Client,
    args: &Args,
    status: &Cluster,
    checkup: &Checkup,
) -> anyhow::Result<Vec<Finding>> {
    // One room for all runs, whose recording stays off: recorders take up a room that has just ended, too.
    let room = RoomId::parse(auth::address_rules::TEST_ROOM)?;
    let (path, until_unix_s) =
        (format!("/api/v1/rooms/{room}"), base::clock::unix_s() + TEST_LIFETIME_S);
    let key: CreatedKey = client
        .post("/api/v1/keys", &json!({ "room": room.as_str(), "until_unix_s": until_unix_s }))?;
    // These fail without a recording store, and without a public URL.
    let _ = client.put::<Value>(&format!("{path}/recording"), &json!({ "enabled": false }));
    let opened = client.put::<RoomOpened>(&path, &json!({ "ttl_s": TEST_LIFETIME_S })).ok();
    let base = opened.as_ref().and_then(|opened| {
        Some(format!("http{}", opened.ws.strip_prefix("ws")?.strip_suffix("/ws")?))
    });
    let query = opened.and_then(|opened| Some(format!("?{}", opened.play?.hls.split_once('?')?.1)));
    let test = Test {
        room,
        push_url: key.push_url,
        base,
        query: query.unwrap_or_default(),
        ca: args.ca.clone(),
    };
    let findings = client.block_on(test.run(status, checkup));
    // If these fail, the key expires and the stream ends after its grace period.
    let _ = client.delete(&format!("/api/v1/keys/{}", key.id));
    let _ = client.act(&format!("{path}/push/stop"), &json!({}));
    Ok(findings)
}

/// One finding for all nodes that have the same.
fn grouped(findings: &[Finding]) -> Vec<Finding> {
    let mut groups: Vec<Finding> = Vec::new();
    for finding in findings {
        let same = groups
            .iter_mut()
            .find(|group| (&group.message, &group.remedy) == (&finding.message, &finding.remedy));
        match (same.and_then(|group| group.node.as_mut()), &finding.node) {
            (Some(nodes), Some(node)) => *nodes += &format!(", {node}"),
            _ => groups.push(finding.clone()),
        }
    }
    groups
}

fn print(finding: &Finding) {
    let word = |value: Value| value.as_str().unwrap_or_default().to_owned();
    let (status, check) = (word(json!(finding.status)), word(json!(finding.check)));
    let node = finding.node.as_ref().map(|node| format!("{node}: ")).unwrap_or_default();
    println!("{status:8} {check:13} {}", printable(&format!("{node}{}", finding.message)));
    if let Some(remedy) = &finding.remedy {
        println!("{:22} remedy: {}", "", printable(remedy));
    }
}
