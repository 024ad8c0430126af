//! The store: a folder or an S3 bucket, with a time limit on every operation.
//!
//! In: keys, which the callers choose. All lie below a folder of their own, so the place can be shared with
//! other data. S3 always has an explicit endpoint and credentials: the library's defaults, AWS and the metadata service
//! of a cloud, cannot be reached from here.

mod bucket;
mod client;
mod credentials;
mod deletion;
mod error;
mod files;
mod health;
mod listing;
mod prefix;
mod requests;
mod versions;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _, PutPayload};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};

pub use self::bucket::Bucket;
use self::bucket::S3;
pub use self::credentials::{Credentials, WebIdentity};
pub use self::error::{Error, Result, optional};
use self::health::Health;
pub use self::listing::Listed;
use self::requests::{Operation, Requests};

/// The folder of all objects, with the version of their layout.
const ROOT: &str = "tidewater-v1";
/// Time for which an operation waits for the verification of the store.
pub const VERIFY_TIMEOUT: Duration = Duration::from_secs(5);
/// Requests that one task has under way at once.
pub const PARALLEL_REQUESTS: usize = 8;

/// Handle to the store; clones share it.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// None for a folder.
    s3: Option<Arc<S3>>,
    requests: Arc<Requests>,
    health: Arc<Health>,
    root: &'static str,
    disk: Option<Disk>,
    gate: Arc<Gate>,
}

/// Whether a store may be used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Access {
    /// It may.
    #[default]
    Open,
    /// It is being verified; operations wait for [`VERIFY_TIMEOUT`].
    Pending,
    /// It could not be verified, for this reason; operations wait for another attempt.
    Unreachable(String),
    /// Operations fail with this reason.
    Refused(String),
}

#[derive(Default)]
struct Gate {
    access: watch::Sender<Access>,
    has_changed: AtomicBool,
    wanted: Notify,
}

/// A folder, and the space to leave free on its disk.
#[derive(Debug, Clone)]
pub struct Disk {
    /// The folder.
    pub folder: PathBuf,
    /// Bytes left for all else.
    pub min_free: u64,
}

impl Disk {
    /// Bytes that may still be written.
    pub async fn available(&self) -> Result<u64> {
        let folder = self.folder.clone();
        let disk = blocking(move || Ok(rustix::fs::statvfs(&folder)?)).await?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(self.min_free))
    }
}

/// Size and age of an object.
#[derive(Debug, Clone, Copy)]
pub struct Stat {
    /// Size in bytes.
    pub size: u64,
    /// Time of the last write, by the store's clock.
    pub modified_ms: u64,
}

impl Stat {
    fn of(meta: &ObjectMeta) -> Self {
        let modified_ms = meta.last_modified.timestamp_millis().try_into().unwrap_or(0);
        Self { size: meta.size, modified_ms }
    }
}

impl Store {
    /// Opens a folder, and makes it if necessary.
    ///
    /// # Errors
    /// If it cannot be made.
    pub fn folder(disk: Disk) -> Result<Self> {
        std::fs::create_dir_all(&disk.folder)?;
        let files = LocalFileSystem::new_with_prefix(&disk.folder)?;
        let objects = Arc::new(files.with_fsync(true).with_automatic_cleanup(true));
        Ok(Self {
            objects,
            s3: None,
            requests: Arc::default(),
            health: Arc::default(),
            root: ROOT,
            disk: Some(disk),
            gate: Arc::default(),
        })
    }

    /// Prepares the use of a bucket, without a request.
    ///
    /// # Errors
    /// If the settings are not valid.
    pub fn bucket(bucket: Bucket) -> Result<Self> {
        let requests = Arc::default();
        let s3 = S3::new(bucket, Arc::clone(&requests))?;
        Ok(Self {
            objects: Arc::new(s3.objects.clone()),
            s3: Some(Arc::new(s3)),
            requests,
            health: Arc::default(),
            root: ROOT,
            disk: None,
            gate: Arc::default(),
        })
    }

    /// The same place under another top folder, for data that are no recordings.
    #[must_use]
    pub fn sibling(&self, root: &'static str) -> Self {
        Self { root, ..self.clone() }
    }

    /// The same objects, whatever [`Self::set_access`] says.
    #[must_use]
    pub fn ungated(&self) -> Self {
        Self { gate: Arc::default(), ..self.clone() }
    }

    /// Opens or closes the store for all its handles.
    pub fn set_access(&self, access: Access) {
        self.gate.access.send_replace(access);
    }

    /// Resolves when an operation waits for a store that is [`Access::Unreachable`].
    pub async fn wanted(&self) {
        self.gate.wanted.notified().await;
    }

    /// Whether an object has been written or deleted since the last call.
    #[must_use]
    pub fn take_changed(&self) -> bool {
        self.gate.has_changed.swap(false, Ordering::Relaxed)
    }

    /// Whether it is a folder, whose requests cost nothing.
    #[must_use]
    pub fn is_folder(&self) -> bool {
        self.disk.is_some()
    }

    /// Checks that a folder's disk has room for so many bytes.
    ///
    /// # Errors
    /// [`Error::Limit`] if it has not.
    pub async fn check_space(&self, bytes: u64) -> Result<()> {
        match &self.disk {
            Some(disk) if disk.available().await? < bytes => {
                Err(Error::Limit("the store's disk is full"))
            }
            _ => Ok(()),
        }
    }

    /// Writes an object, and confirms that all of it is there.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn put(&self, key: &str, pieces: Vec<Bytes>) -> Result<()> {
        fail::fail_point!("recording::write");
        self.check_access().await?;
        self.health.writes.observe(self.write(key, PutPayload::from_iter(pieces)).await)
    }

    /// Writes an object that other nodes may write at the same time. Its size is not confirmed, so its content needs a
    /// checksum.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn replace(&self, key: &str, bytes: Bytes) -> Result<()> {
        fail::fail_point!("recording::write");
        self.check_access().await?;
        self.health.writes.observe(self.send(key, bytes.into()).await)
    }

    async fn send(&self, key: &str, payload: PutPayload) -> Result<()> {
        let path = below(&self.top().await?, key);
        let written = self.limited(Operation::Put, self.objects.put(&path, payload)).await;
        optional(written)?.ok_or_else(|| Error::unavailable("the bucket does not exist"))?;
        self.gate.has_changed.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn write(&self, key: &str, payload: PutPayload) -> Result<()> {
        let size = payload.content_length() as u64;
        self.send(key, payload).await?;
        match self.stat(key).await? {
            Some(stat) if stat.size == size => Ok(()),
            _ => Err(Error::unavailable(format!("the store kept only a part of {key}"))),
        }
    }

    /// Writes media whose key follows from its content, unless it is there. Returns the bytes written.
    pub async fn put_once(&self, key: &str, pieces: Vec<Bytes>) -> Result<u64> {
        let size = pieces.iter().map(|piece| piece.len() as u64).sum();
        if self.stat(key).await?.is_some_and(|stat| stat.size == size) {
            return Ok(0);
        }
        self.check_space(size).await?;
        self.put(key, pieces).await.map(|()| size)
    }

    /// Writes an object as JSON.
    pub async fn put_json(&self, key: &str, value: &impl Serialize) -> Result<()> {
        self.put(key, vec![serde_json::to_vec(value).map_err(Error::unavailable)?.into()]).await
    }

    /// Reads an object.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn get(&self, key: &str) -> Result<Bytes> {
        let path = self.path(key).await?;
        self.limited(Operation::Get, async { self.objects.get(&path).await?.bytes().await }).await
    }

    /// Reads a JSON object; none if it does not exist.
    pub async fn get_json<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let parse = |bytes: Bytes| {
            serde_json::from_slice(&bytes).map_err(|_| Error::Damaged("JSON object"))
        };
        optional(self.get(key).await)?.map(parse).transpose()
    }

    /// Reads a range of an object; a short read is an error.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        let len = range.end - range.start;
        if len == 0 {
            return Ok(Bytes::new());
        }
        let path = self.path(key).await?;
        let bytes = self.limited(Operation::Get, self.objects.get_range(&path, range)).await?;
        match bytes.len() as u64 == len {
            true => Ok(bytes),
            false => Err(Error::unavailable(format!("the store sent only a part of {key}"))),
        }
    }

    /// Size and age of an object; none if it does not exist.
    pub async fn stat(&self, key: &str) -> Result<Option<Stat>> {
        let path = self.path(key).await?;
        let meta = optional(self.limited(Operation::Head, self.objects.head(&path)).await)?;
        Ok(meta.as_ref().map(Stat::of))
    }

    /// The path of a key, if the store may be used.
    async fn path(&self, key: &str) -> Result<Path> {
        self.check_access().await?;
        Ok(below(&self.top().await?, key))
    }

    /// The path of the top folder.
    async fn top(&self) -> Result<Path> {
        let prefix = match &self.s3 {
            Some(s3) => s3.prefix().await?,
            None => Path::ROOT,
        };
        Ok(prefix.join(self.root))
    }

    async fn check_access(&self) -> Result<()> {
        let mut access = self.gate.access.subscribe();
        if matches!(*access.borrow(), Access::Pending | Access::Unreachable(_)) {
            self.gate.wanted.notify_one();
            let _ = tokio::time::timeout(VERIFY_TIMEOUT, access.changed()).await;
        }
        match &*access.borrow() {
            Access::Open => Ok(()),
            Access::Pending => Err(Error::unavailable("the store has not been verified yet")),
            Access::Unreachable(why) | Access::Refused(why) => Err(Error::unavailable(why)),
        }
    }

    async fn limited<T>(
        &self,
        kind: Operation,
        operation: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        // A bucket's client counts what it sends.
        if self.is_folder() {
            self.requests.count(kind);
        }
        let mut operation = std::pin::pin!(operation);
        let operation = std::future::poll_fn(|cx| {
            // `object_store` works on files in the blocking pool of the current runtime.
            let _pool = self.is_folder().then(|| FILE_POOL.enter());
            operation.as_mut().poll(cx)
        });
        Ok(within(kind.time_limit(), operation).await??)
    }
}

/// The path of a key in a folder. Only the key is escaped.
fn below(folder: &Path, key: &str) -> Path {
    folder.parts().chain(Path::from(key).parts()).collect()
}

async fn within<T>(limit: Duration, operation: impl Future<Output = T>) -> Result<T> {
    let timed_out = |_| Error::unavailable(format!("the store did not respond within {limit:?}"));
    tokio::time::timeout(limit, operation).await.map_err(timed_out)
}

/// Threads for folders and spools. An operation on a hung mount never ends, so they are apart from the node's blocking
/// pool, which name resolution and the ledger need.
static FILE_POOL: std::sync::LazyLock<tokio::runtime::Runtime> = std::sync::LazyLock::new(|| {
    let runtime = tokio::runtime::Builder::new_current_thread().thread_name("files").build();
    runtime.expect("a runtime without drivers needs no resources")
});

/// Runs file operations apart from the threads that serve viewers.
pub async fn blocking<T: Send + 'static>(
    operation: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    Ok(FILE_POOL.spawn_blocking(operation).await.map_err(Error::unavailable)??)
}
