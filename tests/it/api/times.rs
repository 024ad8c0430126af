//! Arguments and parameters that take a time.

use anyhow::{Result, ensure};
use testkit::http;
use testkit::process::Tidewater;

use super::backend::command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numbers_that_would_mean_1970_are_rejected() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    for value in ["20991231", "1795370400"] {
        let (code, _, error) = command(&ready, &["events", "export", "--since", value]).await?;
        ensure!(code == Some(1) && error.contains(value) && error.contains("24h"), "{error}");
        for query in ["events?since", "broadcasts?until"] {
            let response = http::get(ready.admin, &format!("/api/v1/{query}={value}")).await?;
            ensure!(response.status == 400 && response.text().contains(value), "{response:?}");
        }
    }
    for value in ["0", "1", "1970-01-02", "946684800000"] {
        let (code, _, error) = command(&ready, &["events", "export", "--since", value]).await?;
        ensure!(code == Some(0), "{value}: {error}");
    }
    node.kill().await
}
