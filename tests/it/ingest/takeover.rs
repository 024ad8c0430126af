//! Take-over of a room by a newer key: the incumbent is told, and does not flap back.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use auth::{Capability, Claims, Role, sign};
use testkit::publisher::{Publisher, Refused};
use wire::RoomId;

use crate::fixtures::places::lay_out;

const SECRET: &str = "a secret of thirty-two bytes, here";

/// A publisher's token that was issued so many seconds ago.
fn token(age_s: u64) -> Result<String> {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let room = RoomId::parse("live/c")?;
    let mut claims = Claims::of_signed_url(&room, Capability::Publish, now_s + 600);
    (claims.role, claims.issued_s) = (Role::Publisher, Some(now_s - age_s));
    Ok(sign(&claims, None, SECRET.as_bytes())?)
}

fn pushing(mut publisher: Publisher) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move { while publisher.send(Duration::from_millis(50)).await.is_ok() {} })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn newer_key_takes_over_at_any_origin() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        std::fs::write(&place.config, text.replace(r#"publish = "open""#, r#"publish = "key""#))?;
        place.set("auth", &format!("take_over = true\ntoken_secret = \"{SECRET}\""))?;
    }
    let [o1, o2, o3] = &places;
    let nodes = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let push = async |to: &crate::fixtures::places::Place, key: &str| {
        Publisher::connect(to.at(1935), "live", &format!("c?token={key}")).await
    };

    let old = token(100)?;
    let first = pushing(push(o1, &old).await?);
    // A key made now, at another origin.
    let made = o2.json(&["key", "create", "live/c"]).await?;
    let new = made["key"].as_str().context("a key")?;
    let second = pushing(push(o2, new).await?);
    first.await?;
    nodes.0.log().says(&["another encoder has taken over live/c"]).await?;
    for place in &places {
        let refused = push(place, &old).await.err().context("it is back")?.downcast::<Refused>()?;
        ensure!(refused.0.contains("BadName"), "{refused}");
    }
    ensure!(!second.is_finished(), "the newer one goes on");
    second.abort();
    for node in [nodes.0, nodes.1, nodes.2] {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}
