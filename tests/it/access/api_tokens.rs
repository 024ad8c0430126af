//! Revocations of API tokens belong to the scope that creates such tokens.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::http;
use testkit::process::Tidewater;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_scope_cannot_revoke_or_restore_api_tokens() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) =
        Tidewater::dev(data.path(), &["--set", "admin.token=the root of it all"]).await?;
    let create = async |scope: &str, lifetime_s: u64| {
        let body = json!({"name": scope, "scopes": [scope], "expires_unix_s": base::clock::unix_s() + lifetime_s});
        let created = http::post(ready.admin, "/api/v1/admin-tokens", &body).await?;
        let created: Value = serde_json::from_slice(&created.body)?;
        let text =
            |field: &str| created[field].as_str().map(str::to_owned).context(created.to_string());
        anyhow::Ok((text("id")?, format!("Bearer {}", text("token")?)))
    };
    let ((own, shop), (unlisted, _)) =
        (create("keys", 9_000).await?, create("cluster", 600).await?);
    // The list keeps the 200 tokens that expire last.
    let mut listed = String::new();
    for _ in 0..200 {
        listed = create("cluster", 3_600).await?.0;
    }
    let call = async |method: &str, id: &str| {
        let headers = [("authorization", shop.as_str()), ("content-type", "application/json")];
        let (path, body) = match method {
            "POST" => ("/api/v1/revocations".to_owned(), json!({"token": id}).to_string()),
            _ => (format!("/api/v1/revocations?token={id}"), String::new()),
        };
        anyhow::Ok(http::send(ready.admin, method, &path, &headers, body.into()).await?.status)
    };
    for id in [&listed, &unlisted] {
        ensure!(call("POST", id).await? == 403);
        ensure!(
            http::post(ready.admin, "/api/v1/revocations", &json!({"token": id})).await?.status
                == 201
        );
        ensure!(call("DELETE", id).await? == 403);
    }
    let viewer = "0123456789abcdef0123456789abcdef";
    ensure!((call("POST", viewer).await?, call("DELETE", viewer).await?) == (201, 204));
    ensure!(call("POST", &own).await? == 201, "a token may revoke itself");
    node.kill().await
}
