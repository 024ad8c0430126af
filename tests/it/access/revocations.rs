//! Time of a revocation to reach the edges: `make revocations` prints it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use auth::{Capability, Claims, sign};
use serde_json::json;
use testkit::{PATIENCE, http};
use tokio::time::Instant;
use wire::RoomId;

use crate::fixtures::places::{Place, lay_out};

const SECRET: &str = "a secret of thirty-two bytes, here";
const REVOCATIONS: usize = 200;

/// Asks an edge until it refuses the token; how long after `since` that was, the last answer included.
async fn refused(edge: &Place, token: &str, since: Instant) -> Result<Duration> {
    let path = format!("/live/none.m3u8?token={token}");
    while since.elapsed() < PATIENCE {
        if http::get(edge.at(8080), &path).await?.status == 401 {
            return Ok(since.elapsed());
        }
    }
    anyhow::bail!("{} never heard of it", edge.id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make revocations"]
async fn revocations_reach_the_edges_of_a_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        std::fs::write(&place.config, text.replace("allow_guests = true", "allow_guests = false"))?;
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
    }
    let [o1, e1, e2] = &places;
    let origin = o1.start().await?;
    let (one, two) = tokio::try_join!(e1.start(), e2.start())?;
    let expires_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + 3600;
    let mut took = Vec::new();
    for number in 0..REVOCATIONS {
        let room = RoomId::parse("live/none")?;
        let mut claims = Claims::of_signed_url(&room, Capability::Watch, expires_s);
        claims.id = Some(format!("t{number}"));
        let token = sign(&claims, None, SECRET.as_bytes())?;
        for edge in [e1, e2] {
            let before =
                http::get(edge.at(8080), &format!("/live/none.m3u8?token={token}")).await?;
            ensure!(before.status == 404, "{before:?}");
        }
        let asked = Instant::now();
        let revoked = json!({"token": claims.id});
        let (answer, one, two) = tokio::join!(
            http::post(o1.at(8081), "/api/v1/revocations", &revoked),
            refused(e1, &token, asked),
            refused(e2, &token, asked),
        );
        ensure!(answer?.status == 201);
        took.extend([one?, two?]);
    }
    took.sort();
    let at = |share: f64| took[((took.len() - 1) as f64 * share) as usize];
    println!(
        "{REVOCATIONS} revocations at 2 edges, from the call to the first refusal: \
         p50 {:?}, p99 {:?}, longest {:?}",
        at(0.5),
        at(0.99),
        at(1.0)
    );
    for node in [origin, one, two] {
        node.kill().await?;
    }
    Ok(())
}
