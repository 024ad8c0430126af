//! The binary, the chart, the npm packages and the install commands name one version.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use testkit::http;
use testkit::process::Tidewater;

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn read(path: &str) -> Result<String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(file).with_context(|| path.to_owned())
}

#[test]
#[ignore = "needs Helm"]
fn packages_have_the_workspace_version() -> Result<()> {
    let chart = read("deploy/helm/Chart.yaml")?;
    for key in ["version", "appVersion"] {
        ensure!(chart.lines().any(|line| line == format!("{key}: {VERSION}")), "{key}: {chart}");
    }
    for path in ["web/package.json", "web/package-lock.json", "web/client/package.json"] {
        let package: serde_json::Value = serde_json::from_str(&read(path)?)?;
        ensure!(package["version"] == VERSION, "{path} has version {}", package["version"]);
    }
    Ok(())
}

#[test]
fn install_commands_name_the_workspace_version() -> Result<()> {
    let mut pages = super::rules::documents()?;
    pages.retain(|page| !page.ends_with("CHANGELOG.md"));
    pages.push(Path::new(env!("CARGO_MANIFEST_DIR")).join("../web/client/README.md"));
    let mut commands = 0;
    for page in pages {
        let text = fs::read_to_string(&page)?;
        for prefix in ["tidewater_", "tidewater-", "tidewater-client-"] {
            for rest in text.split(prefix).skip(1) {
                let number = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next();
                let number = number.unwrap_or_default().trim_end_matches('.');
                if number.contains('.') {
                    ensure!(number == VERSION, "{} names {prefix}{number}", page.display());
                    commands += 1;
                }
            }
        }
    }
    ensure!(commands >= 3, "only {commands} install commands were found");
    Ok(())
}

/// `TidewaterMixedVersions` tells builds apart by this label; both earlier releases report 0.1.0.
#[tokio::test]
async fn build_info_has_the_workspace_version() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let metrics = http::get(ready.admin, "/metrics").await?.text();
    let info = metrics.lines().find(|line| line.starts_with("tidewater_build_info{"));
    ensure!(info.is_some_and(|info| info.contains(&format!("version=\"{VERSION}\""))), "{info:?}");
    node.kill().await
}
