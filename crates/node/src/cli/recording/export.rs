//! `tidewater recording export`: the media and chat of a recording as files, with their checksums.
//!
//! It reads through the API of any node, or from the store itself. `SHA256SUMS` is written last, so a folder that has
//! it is complete.

use std::fs::{self, File};
use std::io::{IsTerminal as _, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use clap::Args;
use futures_util::TryStreamExt as _;
use http::header::{CONTENT_RANGE, ETAG};
use recording::{chat, download, library::Library, names::RecordingId};
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};

use super::One;
use crate::{
    admin::view::{Recording, RecordingChat},
    assemble::record_store,
    cli::client::Client,
    config::{Config, Sources},
};

/// Bytes in one request.
const PART_BYTES: u64 = 8 << 20;
/// Attempts to read one part.
const ATTEMPTS: u32 = 5;
/// Interval of progress lines on a terminal, and elsewhere.
const PROGRESS_EVERY: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

#[derive(Debug, Args)]
pub(in crate::cli) struct Export {
    #[command(flatten)]
    one: One,
    /// Output directory to create; by default, APP-NAME-BROADCAST
    #[arg(long, short, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Start at this time, such as 2026-03-01T20:00:00Z
    #[arg(long, value_name = "TIME", value_parser = super::time)]
    from: Option<u64>,
    /// End at this time
    #[arg(long, value_name = "TIME", value_parser = super::time)]
    to: Option<u64>,
    /// Read directly from the configured record.store instead of using a node's API
    #[arg(long)]
    offline: bool,
}

/// Where a recording is read.
trait Archive {
    fn describe(&self) -> anyhow::Result<Recording>;
    /// The bytes of file `number` from `start` on, at most [`PART_BYTES`].
    fn part(&self, span_ms: &Range<u64>, number: u64, start: u64) -> anyhow::Result<Part>;
    fn chat(&self, from_ms: u64) -> anyhow::Result<RecordingChat>;
    /// The time after which chat may be missing.
    fn chat_until_ms(&self) -> anyhow::Result<Option<u64>>;
}

struct Part {
    bytes: Bytes,
    /// Length and tag of the file.
    file: (u64, String),
    files: u64,
}

pub(super) fn execute(export: &Export, sources: Sources) -> anyhow::Result<()> {
    let id = RecordingId::new(&export.one.room, export.one.broadcast);
    let archive: Box<dyn Archive> = match export.offline {
        true => Box::new(Offline::open(
            id.clone(),
            &Sources { file: export.one.ask.config.clone(), ..sources },
        )?),
        false => Box::new(Api {
            client: Client::new(&export.one.ask, sources)?,
            path: export.one.path(),
        }),
    };
    let recording = archive.describe()?;
    // A running broadcast is exported as far as it is stored now.
    let span_ms =
        export.from.unwrap_or(0)..export.to.unwrap_or(u64::MAX).min(recording.end_unix_ms);
    ensure!(
        span_ms.end > span_ms.start.max(recording.start_unix_ms) && recording.bytes > 0,
        "nothing is recorded in this time range"
    );
    let stem = format!("{}-{}-{}", id.room.app(), id.room.name(), id.broadcast);
    let folder = export.out.clone().unwrap_or_else(|| PathBuf::from(&stem));
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    ensure!(
        fs::read_dir(&folder)?.next().is_none(),
        "{} is not empty; choose another folder with --out",
        folder.display()
    );

    let (mut files, mut number) = (Vec::new(), 1);
    loop {
        let (file, count) = write_media(&*archive, &span_ms, number, &folder, &stem)?;
        files.push(file);
        if number >= count {
            break;
        }
        number += 1;
    }
    files.push(write_chat(&*archive, &span_ms, &folder)?);
    let chat_until_ms = archive.chat_until_ms()?.filter(|until_ms| *until_ms < span_ms.end);
    if chat_until_ms.is_some() {
        eprintln!(
            "warning: some chat is still in the event store only; export again without --offline to include it"
        );
    }
    let manifest = json!({
        "recording": recording,
        "from_unix_ms": span_ms.start.max(recording.start_unix_ms),
        "to_unix_ms": span_ms.end,
        "chat_complete": chat_until_ms.is_none(),
        "exported_unix_ms": base::clock::unix_ms(),
        "files": files,
    });
    let mut output = Output::create(&folder, "recording.json")?;
    output.write(format!("{manifest:#}\n").as_bytes())?;
    files.push(output.finish()?);
    let sums = files.iter().map(|file| format!("{}  {}\n", file.sha256, file.name));
    let mut output = Output::create(&folder, "SHA256SUMS")?;
    output.write(String::from_iter(sums).as_bytes())?;
    output.finish()?;
    if recording.missing.iter().any(|range| range.reason == "lost") {
        eprintln!("warning: the recording is incomplete; recording.json lists the missing ranges");
    }
    match export.one.ask.json {
        true => println!("{}", json!({ "folder": folder, "files": files })),
        false => println!("{id}: exported to {}", folder.display()),
    }
    Ok(())
}

/// Writes one MP4 file. Returns it and the number of files.
fn write_media(
    archive: &dyn Archive,
    span_ms: &Range<u64>,
    number: u64,
    folder: &Path,
    stem: &str,
) -> anyhow::Result<(Written, u64)> {
    let read = |start| {
        let mut result = archive.part(span_ms, number, start);
        // The first part fails for reasons that last.
        for attempt in (1..ATTEMPTS).filter(|_| start > 0) {
            let Err(error) = &result else { break };
            eprintln!("warning: {error:#}; retrying");
            #[expect(clippy::disallowed_methods, reason = "a command has no other work")]
            std::thread::sleep(Duration::from_secs(attempt.into()));
            result = archive.part(span_ms, number, start);
        }
        result
    };
    let mut part = read(0)?;
    let (file, count) = (part.file.clone(), part.files);
    let name =
        if count > 1 { format!("{stem}-{number}of{count}.mp4") } else { format!("{stem}.mp4") };
    let (mut output, mut shown) = (Output::create(folder, &name)?, Instant::now());
    let is_terminal = std::io::stderr().is_terminal();
    loop {
        ensure!(
            part.file == file && !part.bytes.is_empty(),
            "the recording changed during the export; run the export again"
        );
        output.write(&part.bytes)?;
        let (done, is_done) = (output.bytes, output.bytes >= file.0);
        if is_done || shown.elapsed() >= PROGRESS_EVERY[usize::from(!is_terminal)] {
            let (done_mb, all_mb) = (done as f64 / 1e6, file.0 as f64 / 1e6);
            let end = if is_terminal && !is_done { '\r' } else { '\n' };
            eprint!("{name}: {done_mb:.1} of {all_mb:.1} MB ({}%){end}", done * 100 / file.0);
            shown = Instant::now();
        }
        if is_done {
            return Ok((output.finish()?, count));
        }
        part = read(done)?;
    }
}

fn write_chat(
    archive: &dyn Archive,
    span_ms: &Range<u64>,
    folder: &Path,
) -> anyhow::Result<Written> {
    let (mut output, mut next) = (Output::create(folder, "chat.jsonl")?, Some(span_ms.start));
    while let Some(from_ms) = next.filter(|from_ms| *from_ms <= span_ms.end) {
        let page = archive.chat(from_ms)?;
        let is_within = |message: &&Value| message["at_ms"].as_u64() <= Some(span_ms.end);
        let lines = page.messages.iter().filter(is_within).map(|message| format!("{message}\n"));
        output.write(String::from_iter(lines).as_bytes())?;
        next = page.next;
    }
    output.finish()
}

/// A file that is being written.
struct Output {
    name: String,
    file: File,
    hash: Context,
    bytes: u64,
}

#[derive(serde::Serialize)]
struct Written {
    name: String,
    bytes: u64,
    sha256: String,
}

impl Output {
    fn create(folder: &Path, name: &str) -> anyhow::Result<Self> {
        let file =
            File::create_new(folder.join(name)).with_context(|| format!("cannot create {name}"))?;
        Ok(Self { name: name.to_owned(), file, hash: Context::new(&SHA256), bytes: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
        self.file.write_all(bytes).with_context(|| format!("cannot write {}", self.name))
    }

    fn finish(self) -> anyhow::Result<Written> {
        self.file.sync_all().with_context(|| format!("cannot write {}", self.name))?;
        let sha256 =
            Vec::from_iter(self.hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")))
                .concat();
        Ok(Written { name: self.name, bytes: self.bytes, sha256 })
    }
}

struct Api {
    client: Client,
    path: String,
}

impl Archive for Api {
    fn describe(&self) -> anyhow::Result<Recording> {
        self.client.get(&self.path)
    }

    fn part(&self, span_ms: &Range<u64>, number: u64, start: u64) -> anyhow::Result<Part> {
        let path =
            format!("{}/mp4?from={}&to={}&file={number}", self.path, span_ms.start, span_ms.end);
        let response = self.client.get_range(&path, start..start + PART_BYTES)?;
        let header =
            |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let len =
            header(CONTENT_RANGE.as_str()).and_then(|range| range.rsplit_once('/')?.1.parse().ok());
        let file = len
            .zip(header(ETAG.as_str()).map(str::to_owned))
            .context("the response is not a range")?;
        let files = header(download::response::FILES_HEADER).and_then(|count| count.parse().ok());
        Ok(Part {
            files: files.context("the response lacks the number of files")?,
            file,
            bytes: response.into_body(),
        })
    }

    fn chat(&self, from_ms: u64) -> anyhow::Result<RecordingChat> {
        self.client.get(&format!("{}/chat?from={from_ms}", self.path))
    }

    fn chat_until_ms(&self) -> anyhow::Result<Option<u64>> {
        Ok(None)
    }
}

struct Offline {
    id: RecordingId,
    library: Arc<Library>,
    runtime: tokio::runtime::Runtime,
}

impl Offline {
    fn open(id: RecordingId, sources: &Sources) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let config = Config::load(sources)?;
        let store = record_store::store(&config, &prometheus::Registry::new())?
            .context("record.store is off; specify a node's configuration file with --config")?;
        Ok(Self { id, library: Library::offline(store, config.record.policy()), runtime })
    }

    fn run<T>(&self, work: impl Future<Output = recording::Result<T>>) -> anyhow::Result<T> {
        self.runtime.block_on(work).with_context(|| format!("recording {}", self.id))
    }
}

impl Archive for Offline {
    fn describe(&self) -> anyhow::Result<Recording> {
        Ok(Recording::new(self.run(self.library.item(&self.id))?, &self.library.policy()))
    }

    fn part(&self, span_ms: &Range<u64>, number: u64, start: u64) -> anyhow::Result<Part> {
        self.run(async {
            let (library, recording) = (&self.library, self.library.recording(&self.id).await?);
            let files = download::files(library, recording, span_ms.clone(), None).await?;
            let mp4 = files.get(number as usize - 1).ok_or(recording::Error::NotFound)?;
            let file = mp4.describe(library).await?;
            let pieces: Vec<_> = mp4
                .read(library, start..file.0.min(start + PART_BYTES))
                .await?
                .try_collect()
                .await?;
            Ok(Part { bytes: pieces.concat().into(), file, files: files.len() as u64 })
        })
    }

    fn chat(&self, from_ms: u64) -> anyhow::Result<RecordingChat> {
        self.run(async {
            let page = chat::page(&self.library, &self.library.recording(&self.id).await?, from_ms)
                .await?;
            // Without an event store, all that a legal hold has copied looks erased.
            let archived_ms = chat::archived_ms(&*self.library.recording(&self.id).await?);
            let message = |it: chat::Message| {
                json!(chat::Message { erased: it.erased && it.at_ms <= archived_ms, ..it })
            };
            Ok(RecordingChat {
                messages: page.messages.into_iter().map(message).collect(),
                next: page.next,
            })
        })
    }

    fn chat_until_ms(&self) -> anyhow::Result<Option<u64>> {
        let recording = self.run(self.library.recording(&self.id))?;
        Ok(Some(chat::archived_ms(&recording)))
    }
}
