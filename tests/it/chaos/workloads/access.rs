//! Operators that create credentials and revoke them in every way, and probes that use them before and afterwards.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rand::RngExt as _;
use serde_json::{Value, json};
use testkit::eventually;
use testkit::member::{Closed, Member};
use testkit::publisher::{Publisher, Refused};
use tokio::time::{sleep, timeout};

use super::{CLIENT_TIMEOUT, Client, WATCHED, media, text, token};
use crate::chaos::checker::CLOCK_RECOVERY;
use crate::chaos::cluster::Cluster;
use crate::chaos::history::{Event, Revocation};
use crate::chaos::schedule::{EDGES, NODES, Node, ORIGINS, Parameter};

const OPERATOR_PAUSE: Duration = Duration::from_millis(1500);
const PROBE_PAUSE: Duration = Duration::from_millis(150);
/// Of each operator. Together they stay below the cluster's limits of 20,000 revocations and 10,000 bans.
const MAX_CREDENTIALS: usize = 3000;
/// Credentials created ahead, so that a node that is cut off still has some to revoke.
const STOCK: usize = 3;
const CYCLE: [Revocation; 8] = {
    use Revocation::{Ban, Forbid, Key, Room, Rotation, TimedBan, Token, User};
    [Key, Ban, Rotation, Token, Room, TimedBan, Forbid, User]
};

/// The credentials whose revocation was acknowledged.
pub(super) type Revoked = Arc<Mutex<Vec<Credential>>>;

/// A publish key for the room `probe/{name}`, or a token of the user `name`.
#[derive(Clone)]
pub(super) struct Credential {
    number: u64,
    how: Revocation,
    name: String,
    secret: String,
    key_id: Option<String>,
}

pub(super) async fn operate(mut client: Client, node: Node, revoked: Revoked) -> Result<()> {
    let index = NODES.iter().position(|other| *other == node).context("a node")?;
    let mut stock = VecDeque::new();
    let mut ways = CYCLE.into_iter().cycle().skip(3 * index).take(MAX_CREDENTIALS);
    while client.pause(OPERATOR_PAUSE).await {
        if let Some(credential) = stock.pop_front()
            && revoke(&client, node, &credential).await
        {
            revoked.lock().unwrap_or_else(PoisonError::into_inner).push(credential);
        }
        for how in ways.by_ref().take(STOCK - stock.len()) {
            let Some(credential) = create(&client.cluster, node, how).await? else { break };
            // A refusal later proves nothing unless the credential worked before.
            let turn = client.rng.random_range(0..6);
            probe(&client.cluster, &credential, turn).await;
            stock.push_back(credential);
        }
    }
    Ok(())
}

/// Revokes keys while the node's links are impaired: a command whose response is lost must not take effect twice.
pub(super) async fn revoke_over_bad_links(
    client: Client,
    node: Node,
    revoked: Revoked,
) -> Result<()> {
    let mut stock = Vec::new();
    let is_impaired = || {
        let faults = &client.cluster.recorder.history().faults;
        let mut active = faults.iter().filter(|span| span.until == Duration::MAX);
        active.any(|span| span.node == Some(node) && matches!(span.parameter, Parameter::Link(_)))
    };
    while client.pause(PROBE_PAUSE).await {
        if is_impaired() {
            if let Some(credential) = stock.pop()
                && revoke(&client, node, &credential).await
            {
                revoked.lock().unwrap_or_else(PoisonError::into_inner).push(credential);
            }
        } else if stock.len() < STOCK {
            stock.extend(create(&client.cluster, node, Revocation::Key).await?);
        }
    }
    Ok(())
}

async fn create(cluster: &Cluster, node: Node, how: Revocation) -> Result<Option<Credential>> {
    use Revocation::{Forbid, Key, Room, Rotation};
    static CREATED: AtomicU64 = AtomicU64::new(0);
    let number = CREATED.fetch_add(1, Ordering::Relaxed);
    let name = format!("c{number}");
    if !matches!(how, Key | Rotation | Room | Forbid) {
        return Ok(Some(Credential {
            number,
            how,
            secret: token(WATCHED, &name)?,
            name,
            key_id: None,
        }));
    }
    let body = json!({"room": format!("probe/{name}")});
    let Some((201, key)) = cluster.api(node, "POST", "/keys", Some(&body)).await else {
        return Ok(None);
    };
    Ok(Some(Credential {
        number,
        how,
        name,
        secret: text(&key["key"])?,
        key_id: Some(text(&key["id"])?),
    }))
}

/// Sends the command once, and returns whether it was acknowledged.
async fn revoke(client: &Client, node: Node, credential: &Credential) -> bool {
    let Credential { number, how, ref name, ref key_id, .. } = *credential;
    let (key, room) =
        (format!("/keys/{}", key_id.as_deref().unwrap_or_default()), format!("probe/{name}"));
    let moderation = format!("/rooms/{WATCHED}/moderation");
    // Longer than the run, and shorter than the larger clock steps.
    let seconds = 2 * client.cluster.options.length.as_secs() + 1800;
    let (path, body) = match how {
        Revocation::Key => (key, Value::Null),
        Revocation::Rotation => (format!("{key}/rotate"), json!({"overlap_s": 0})),
        Revocation::Token => ("/revocations".to_owned(), json!({"token": name})),
        Revocation::User => ("/revocations".to_owned(), json!({"user": name})),
        Revocation::Room => ("/revocations".to_owned(), json!({"room": room})),
        Revocation::Forbid => (format!("/rooms/{room}/push/forbid"), json!({"seconds": seconds})),
        Revocation::Ban => (moderation, json!({"action": "ban", "user": name})),
        Revocation::TimedBan => {
            (moderation, json!({"action": "ban", "user": name, "seconds": seconds}))
        }
    };
    let (method, body) = if body.is_null() { ("DELETE", None) } else { ("POST", Some(&body)) };
    let sent = client.cluster.recorder.now();
    let Some((status, _)) = client.cluster.api(node, method, &path, body).await else {
        return false;
    };
    let is_acknowledged = (200..300).contains(&status);
    client.record(match is_acknowledged {
        true => Event::Revoked { credential: number, how, node, sent },
        false => Event::RevocationFailed { credential: number, how, node, status },
    });
    is_acknowledged
}

/// Probes revoked credentials, mostly recent ones.
pub(super) async fn probe_revoked(mut client: Client, revoked: Revoked) -> Result<()> {
    let (cluster, mut probes) = (Arc::clone(&client.cluster), tokio::task::JoinSet::new());
    loop {
        sleep(PROBE_PAUSE).await;
        while probes.try_join_next().is_some() {}
        let (reach, turn) = (client.pick(&[20, 20, usize::MAX]), client.rng.random_range(0..6));
        let revoked = revoked.lock().unwrap_or_else(PoisonError::into_inner);
        if !revoked.is_empty() {
            let index = client.rng.random_range(revoked.len().saturating_sub(reach)..revoked.len());
            // In a task, so that a frozen node does not delay the probes of the others.
            let (cluster, credential) = (Arc::clone(&cluster), revoked[index].clone());
            probes.spawn(async move { probe(&cluster, &credential, turn).await });
        }
    }
}

/// Probes each credential until it is refused, or until no clock step can excuse that it is accepted.
pub(super) async fn probe_all(cluster: &Cluster, revoked: &Revoked) -> Result<()> {
    let recorder = &cluster.recorder;
    let corrections = recorder
        .history()
        .faults
        .iter()
        .filter(|span| span.kind.is_clock())
        .map(|span| span.until)
        .max();
    let settled = recorder.now() + Duration::from_secs(3);
    let deadline =
        settled.max(corrections.map_or(settled, |last| last.saturating_add(CLOCK_RECOVERY)));
    let revoked = revoked.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let probes = stream::iter(revoked.iter().enumerate()).map(Ok);
    probes
        .try_for_each_concurrent(4, async |(turn, credential)| {
            loop {
                let is_last = recorder.now() > deadline;
                let what = format!("a verdict on credential {}", credential.number);
                let is_accepted =
                    eventually(&what, async || probe(cluster, credential, turn).await).await?;
                if !is_accepted || is_last {
                    return Ok(());
                }
                sleep(Duration::from_secs(1)).await;
            }
        })
        .await
}

/// Uses a credential at the node and entrance that `turn` selects. Returns whether it was accepted, if that is known.
async fn probe(cluster: &Cluster, credential: &Credential, turn: usize) -> Option<bool> {
    let Credential { number, how, name, secret, key_id } = credential;
    let is_chat = matches!(how, Revocation::Ban | Revocation::TimedBan) || turn.is_multiple_of(3);
    let nodes: &[Node] = match key_id {
        Some(_) => &ORIGINS,
        None if is_chat && cluster.options.has_sites => &NODES,
        None => &EDGES,
    };
    let node = nodes[turn % nodes.len()];
    let (place, sent) = (cluster.place(node), cluster.recorder.now());
    let attempt = async {
        if key_id.is_some() {
            return match Publisher::connect(
                place.at(1935),
                "probe",
                &format!("{name}?token={secret}"),
            )
            .await
            {
                Ok(_) => Some(true),
                Err(error) => {
                    error.downcast::<Refused>().ok()?.0.contains("Denied").then_some(false)
                }
            };
        }
        if is_chat {
            return match Member::with_token(place.at(8080), WATCHED, secret).await {
                Ok(_) => Some(true),
                Err(error) => {
                    matches!(error.downcast().ok()?, Closed(4003 | 4005, _)).then_some(false)
                }
            };
        }
        let status = media::get(place.at(8080), &format!("/{WATCHED}/main.m3u8?token={secret}"))
            .await?
            .status;
        matches!(status, 200 | 401).then_some(status == 200)
    };
    let is_accepted = timeout(CLIENT_TIMEOUT, attempt).await.ok()??;
    cluster.recorder.record(Event::Probed { credential: *number, node, sent, is_accepted });
    Some(is_accepted)
}
