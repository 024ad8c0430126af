//! The engines that read exports: a ClickHouse server, and chDB for Parquet files. `make setup` installs them.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Result, ensure};
use testkit::{PATIENCE, addr, eventually, http, tool};
use tokio::process::Child;

pub(super) struct ClickHouse(SocketAddr);

impl ClickHouse {
    pub(super) fn new() -> Self {
        Self((addr::fresh(), 8123).into())
    }

    pub(super) fn settings(&self) -> String {
        format!("export.clickhouse.url=http://{} export.clickhouse.password=s3cret", self.0)
    }

    /// Starts the server, which ends with the process that is returned.
    pub(super) async fn start(&self, dir: &Path) -> Result<Child> {
        let (file, host) = (dir.join("clickhouse.xml"), self.0.ip());
        let config = format!(
            "<yandex><listen_host>{host}</listen_host><http_port>8123</http_port><path>{}/clickhouse/</path>
             <logger><console>1</console><level>warning</level></logger><timezone>UTC</timezone>
             <mark_cache_size>10000000</mark_cache_size><profiles><default/></profiles><quotas><default/></quotas>
             <users><default><password>s3cret</password><profile>default</profile><quota>default</quota>
             <networks><ip>127.0.0.0/8</ip></networks></default></users></yandex>",
            dir.display()
        );
        std::fs::write(&file, config)?;
        let libraries = format!(
            "LD_LIBRARY_PATH={}/usr/lib/{}-linux-gnu",
            tool::SERVERS,
            std::env::consts::ARCH
        );
        let program = tool::path("clickhouse-server").display().to_string();
        let server = tool::start(
            "env",
            &[&libraries, &program, &format!("--config-file={}", file.display())],
        )?;
        eventually("ClickHouse starts", async || self.query("SELECT 1").await.ok()).await?;
        Ok(server)
    }

    /// The result as CSV.
    pub(super) async fn query(&self, sql: &str) -> Result<String> {
        let answer = http::send(
            self.0,
            "POST",
            "/?password=s3cret&default_format=CSV",
            &[],
            sql.to_owned().into(),
        )
        .await?;
        ensure!(answer.status == 200, "{sql}: {}", answer.text());
        Ok(answer.text().trim().to_owned())
    }
}

/// The results of statements as CSV; paths in them begin at `dir`.
pub(super) async fn chdb(dir: &Path, sql: &str) -> Result<String> {
    let modules = concat!("PYTHONPATH=", env!("CARGO_MANIFEST_DIR"), "/../target/chdb");
    let args = ["-C", &dir.to_string_lossy(), modules, "python3", "-m", "chdb", sql, "CSV"];
    Ok(tool::run("env", &args, 2 * PATIENCE).await?.0.trim().to_owned())
}
