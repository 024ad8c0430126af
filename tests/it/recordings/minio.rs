//! A MinIO server, which checks signatures and has versioning and Object Lock.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use store::{Bucket, Credentials, Disk, Store};
use tempfile::TempDir;
use testkit::{addr, eventually, http};
use tokio::process::{Child, Command};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/minio/bin/minio");
/// Not the usual 9000: MinIO also shares this port on 127.0.0.1, where a developer may run another server.
const PORT: u16 = 19_317;
const USER: &str = "test-user";
const SECRET: &str = "test-secret";
const REGION: &str = "us-east-1";

/// What a bucket does with deleted objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Versioned,
    /// Versioned, and no version can be removed for a day.
    Locked,
}

/// A version or a delete marker. In a plain bucket, each object is one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Version {
    /// The whole key in the bucket.
    pub(crate) key: String,
    pub(crate) is_latest: bool,
    pub(crate) is_delete_marker: bool,
}

/// The server, which ends when this is dropped.
pub(crate) struct Minio {
    address: SocketAddr,
    _server: Child,
    _data: TempDir,
}

impl Minio {
    /// Without buckets.
    pub(crate) async fn start() -> Result<Self> {
        let (address, data) = (SocketAddr::from((addr::fresh(), PORT)), data_folder().await?);
        let server = Command::new(PROGRAM)
            .args(["server", "--address", &address.to_string()])
            .arg(data.path().join("buckets"))
            .env_clear()
            .env("HOME", data.path())
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", SECRET)])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("MinIO is needed: run make setup")?;
        let minio = Self { address, _server: server, _data: data };
        eventually("MinIO starts", async || minio.send("GET", "/", &[], "").await.ok()).await?;
        Ok(minio)
    }

    pub(crate) async fn create(&self, bucket: &str, kind: Kind) -> Result<()> {
        let lock = (kind == Kind::Locked).then_some(("x-amz-bucket-object-lock-enabled", "true"));
        self.send("PUT", &format!("/{bucket}"), lock.as_slice(), "").await?;
        let (setting, body) = match kind {
            Kind::Plain => return Ok(()),
            Kind::Versioned => (
                "versioning",
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
            ),
            Kind::Locked => (
                "object-lock",
                "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
                 <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>\
                 </Rule></ObjectLockConfiguration>",
            ),
        };
        self.send("PUT", &format!("/{bucket}?{setting}"), &[], body).await.map(drop)
    }

    /// All versions and delete markers of a bucket, sorted by key. Fails beyond 1,000.
    pub(crate) async fn versions(&self, bucket: &str) -> Result<Vec<Version>> {
        let page = self.send("GET", &format!("/{bucket}?versions"), &[], "").await?;
        ensure!(page.contains("<IsTruncated>false<"), "{bucket} has more than a page of versions");
        let mut versions = Vec::new();
        for (tag, is_delete_marker) in [("<DeleteMarker>", true), ("<Version>", false)] {
            for entry in page.split(tag).skip(1) {
                let field = |tag| entry.split_once(tag)?.1.split('<').next();
                let key = field("<Key>").context("a version has a key")?.to_owned();
                let is_latest = field("<IsLatest>") == Some("true");
                versions.push(Version { key, is_latest, is_delete_marker });
            }
        }
        versions.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(versions)
    }

    /// The `--set` values of a node that records to `place`, which is `BUCKET` or `BUCKET/PREFIX`.
    pub(crate) fn settings(&self, place: &str) -> [String; 5] {
        [
            format!("record.store=s3://{place}"),
            format!("record.s3.endpoint=http://{}", self.address),
            "record.s3.path_style=true".to_owned(),
            format!("record.s3.access_key={USER}"),
            format!("record.s3.secret_key={SECRET}"),
        ]
    }

    /// The store of such a node.
    pub(crate) fn store(&self, place: &str) -> Result<Store> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let (access_key, secret_key) = (USER.into(), SECRET.into());
        Ok(Store::bucket(Bucket {
            endpoint: format!("http://{}", self.address),
            name: name.into(),
            prefix: prefix.into(),
            region: REGION.into(),
            path_style: true,
            credentials: Credentials::Keys { access_key, secret_key, session_token: None },
            ca: None,
        })?)
    }

    /// Sends a signed request that must succeed, and returns the body of the response.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<String> {
        let body = Bytes::from(body.to_owned());
        let mut request = ::http::Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.address))
            .header("content-md5", BASE64_STANDARD.encode(Md5::digest(&body)));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut request = request.body(body.clone().into())?;
        let keys = AwsCredential { key_id: USER.into(), secret_key: SECRET.into(), token: None };
        AwsAuthorizer::new(&keys, "s3", REGION).try_authorize(&mut request, None)?;
        let mut signed = vec![];
        for (name, value) in request.headers() {
            signed.push((name.as_str(), value.to_str()?));
        }
        let length = body.len().to_string();
        signed.push(("content-length", &length));
        let response = http::send(self.address, method, path, &signed, body).await?;
        ensure!(response.status < 300, "{method} {path}: {}", response.text());
        Ok(response.text())
    }
}

/// In memory if there is room: MinIO syncs every write, which is slow on a busy disk.
async fn data_folder() -> std::io::Result<TempDir> {
    let memory = Disk { folder: "/dev/shm".into(), min_free: 2 << 30 };
    match memory.available().await {
        Ok(1..) => tempfile::tempdir_in(memory.folder),
        _ => tempfile::tempdir(),
    }
}
