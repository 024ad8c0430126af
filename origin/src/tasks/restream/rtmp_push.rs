//! One connection to an RTMP target.

use std::time::Duration;

use media::feed::Start;
use media::flv::writer::TagForm;
use rtmp::client_session::{ClientEvent, ClientSession, Purpose};
use rtmp::url::StreamUrl;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split};
use tokio::time::{Instant, sleep_until, timeout};
use transport::outbound::Connected;

use super::mux::Mux;
use super::reader::Reader;
use super::target::{Failure, LOOK_EVERY, STALL_TIMEOUT, START_TIMEOUT, Task};
use crate::metrics::Counted;

/// Time to tell the server that the stream is over.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
/// Answers that wait for the socket; with more, the server is not listened to.
const MAX_ANSWER_BYTES: usize = 64 * 1024;
/// Size of one read.
const READ_BYTES: usize = 4096;

/// Ends without an error when the stream is over or the target removed.
pub(super) async fn serve(task: &Task, url: StreamUrl) -> Result<(), Failure> {
    let connecting = task.forwarder.outbound.connect(&url.host, url.port, url.is_tls);
    let Some(stream) = task.connect(connecting).await? else { return Ok(()) };
    let encoder = task.forwarder.encoder(&task.target);
    let session = ClientSession::new(Purpose::Publish, url, &encoder, rand::random());
    let (reader, writer) = split(stream);
    let mut connection = Connection {
        task,
        session,
        reader,
        writer,
        output: Vec::new(),
        written: 0,
        is_flushed: true,
        progress: Instant::now(),
        source: None,
    };
    let served = connection.run().await;
    if served.is_ok() {
        connection.finish().await;
    }
    served
}

/// One connection to the server.
struct Connection<'a> {
    task: &'a Task,
    session: ClientSession,
    reader: ReadHalf<Box<dyn Connected>>,
    writer: WriteHalf<Box<dyn Connected>>,
    output: Vec<u8>,
    /// Bytes of the output that the socket has taken.
    written: usize,
    /// The layer of TLS holds back nothing of them.
    is_flushed: bool,
    /// Time at which the server last took or accepted something.
    progress: Instant,
    /// The stream, once the server accepts it.
    source: Option<Source>,
}

/// The way of the stream to a server that takes it.
struct Source {
    frames: Reader,
    mux: Mux,
    _live: Counted,
}

impl Connection<'_> {
    /// Ends without an error when the stream is over or the target removed.
    async fn run(&mut self) -> Result<(), Failure> {
        let mut activity = self.task.feed.activity();
        let mut buffer = [0; READ_BYTES];
        loop {
            activity.mark_unchanged();
            if self.is_idle() {
                if self.task.removed.is_cancelled() {
                    return Ok(());
                }
                let is_over = self.take_frames()?;
                self.output = self.session.take_output();
                (self.written, self.is_flushed) = (0, self.output.is_empty());
                if self.is_idle() {
                    if is_over {
                        return Ok(());
                    }
                    // Nothing to send is no fault of a server that has accepted the stream.
                    if self.source.is_some() {
                        self.progress = Instant::now();
                    }
                }
            }
            let (is_idle, is_live) = (self.is_idle(), self.source.is_some());
            let limit = if is_live { STALL_TIMEOUT } else { START_TIMEOUT };
            let deadline = self.progress + limit;
            let has_space = self.session.output_bytes() < MAX_ANSWER_BYTES;
            tokio::select! {
                read = self.reader.read(&mut buffer), if has_space => match read? {
                    0 if is_live => return Err(Failure::Closed),
                    0 => return Err(Failure::ClosedEarly),
                    bytes => self.receive(&buffer[..bytes])?,
                },
                written = write(&mut self.writer, &self.output[self.written..]), if !is_idle => {
                    self.note_written(written?);
                }
                () = self.task.removed.cancelled(), if is_idle => {}
                changed = activity.changed(), if is_idle && is_live => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
                () = sleep_until(deadline.min(Instant::now() + LOOK_EVERY)) => {
                    if Instant::now() >= deadline {
                        return Err(if is_live { Failure::Stalled } else { Failure::StartTimeout });
                    }
                }
            }
        }
    }

    /// Whether all output is on its way.
    fn is_idle(&self) -> bool {
        self.written == self.output.len() && self.is_flushed
    }

    fn note_written(&mut self, bytes: usize) {
        if bytes == 0 {
            self.is_flushed = true;
        }
        self.written += bytes;
        if self.source.is_some() {
            self.progress = Instant::now();
            self.task.count_sent(bytes);
        }
    }

    fn receive(&mut self, mut input: &[u8]) -> Result<(), Failure> {
        while let Some(event) = self.session.receive(&mut input)? {
            match event {
                ClientEvent::Started => {
                    self.progress = Instant::now();

                    let form = match self.task.target.hevc_as_codec_12 {
                        true => TagForm::HevcAsCodec12,
                        false => TagForm::FourCc,
                    };
                    self.source = Some(Source {
                        frames: Reader::new(Start::LatestKey),
                        mux: Mux::new(form),
                        _live: self.task.go_live(),
                    });
                }
                ClientEvent::Ended(why) if self.source.is_some() => {
                    return Err(Failure::Ended(why));
                }
                ClientEvent::Ended(why) => return Err(Failure::Refused(why)),
                ClientEvent::Tag { .. } => {}
            }
        }
        Ok(())
    }

    /// Moves frames from the feed to the session. Returns whether the stream is over.
    fn take_frames(&mut self) -> Result<bool, Failure> {
        let Some(source) = &mut self.source else { return Ok(false) };
        let Some(frames) = source.frames.read(self.task) else { return Ok(true) };
        let rate = self.task.feed.manifest().header().frame_rate_milli;
        let known = source.mux.newer_codec();
        for frame in &frames {
            source.mux.push(frame, rate, &mut self.session)?;
        }
        if source.mux.newer_codec() != known {
            self.task.status.warn(source.mux.newer_codec().map(|codec| {
                format!(
                    "the stream has {}, which some servers accept but do not play; if so, \
                             publish H.264 and AAC, or set a rendition for the target",
                    codec.title()
                )
            }));
        }
        Ok(false)
    }

    /// Tells the server that the stream is over.
    async fn finish(&mut self) {
        self.session.finish();
        let output = self.session.take_output();
        let told = async {
            self.writer.write_all(&output).await?;
            self.writer.shutdown().await
        };
        // A server that does not listen hears it from the closed connection.
        let _ = timeout(FINISH_TIMEOUT, told).await;
    }
}

/// Writes some of the output, or flushes when nothing is left of it. Returns the bytes written. Cancel-safe.
async fn write(
    writer: &mut WriteHalf<Box<dyn Connected>>,
    output: &[u8],
) -> std::io::Result<usize> {
    if output.is_empty() {
        writer.flush().await?;
        return Ok(0);
    }
    match writer.write(output).await? {
        0 => Err(std::io::ErrorKind::WriteZero.into()),
        bytes => Ok(bytes),
    }
}
