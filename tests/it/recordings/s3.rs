//! An S3 server (moto) behind a proxy that fails on demand.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;
use testkit::{addr, eventually, http};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// Closes connections.
    Down,
    /// Answers 403.
    Forbidden,
    /// Answers late.
    Slow,
    /// Ends answers after a few kilobytes.
    Partial,
}

pub(crate) struct S3 {
    /// The server itself.
    pub(crate) direct: SocketAddr,
    proxy: SocketAddr,
    fault: watch::Sender<Fault>,
    _server: Child,
}

impl S3 {
    /// With the bucket `media`.
    pub(crate) async fn start() -> Result<Self> {
        let direct = SocketAddr::from((addr::fresh(), 9000));
        let server = Command::new("python3")
            .args(["-m", "moto.server", "-H", &direct.ip().to_string(), "-p", "9000"])
            .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../target/moto"))
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let create = async || {
            http::request(direct, "PUT", "/media", &[]).await.ok().filter(|made| made.status == 200)
        };
        // Python takes long for its imports on a busy machine.
        if eventually("moto starts", create).await.is_err() {
            eventually("moto starts; make setup installs it", create).await?;
        }
        let listener = TcpListener::bind((direct.ip(), 0)).await?;
        let (proxy, (fault, faults)) = (listener.local_addr()?, watch::channel(Fault::None));
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut faults = faults.clone();
                let fault = *faults.borrow_and_update();
                tokio::spawn(async move {
                    tokio::select! {
                        _ = relay(socket, direct, fault) => {}
                        _ = faults.changed() => {}
                    }
                });
            }
        });
        Ok(Self { direct, proxy, fault, _server: server })
    }

    pub(super) fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }

    pub(crate) fn settings(&self) -> [String; 5] {
        let endpoint = format!("s3.endpoint=http://{}", self.proxy);
        [
            "store=s3://media/tv",
            &endpoint,
            "s3.path_style=true",
            "s3.access_key=test",
            "s3.secret_key=test",
        ]
        .map(|setting| format!("record.{setting}"))
    }
}

async fn relay(mut client: TcpStream, server: SocketAddr, fault: Fault) -> std::io::Result<u64> {
    match fault {
        Fault::Down => return Ok(0),
        Fault::Forbidden => {
            client.read_u8().await?;
            client
                .write_all(
                    b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
                )
                .await?;
            return copy(&mut client, &mut tokio::io::sink()).await;
        }
        Fault::Slow => tokio::time::sleep(Duration::from_millis(300)).await,
        Fault::None | Fault::Partial => {}
    }
    let (answers, mut to_server) = TcpStream::connect(server).await?.into_split();
    let mut answers = answers.take(if fault == Fault::Partial { 6_000 } else { u64::MAX });
    let (mut requests, mut to_client) = client.split();
    tokio::select! {
        ended = copy(&mut requests, &mut to_server) => ended,
        ended = copy(&mut answers, &mut to_client) => ended,
    }
}
