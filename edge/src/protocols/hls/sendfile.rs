//! Responses with many requests, kept where the kernel can send them from without a copy.
//!
//! In: a part's or a segment's name, for each request, and its response. Out: from the [`CACHE_AFTER`]th request on a
//! [`CachedFile`] with head and body, which one `sendfile` takes. It is in memory, or if large in the folder for
//! temporary files: the kernel keeps those in larger pieces and sends them at less cost. A file never changes; it
//! leaves when newer ones come, and its memory is released when its last response has ended.
//!
//! Without this cache everything is served just the same, from the buffers.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create, open, sendfile};
use rustix::process::{Resource, getrlimit};
use socket2::SockRef;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::lookup::FileName;

/// A document asked for so often is cached: writing it costs about as much as sending it twice.
const CACHE_AFTER: u32 = 4;
/// Documents a room's cache counts or holds; the oldest leaves.
const MAX_DOCUMENTS: usize = 64;
/// Bytes a room's cache holds; the oldest leaves.
const MAX_BYTES: usize = 32 << 20;
/// Time for which a file is used: its head has the date of its making.
const MAX_AGE: Duration = Duration::from_secs(5);
/// Most bytes that `sendfile` hands to a socket in one step.
const STEP_BYTES: usize = 64 << 10;
/// Least size of documents kept as files on disk, whose pages seldom get there: they are gone before.
const LARGE_BYTES: usize = 128 << 10;
/// Bytes of such files of this process. Over it, and where there is no disk to be had, they are in memory.
const MAX_DISK_BYTES: usize = 1 << 30;
/// Documents cached for all rooms of this process: each is an open file. Over it nothing is added.
const MAX_FILES: usize = 1024;
/// The same under a low file limit, whose reserve the cache must not use up.
static FILE_BUDGET: LazyLock<usize> = LazyLock::new(|| {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit / 32).map_or(MAX_FILES, |share| share.min(MAX_FILES))
});

/// Files being written to disk; a further one is tried at its next request, so a hung disk holds few threads.
static WRITES: Semaphore = Semaphore::const_new(16);
/// Files open now.
static FILES: AtomicUsize = AtomicUsize::new(0);
/// Bytes on disk now.
static DISK_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The cache of one room.
#[derive(Debug, Default)]
pub(crate) struct SendfileCache(Mutex<VecDeque<Entry>>);

#[derive(Debug)]
struct Entry {
    name: FileName,
    requests: u32,
    /// Whether caching it was tried.
    tried: bool,
    cached: Arc<OnceLock<Arc<CachedFile>>>,
}

impl Entry {
    fn new(name: FileName) -> Self {
        Self { name, requests: 1, tried: false, cached: Arc::default() }
    }
}

impl SendfileCache {
    /// Notes that `name` is asked for; returns it if it is cached.
    pub(crate) fn request(&self, name: FileName) -> Option<Arc<CachedFile>> {
        let mut entries = self.0.lock();
        let Some(entry) = entries.iter_mut().rev().find(|entry| entry.name == name) else {
            if entries.len() >= MAX_DOCUMENTS {
                entries.pop_front();
            }
            entries.push_back(Entry::new(name));
            return None;
        };
        entry.requests = entry.requests.saturating_add(1);
        if entry.cached.get().is_some_and(|cached| cached.made.elapsed() >= MAX_AGE) {
            *entry = Entry::new(name);
        }
        entry.cached.get().cloned()
    }

    /// Caches `name`, which was asked for, if it was often enough.
    pub(crate) fn offer(
        &self,
        name: FileName,
        response: &[Bytes],
        body_len: usize,
    ) -> Option<Arc<CachedFile>> {
        let mut entries = self.0.lock();
        let entry = entries.iter_mut().rev().find(|entry| entry.name == name)?;
        if entry.tried || entry.requests < CACHE_AFTER {
            return entry.cached.get().cloned();
        }
        entry.tried = true;
        let slot = Arc::clone(&entry.cached);
        let buffers = response.to_vec();
        let write = move || {
            if let Ok(Some(cached)) = CachedFile::new(&buffers, body_len) {
                let _ = slot.set(Arc::new(cached));
            }
        };
        match tokio::runtime::Handle::try_current() {
            // A disk may take its time; until then it is served as before.
            Ok(runtime) if body_len >= LARGE_BYTES => match WRITES.try_acquire() {
                Ok(permit) => drop(runtime.spawn_blocking(move || {
                    write();
                    drop(permit);
                })),
                Err(_) => entry.tried = false,
            },
            _ => write(),
        }
        let cached = entry.cached.get().cloned();
        let mut bytes: usize = entries.iter().filter_map(|e| e.cached.get()).map(|s| s.len).sum();
        while bytes > MAX_BYTES
            && let Some(oldest) = entries.pop_front()
        {
            bytes -= oldest.cached.get().map_or(0, |s| s.len);
        }
        cached
    }
}

/// A response as a file.
#[derive(Debug)]
pub(crate) struct CachedFile {
    file: File,
    len: usize,
    body_len: usize,
    made: Instant,
    _counted: (Counted, Option<OnDisk>),
}

impl CachedFile {
    /// None when there are too many.
    pub(crate) fn new(buffers: &[Bytes], body_len: usize) -> io::Result<Option<Self>> {
        let Some(counted) = Counted::new() else { return Ok(None) };
        let len = buffers.iter().map(Bytes::len).sum();
        let on_disk = if body_len >= LARGE_BYTES { on_disk(len, buffers) } else { None };
        let (file, on_disk) = match on_disk {
            Some((file, on_disk)) => (file, Some(on_disk)),
            None => {
                let mut file = File::from(memfd_create("tidewater", MemfdFlags::CLOEXEC)?);
                buffers.iter().try_for_each(|bytes| file.write_all(bytes))?;
                (file, None)
            }
        };
        let _counted = (counted, on_disk);
        Ok(Some(Self { file, len, body_len, made: Instant::now(), _counted }))
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn body_len(&self) -> usize {
        self.body_len
    }

    /// Gives `socket` what follows the first `done` bytes, as much as it takes.
    pub(crate) fn send(&self, socket: impl AsFd, done: usize) -> io::Result<usize> {
        let mut offset = done as u64;
        let left = self.len - done;
        let mut send = || sendfile(&socket, &self.file, Some(&mut offset), left);
        if left <= STEP_BYTES {
            return Ok(send()?);
        }
        // Or an acknowledgement between two steps would send off a short packet.
        let options = SockRef::from(&socket);
        options.set_tcp_cork(true)?;
        let sent = send();
        options.set_tcp_cork(false)?;
        Ok(sent?)
    }
}

/// A file without a name on disk, if there is room for it.
fn on_disk(len: usize, buffers: &[Bytes]) -> Option<(File, OnDisk)> {
    let more = |bytes: usize| (bytes + len <= MAX_DISK_BYTES).then_some(bytes + len);
    let on_disk = DISK_BYTES
        .try_update(Ordering::Relaxed, Ordering::Relaxed, more)
        .ok()
        .map(|_| OnDisk(len))?;
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let file = open(std::env::temp_dir(), flags, Mode::RUSR | Mode::WUSR).ok()?;
    let mut file = File::from(file);
    // In one go: the pieces it is kept in are as large as the writes.
    file.write_all(&buffers.concat()).ok()?;
    Some((file, on_disk))
}

/// So many of [`MAX_DISK_BYTES`].
#[derive(Debug)]
struct OnDisk(usize);

impl Drop for OnDisk {
    fn drop(&mut self) {
        DISK_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// One of [`MAX_FILES`].
#[derive(Debug)]
struct Counted;

impl Counted {
    fn new() -> Option<Self> {
        let more = |files| (files < *FILE_BUDGET).then_some(files + 1);
        FILES.try_update(Ordering::Relaxed, Ordering::Relaxed, more).ok().map(|_| Self)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        FILES.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use media::manifest::{Epoch, PartNumber};

    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn part(number: u64) -> FileName {
        FileName::Part(Epoch(1), PartNumber(number))
    }

    fn hot(sendfile: &SendfileCache, name: FileName, buffers: &[Bytes]) -> Option<Arc<CachedFile>> {
        let request = || {
            sendfile
                .request(name)
                .or_else(|| sendfile.offer(name, buffers, buffers.iter().map(Bytes::len).sum()))
        };
        (1..CACHE_AFTER).for_each(|_| assert!(request().is_none()));
        request()
    }

    #[test]
    fn cached_files_survive_eviction() {
        let sendfile = SendfileCache::default();
        let buffers = [Bytes::from(vec![1; 5000]), Bytes::from(vec![2; 70_000])];
        let cached = hot(&sendfile, part(1), &buffers).unwrap();
        for number in 2..=MAX_DOCUMENTS as u64 + 1 {
            sendfile.request(part(number));
        }
        assert!(sendfile.request(part(1)).is_none(), "it left for newer ones");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut viewer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, _) = listener.accept().unwrap();
        let sender = std::thread::spawn(move || {
            let mut done = 0;
            while done < cached.len() {
                done += cached.send(&socket, done).unwrap();
                assert!(!SockRef::from(&socket).tcp_cork().unwrap(), "the last bytes would wait");
            }
        });
        let mut got = Vec::new();
        viewer.read_to_end(&mut got).unwrap();
        sender.join().unwrap();
        assert_eq!(got, buffers.concat());
    }

    #[tokio::test(start_paused = true)]
    async fn old_files_are_made_anew() {
        let sendfile = SendfileCache::default();
        hot(&sendfile, part(1), &["old".into()]);
        tokio::time::advance(MAX_AGE / 2).await;
        assert_eq!(sendfile.request(part(1)).unwrap().len(), 3);
        tokio::time::advance(MAX_AGE / 2).await;
        assert_eq!(hot(&sendfile, part(1), &["newer".into()]).unwrap().len(), 5);
    }

    #[test]
    fn oldest_files_leave_over_the_byte_limit() {
        let sendfile = SendfileCache::default();
        let large = [Bytes::from(vec![0; MAX_BYTES / 2])];
        for number in 0..4 {
            assert!(hot(&sendfile, part(number), &large).is_some());
        }
        let held: usize =
            sendfile.0.lock().iter().filter_map(|e| e.cached.get()).map(|s| s.len).sum();
        assert_eq!(held, MAX_BYTES);
        assert!(sendfile.request(part(3)).is_some(), "the newest stay");
    }
}
