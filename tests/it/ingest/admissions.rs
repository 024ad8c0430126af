//! A room shows by which key or user its publisher was let in, also when the push comes through another node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use auth::{Capability, Claims, Role, sign};
use testkit::eventually;
use testkit::publisher::Publisher;
use wire::RoomId;

use crate::fixtures::crowd;
use crate::fixtures::places::lay_out;

const SECRET: &str = "a secret of thirty-two bytes, here";

/// A publisher's token for live/c that names a user.
fn token(user: &str) -> Result<String> {
    let expires_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + 600;
    let mut claims =
        Claims::of_signed_url(&RoomId::parse("live/c")?, Capability::Publish, expires_s);
    (claims.role, claims.user) = (Role::Publisher, Some(user.to_owned()));
    Ok(sign(&claims, None, SECRET.as_bytes())?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_show_names_key_or_user_of_publisher() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    for place in &places {
        let text = std::fs::read_to_string(&place.config)?;
        std::fs::write(&place.config, text.replace(r#"publish = "open""#, r#"publish = "key""#))?;
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
    }
    let [o1, o2, o3] = &places;
    let nodes = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let made = o1.json(&["key", "create", "live/c"]).await?;
    let (id, key) = (&made["id"], made["key"].as_str().context("a key")?);
    let signed = token("u7")?;
    for (brought, field, value) in [(key, "key_id", id), (&signed, "user", &"u7".into())] {
        let stream = format!("c?token={brought}");
        let mut publisher = Publisher::connect(o2.at(1935), "live", &stream).await?;
        let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(300)).await });
        crowd::settle_at(o1, "live/c").await?;
        for place in &places {
            let shown = eventually("the room names what let its publisher in", async || {
                crowd::room(place, "live/c").await.filter(|room| room[field] == *value)
            })
            .await?;
            ensure!((&shown["home"], &shown["ingest"]) == (&"o1".into(), &"o2".into()), "{shown}");
            ensure!(shown.get("key_id").is_some() != shown.get("user").is_some(), "{shown}");
            ensure!(!shown.to_string().contains(brought), "a secret is shown");
        }
        pushing.abort();
        eventually("the publisher has left", async || {
            crowd::room(o1, "live/c").await.filter(|room| room["state"] != "live")
        })
        .await?;
    }
    for node in [nodes.0, nodes.1, nodes.2] {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}
