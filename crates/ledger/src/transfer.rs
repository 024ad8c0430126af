//! Sealing a SQLite ledger for a task, sending it to another node, and putting files in place.
//!
//! On a stream of the kind `LedgerCopy`: one [`Request`]; then [`Reply::Working`] every second until the copy is made,
//! [`Reply::Sealed`] or [`Reply::Failed`]; then the copy in frames. On one of the kind `LedgerBackup` the request is
//! the ledger's ID, and nothing is sealed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use events::{Content, Identity, Location};
use serde::{Deserialize, Serialize};
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};
use wire::control::Roles;
use wire::service::Serving;
use wire::{Links, NodeId, Peer, Sender, Service, Stream, StreamKind};

use crate::record::Record;
use crate::{Keeper, high_water};

/// Follows the name of the store in those of files in progress.
const STAGED: &str = ".staged-";
/// Size of a frame of the copy.
const FRAME_BYTES: usize = 256 << 10;
/// Pause after each frame of a backup, which must not crowd out media: 10 Mbit/s.
const BACKUP_PAUSE: Duration = Duration::from_millis(200);
/// Longest request or reply.
const MAX_MESSAGE_BYTES: usize = 4096;
/// Silence after which the other node is given up.
const PATIENCE: Duration = Duration::from_secs(20);
/// Interval of [`Reply::Working`].
const WORKING_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    /// The generation of the task.
    generation: u64,
    wants_copy: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Working,
    Sealed { writes: u64, bytes: u64 },
    Failed(String),
}

/// A file of work in progress; dropping it removes it.
pub(crate) struct Staged(pub(crate) PathBuf);

impl Staged {
    /// A name beside `file`, on its disk. What an interrupted task left there is removed.
    pub(crate) fn beside(file: &Path, purpose: &str) -> Self {
        let path = with_suffix(file, &format!("{STAGED}{purpose}"));
        drop(Self(path.clone()));
        Self(path)
    }

    /// Removes what a killed process has left beside `file`; each may be as large as the ledger.
    pub(crate) async fn remove_all(file: &Path) {
        let (prefix, folder) = (with_suffix(file, STAGED), file.parent().unwrap_or(Path::new(".")));
        let Ok(mut entries) = fs::read_dir(folder).await else { return };
        while let Ok(Some(entry)) = entries.next_entry().await {
            if entry.path().to_string_lossy().starts_with(&*prefix.to_string_lossy()) {
                // It is tried again at the next start.
                let _ = fs::remove_file(entry.path()).await;
            }
        }
    }

    /// Creates the file, for its owner alone.
    pub(crate) async fn create(&self) -> Result<File, String> {
        if let Some(folder) = self.0.parent() {
            fs::create_dir_all(folder).await.map_err(text)?;
        }
        File::options().write(true).create_new(true).mode(0o600).open(&self.0).await.map_err(text)
    }

    /// Fills it with a consistent copy of a store. Returns its size.
    pub(crate) async fn copy_from(&self, store: &Path) -> Result<u64, String> {
        let (from, to) = (store.to_owned(), self.0.clone());
        tokio::task::spawn_blocking(move || events::copy(&from, &to))
            .await
            .map_err(text)?
            .map_err(text)
    }

    /// Puts it in the place of `file`. A store that is there is kept under another name.
    pub(crate) async fn install(self, file: &Path) -> Result<(), String> {
        set_aside(file, "replaced").await?;
        fs::rename(&self.0, file).await.map_err(text)?;
        let folder = file.parent().unwrap_or(Path::new("."));
        File::open(folder).await.map_err(text)?.sync_all().await.map_err(text)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let files = ["", "-wal", "-shm"].map(|suffix| with_suffix(&self.0, suffix));
        // Usually they do not exist. Removing a large file takes time, and its disk may hang.
        let remove = || files.into_iter().for_each(|file| drop(std::fs::remove_file(file)));
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}

/// Closes and seals the ledger on this node, which holds it.
pub(crate) async fn seal_here(keeper: &Keeper, record: &Record) -> Result<Identity, String> {
    let location = Location::Sqlite(keeper.file(record));
    let known = high_water::read(&keeper.parts.cluster, &record.id).await?;
    if let Some(mismatch) = record.mismatch(&location.inspect().await?, known) {
        return Err(format!("{location} on {} {mismatch}", keeper.node()));
    }
    location.seal(&record.id, record.generation).await?;
    keeper.pause(&location).await;
    match location.inspect().await? {
        Content::Identified(identity) => Ok(identity),
        _ => Err(format!("{location} has disappeared")),
    }
}

/// Has `holder` seal the ledger and, with `copy`, send it. Returns its number of writes.
pub(crate) async fn seal_at(
    keeper: &Keeper,
    record: &Record,
    holder: &NodeId,
    copy: Option<&Staged>,
) -> Result<u64, String> {
    let request = Request { generation: record.generation, wants_copy: copy.is_some() };
    let peer = connect(keeper, &keeper.parts.links, holder).await?;
    receive(&peer, StreamKind::LedgerCopy, &request, copy).await
}

pub(crate) async fn connect(
    keeper: &Keeper,
    links: &Links,
    holder: &NodeId,
) -> Result<Arc<Peer>, String> {
    let address = keeper.parts.cluster.nodes().borrow().get(holder).map(|row| row.spec.addr);
    let address = address.ok_or_else(|| format!("{holder} is not in the cluster"))?;
    links.get(holder, address).await.map_err(|error| format!("cannot reach {holder}: {error}"))
}

/// Sends `request` and receives the `copy`. Returns the number of writes in the reply.
pub(crate) async fn receive(
    peer: &Peer,
    kind: StreamKind,
    request: &(impl Serialize + Sync),
    copy: Option<&Staged>,
) -> Result<u64, String> {
    let holder = peer.node();
    let lost = |error: wire::Error| format!("cannot reach {holder}: {error}");
    let (mut sender, mut receiver) = peer.open_bi(kind).await.map_err(lost)?;
    sender.write_message(request).await.map_err(lost)?;
    let (writes, mut left) = loop {
        match receiver.read_response(MAX_MESSAGE_BYTES, PATIENCE).await.map_err(lost)? {
            Reply::Working => {}
            Reply::Sealed { writes, bytes } => break (writes, bytes),
            Reply::Failed(why) => return Err(why),
        }
    };
    let Some(copy) = copy else { return Ok(writes) };
    let mut file = copy.create().await?;
    while left > 0 {
        let frame = timeout(PATIENCE, receiver.read_frame(FRAME_BYTES)).await;
        let frame = frame.ok().transpose().map_err(lost)?.flatten();
        let frame = frame.ok_or_else(|| format!("{holder} stopped sending the ledger"))?;
        file.write_all(&frame).await.map_err(text)?;
        left = left.saturating_sub(frame.len() as u64);
    }
    file.flush().await.map_err(text)?;
    file.sync_all().await.map(|()| writes).map_err(text)
}

/// Renames a store together with its write-ahead log, which must never meet another file.
pub(crate) async fn set_aside(file: &Path, reason: &str) -> Result<(), String> {
    let aside = with_suffix(file, &format!(".{reason}-{}", base::clock::unix_ms()));
    for suffix in ["-shm", "-wal", ""] {
        match fs::rename(with_suffix(file, suffix), with_suffix(&aside, suffix)).await {
            Ok(()) if suffix.is_empty() => {
                tracing::info!(file = %aside.display(), "former ledger kept");
            }
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(text(error)),
            _ => {}
        }
    }
    Ok(())
}

/// Serves the node that the cluster's record names for a task, and control nodes that keep a copy.
pub(crate) struct CopyService(pub(crate) Arc<Keeper>);

impl Service for CopyService {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::LedgerCopy, StreamKind::LedgerBackup]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(why) = self.respond(peer.node(), stream).await {
                tracing::warn!(node = %peer.node(), why, "ledger not sent");
            }
        })
    }
}

impl CopyService {
    async fn respond(&self, peer: &NodeId, stream: Stream) -> Result<(), String> {
        let kind = stream.kind;
        let (mut sender, mut receiver) = stream.both().map_err(text)?;
        sender.set_timeout(PATIENCE);
        if kind == StreamKind::LedgerBackup {
            let id: String =
                receiver.read_response(MAX_MESSAGE_BYTES, PATIENCE).await.map_err(text)?;
            return reply(&mut sender, self.prepare_backup(peer, &id), BACKUP_PAUSE).await;
        }
        let request: Request =
            receiver.read_response(MAX_MESSAGE_BYTES, PATIENCE).await.map_err(text)?;
        reply(&mut sender, self.prepare(peer, &request), Duration::ZERO).await
    }

    async fn prepare_backup(
        &self,
        peer: &NodeId,
        id: &str,
    ) -> Result<(Reply, Option<Staged>), String> {
        let keeper = &self.0;
        let row = keeper.parts.cluster.nodes().borrow().get(peer).map(|row| row.spec.roles);
        if !row.is_some_and(|roles| roles.has(Roles::CONTROL)) {
            return Err(format!("{peer} is not a control node"));
        }
        let is_open = *keeper.is_open().borrow() == Some(true);
        let record = keeper
            .record()
            .filter(|it| is_open && it.id == id && it.holder() == Some(keeper.node()));
        let file = keeper.file(&record.ok_or("the ledger is not open on its node")?);
        let copy = Staged::beside(&file, &format!("for-{peer}-{}", base::clock::unix_ms()));
        let bytes = copy.copy_from(&file).await?;
        Ok((Reply::Sealed { writes: 0, bytes }, Some(copy)))
    }

    async fn prepare(
        &self,
        peer: &NodeId,
        request: &Request,
    ) -> Result<(Reply, Option<Staged>), String> {
        let keeper = &self.0;
        keeper.parts.cluster.refresh_facts().await.map_err(text)?;
        let record = keeper.record().filter(|record| {
            record.generation == request.generation
                && record.holder() == Some(keeper.node())
                && record.task.as_ref().is_some_and(|task| task.node == *peer)
        });
        let record = record.ok_or("the task has been replaced")?;
        let writes = seal_here(keeper, &record).await?.writes;
        if !request.wants_copy {
            return Ok((Reply::Sealed { writes, bytes: 0 }, None));
        }
        let copy = Staged::beside(&keeper.file(&record), &format!("out-{}", record.generation));
        let bytes = copy.copy_from(&keeper.file(&record)).await?;
        Ok((Reply::Sealed { writes, bytes }, Some(copy)))
    }
}

/// Sends what is `prepared`, with a `pause` after each frame.
async fn reply(
    sender: &mut Sender,
    prepared: impl Future<Output = Result<(Reply, Option<Staged>), String>>,
    pause: Duration,
) -> Result<(), String> {
    let mut prepared = std::pin::pin!(prepared);
    let prepared = loop {
        tokio::select! {
            prepared = &mut prepared => break prepared,
            () = sleep(WORKING_EVERY) => sender.write_message(&Reply::Working).await.map_err(text)?,
        }
    };
    let (reply, copy) = prepared.unwrap_or_else(|why| (Reply::Failed(why), None));
    sender.write_message(&reply).await.map_err(text)?;
    if let Some(copy) = copy {
        send(sender, &copy.0, pause).await?;
    }
    sender.finish();
    Ok(())
}

async fn send(sender: &mut Sender, file: &Path, pause: Duration) -> Result<(), String> {
    let mut file = File::open(file).await.map_err(text)?;
    loop {
        let mut frame = BytesMut::with_capacity(FRAME_BYTES);
        if (&mut file).take(FRAME_BYTES as u64).read_buf(&mut frame).await.map_err(text)? == 0 {
            return Ok(());
        }
        sender.write_frame(frame.freeze()).await.map_err(text)?;
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(crate) fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
