//! Output and input of one viewer, over any transport. It touches no socket, and time is an argument.
//!
//! In: the room's ring, and the bytes that a viewer sends; those of RTMP are read by a [`Player`]. Out: buffers to send in
//! order, whole frames and tags, and why to close.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::time::Instant;

use super::chunk::{Chunk, Framing};
use super::cursor::{Before, Cursor, Step};
use super::player::Player;
use super::ring::Ring;
use super::switch::{Haste, Landing, Switcher};
use super::{Broadcast, PushContext, ViewerGuard};
use crate::metrics::{Close, PushMetrics};
use crate::session::ViewerSession;
use transport::websocket::frame::{self, Opcode, Reader, Status};

/// Buffers in one `writev`.
pub(super) const MAX_SLICES: usize = 32;
/// Bytes handed to a socket before the next viewer's turn.
pub(super) const MAX_BATCH_BYTES: usize = 1 << 20;
/// Bytes that an HTTP-FLV viewer may send behind its request, or a WebSocket viewer in all: players have nothing to
/// say.
const MAX_IGNORED_BYTES: usize = 64 * 1024;
/// Payload of a client's data frame: a token, and little else.
const MAX_CLIENT_FRAME: usize = 16 * 1024;
/// Bytes that are queued at once for a viewer that may switch: what is queued is sent in the old rendition.
const ADAPTIVE_BATCH_BYTES: usize = 16 * 1024;

/// Media time for which one chunk carries filler data at most.
const MAX_FILLED_MS: u64 = 500;

/// Chooses a viewer's rendition, and converses with the viewer where its protocol allows that.
pub(crate) trait Pilot: Debug + Send + Sync {
    /// Called at every full check of the viewer: at least once a second, and while its socket is full.
    fn tend(&mut self, viewer: &mut Controls<'_>, now: Instant);

    /// Takes a WebSocket data frame. Returns false if the viewer is to be closed for it.
    fn receive(
        &mut self,
        _frame: &frame::Frame,
        _viewer: &mut Controls<'_>,
        _now: Instant,
    ) -> bool {
        true
    }

    /// Whether the viewer's next message should be read at once, and not with the next chunk.
    fn awaits_message(&self, _now: Instant) -> bool {
        false
    }

    /// Its own close frame for this reason.
    fn farewell(&self, _why: Close, _session: &ViewerSession) -> Option<Vec<u8>> {
        None
    }
}

/// A viewer as its [`Pilot`] sees it.
pub(crate) struct Controls<'a> {
    pub(crate) switcher: &'a mut Switcher,
    pub(crate) session: &'a mut ViewerSession,
    pub(crate) link: &'a mut Link,
    guard: &'a ViewerGuard,
    pending: &'a mut VecDeque<Bytes>,
}

/// What a viewer's connection has taken.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) sent_bytes: u64,
    /// Time at which it last took bytes.
    pub(crate) sent: Instant,
    /// Time at which it last had everything that the ring has.
    pub(crate) caught_up: Instant,
    /// Set by the pilot when the rate is about to rise.
    pub(crate) speeds_up: bool,
    /// Set by the pilot of an FLV viewer: the bit rate to which its stream is filled up.
    pub(crate) filled_bps: Option<u64>,
}

impl Controls<'_> {
    /// The name of the rendition that the viewer is sent.
    pub(crate) fn rendition(&self) -> &str {
        self.guard.room.rendition()
    }

    pub(crate) fn switch(&mut self, name: &str, haste: Haste, now: Instant) {
        self.switcher.begin(self.guard, name, haste, now);
    }

    /// Queues whole messages behind the current chunk.
    pub(crate) fn send(&mut self, messages: Bytes) {
        self.pending.push_back(messages);
    }

    /// The number of buffers that wait to be sent.
    pub(crate) fn backlog(&self) -> usize {
        self.pending.len()
    }
}

#[derive(Debug)]
struct Adaptive {
    pilot: Box<dyn Pilot>,
    switcher: Switcher,
    link: Link,
    /// Media time up to which the viewer has been sent everything that it will be sent.
    position_ms: Option<u64>,
    /// Media time up to which its stream has been filled up.
    filled_ms: u64,
}

impl Adaptive {
    /// `chunk` with the filler data that is due, if any. None is while later chunks wait.
    fn filled(&mut self, chunk: &Chunk, ring: &Ring, framing: Framing) -> Option<Bytes> {
        let span_ms = chunk.span.end.saturating_sub(self.filled_ms).min(MAX_FILLED_MS);
        let bytes = self
            .link
            .filled_bps
            .map(|bps| ((bps * span_ms / 8_000) as usize).saturating_sub(chunk.len()));
        self.filled_ms = chunk.span.end;
        chunk
            .filled(framing, bytes.filter(|bytes| *bytes > 0 && chunk.sequence + 1 == ring.next())?)
    }
}

/// Pending output of one viewer, over any transport.
#[derive(Debug)]
pub(crate) struct Outlet {
    guard: ViewerGuard,
    adaptive: Option<Box<Adaptive>>,
    framing: Framing,
    cursor: Cursor,
    pending: VecDeque<Bytes>,
    /// Time at which bytes were last taken, or there were none to take.
    taken: Instant,
    incoming: Reader,
    ignored_bytes: usize,
    /// The viewer's violation of the WebSocket protocol.
    violation: Option<Status>,
    /// Whether an answer to a ping waits to be taken.
    pong_waits: bool,
    /// The session, if the viewer speaks RTMP.
    player: Option<Box<Player>>,
    session: ViewerSession,
}

impl Outlet {
    /// For a response that begins with `head`.
    pub(crate) fn new(
        guard: ViewerGuard,
        framing: Framing,
        cursor: Cursor,
        head: Bytes,
        session: ViewerSession,
    ) -> Self {
        Self {
            guard,
            adaptive: None,
            framing,
            cursor,
            pending: VecDeque::from([head]),
            taken: Instant::now(),
            incoming: Reader::default(),
            ignored_bytes: 0,
            violation: None,
            pong_waits: false,
            player: None,
            session,
        }
    }

    /// As this, for a viewer that speaks RTMP.
    pub(crate) fn with_player(self, player: Player) -> Self {
        Self { player: Some(Box::new(player)), ..self }
    }

    /// As this, for a viewer that changes its rendition.
    pub(crate) fn with_pilot(self, pilot: impl Pilot + 'static, switcher: Switcher) -> Self {
        let now = self.taken;
        let link =
            Link { sent_bytes: 0, sent: now, caught_up: now, speeds_up: false, filled_bps: None };
        let adaptive =
            Adaptive { pilot: Box::new(pilot), switcher, link, position_ms: None, filled_ms: 0 };
        Self { adaptive: Some(Box::new(adaptive)), ..self }
    }

    pub(super) fn context(&self) -> &Arc<PushContext> {
        &self.guard.context
    }

    /// The broadcast whose ring it reads. [`Self::fill`] may change it.
    pub(super) fn broadcast(&self) -> &Arc<Broadcast> {
        &self.guard.broadcast
    }

    pub(super) fn metrics(&self) -> &PushMetrics {
        let metrics = &self.context().metrics;
        if self.framing == Framing::Messages { &metrics.stream } else { &metrics.flv }
    }

    pub(super) fn is_adaptive(&self) -> bool {
        self.adaptive.is_some()
    }

    /// Whether it waits for something other than its own ring, and must be checked often.
    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.adaptive
            .as_ref()
            .is_some_and(|it| it.switcher.is_switching() || it.pilot.awaits_message(now))
    }

    /// Lets the pilot act. Returns whether the rate is about to rise.
    pub(super) fn tend(&mut self, now: Instant) -> bool {
        self.with_controls(|pilot, viewer| {
            pilot.tend(viewer, now);
            std::mem::take(&mut viewer.link.speeds_up)
        })
        .unwrap_or(false)
    }

    fn with_controls<T>(
        &mut self,
        act: impl FnOnce(&mut dyn Pilot, &mut Controls<'_>) -> T,
    ) -> Option<T> {
        let Self { adaptive, guard, pending, session, .. } = self;
        let Adaptive { pilot, switcher, link, .. } = &mut **adaptive.as_mut()?;
        Some(act(&mut **pilot, &mut Controls { switcher, session, link, guard, pending }))
    }

    /// Carries on with a switch. Returns whether the next chunk is to come from `ring`.
    fn stays(&mut self, ring: &Ring, now: Instant) -> bool {
        let Some(adaptive) = &mut self.adaptive else { return true };
        let [last, next] = self.cursor.neighbors(ring);
        adaptive.position_ms = last.map(|chunk| chunk.span.end).or(adaptive.position_ms);
        match adaptive.switcher.land(adaptive.position_ms, next, now) {
            Landing::Stay => return true,
            Landing::Hold => {}
            Landing::Move((guard, key)) => {
                self.session.move_to(guard.room());
                self.cursor.move_to(key, now);
                self.guard = guard;
                self.metrics().switches.inc();
            }
        }
        false
    }

    /// Adds what the ring has next, as much as goes out at once. Returns why nothing follows.
    pub(crate) fn fill(&mut self, ring: &Ring, now: Instant) -> Option<Close> {
        if self.session.seat().is_shed() {
            return Some(Close::Overloaded);
        }
        let mut bytes = 0;
        self.taken = now;
        self.pong_waits = false;
        if let Some(player) = &mut self.player {
            player.took_all();
            if player.is_paused() {
                return ring.ended();
            }
            if player.take_return() {
                self.cursor.go_on(ring, now);
            }
        }
        // Two buffers may come of a step.
        let batch = if self.is_adaptive() { ADAPTIVE_BATCH_BYTES } else { MAX_BATCH_BYTES };
        while self.pending.len() + 2 <= MAX_SLICES && bytes < batch && self.stays(ring, now) {
            match self.cursor.step(ring, now) {
                Step::Send { chunk, before, skipped } => {
                    self.count_skip(skipped);
                    match before {
                        Before::Nothing => {}
                        Before::Head => self.pending.push_back(chunk.head(self.framing).clone()),
                        Before::Headers => {
                            let bridge = self.bridge(chunk);
                            let headers = || chunk.headers(self.framing).clone();
                            self.pending.push_back(bridge.unwrap_or_else(headers));
                        }
                    }
                    self.note_sent(chunk);
                    let filled =
                        self.adaptive.as_mut().and_then(|it| it.filled(chunk, ring, self.framing));
                    let media = filled.unwrap_or_else(|| chunk.bytes(self.framing).clone());
                    bytes += media.len();
                    self.pending.push_back(media);
                }
                Step::Wait { skipped } => {
                    self.count_skip(skipped);
                    self.note_caught_up(now);
                    break;
                }
                Step::Close(why) => return Some(why),
            }
        }
        None
    }

    fn bridge(&self, chunk: &Chunk) -> Option<Bytes> {
        chunk.bridge(self.framing, self.adaptive.as_ref()?.position_ms?)
    }

    /// Notes the viewer's position, which the ring may no longer have when the chunk has been taken.
    pub(super) fn note_sent(&mut self, chunk: &Chunk) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.position_ms = Some(chunk.span.end);
        }
    }

    fn count_skip(&self, skipped: bool) {
        if skipped {
            self.metrics().skips.inc();
        }
    }

    /// Notes that the viewer has been waiting for its ring until now, unless bytes are pending.
    pub(super) fn note_caught_up(&mut self, now: Instant) {
        if let Some(adaptive) = self.adaptive.as_mut().filter(|_| self.pending.is_empty()) {
            adaptive.link.caught_up = now;
        }
    }

    pub(super) fn session(&self) -> &ViewerSession {
        &self.session
    }

    /// The reason to close, if the viewer's token was revoked.
    pub(super) fn revoked(&self) -> Option<Close> {
        self.session.is_revoked().then_some(Close::Revoked)
    }

    pub(super) fn framing(&self) -> Framing {
        self.framing
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// See [`Cursor::awaits`]; none if the viewer is to be sent anything else.
    pub(super) fn awaits(&self, now: Instant) -> Option<u64> {
        let is_paused = self.player.as_ref().is_some_and(|player| player.is_paused());
        let is_apart = self.framing.is_websocket()
            || is_paused
            || !self.pending.is_empty()
            || self.is_busy(now)
            || self.adaptive.as_ref().is_some_and(|it| it.link.filled_bps.is_some());
        self.cursor.awaits().filter(|_| !is_apart)
    }

    /// The viewer awaits this now. Of the chunk before, `rest` is still to be sent.
    pub(super) fn resume(&mut self, awaited: u64, rest: Option<Bytes>, now: Instant) {
        self.cursor.resume(awaited);
        self.note_caught_up(now);
        self.pending.extend(rest);
        self.taken = now;
    }

    /// The buffer to send next.
    pub(crate) fn front(&self) -> Option<&Bytes> {
        self.pending.front()
    }

    /// Puts the pending buffers into `out`; returns how many.
    pub(super) fn slices<'a>(&'a self, out: &mut [IoSlice<'a>]) -> usize {
        let mut count = 0;
        for (slot, bytes) in out.iter_mut().zip(&self.pending) {
            *slot = IoSlice::new(bytes);
            count += 1;
        }
        count
    }

    /// Notes that this many bytes were taken.
    pub(crate) fn advance(&mut self, mut n: usize, now: Instant) {
        self.taken = now;
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.link.sent_bytes += n as u64;
            adaptive.link.sent = now;
        }
        while let Some(front) = self.pending.front_mut() {
            if n < front.len() {
                front.advance(n);
                return;
            }
            n -= front.len();
            self.pending.pop_front();
        }
    }

    /// Time for which pending bytes have waited to be taken.
    pub(super) fn untaken_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.taken)
    }

    /// Takes what the viewer sent. Returns why the response must end, if it must.
    pub(crate) fn received(&mut self, mut bytes: &[u8], now: Instant) -> Option<Close> {
        if let Some(player) = &mut self.player {
            let answers = player.received(bytes, now);
            return match answers {
                Ok(answers) => {
                    self.pending.extend(Some(answers).filter(|answers| !answers.is_empty()));
                    None
                }
                Err(why) => Some(why),
            };
        }
        self.ignored_bytes = self.ignored_bytes.saturating_add(bytes.len());
        if matches!(self.framing, Framing::Plain | Framing::Ts) {
            return (self.ignored_bytes > MAX_IGNORED_BYTES).then_some(Close::Protocol);
        }
        loop {
            match self.incoming.next(&mut bytes, MAX_CLIENT_FRAME) {
                Ok(None) => break,
                Ok(Some(frame)) => match frame.opcode {
                    Opcode::Close => {
                        self.violation = Some(Status::Normal);
                        return Some(Close::Left);
                    }
                    // One answer may wait; pings that come meanwhile need none (RFC 6455, 5.5.3).
                    Opcode::Ping if !self.pong_waits => {
                        self.pong_waits = true;
                        let pong = frame::control(Opcode::Pong, &frame.payload);
                        self.pending.push_back(pong.into());
                        self.ignored_bytes = 0;
                    }
                    Opcode::Ping | Opcode::Pong => {}
                    Opcode::Text | Opcode::Binary | Opcode::Continuation => {
                        if self.with_controls(|pilot, viewer| pilot.receive(&frame, viewer, now))
                            == Some(false)
                        {
                            return Some(Close::Protocol);
                        }
                        // The pilot of the pushed stream limits its messages itself.
                        if self.framing == Framing::Messages {
                            self.ignored_bytes = 0;
                        }
                    }
                },
                Err(violation) => {
                    self.violation = Some(violation.status());
                    return Some(Close::Protocol);
                }
            }
        }
        if self.ignored_bytes > MAX_IGNORED_BYTES {
            self.violation = Some(Status::TooBig);
            return Some(Close::Protocol);
        }
        None
    }

    /// The last words to a WebSocket or an RTMP player that is closed between two frames or messages.
    pub(crate) fn farewell(&mut self, why: Option<Close>) -> Option<Vec<u8>> {
        if let Some(player) = self.player.as_mut().filter(|_| self.pending.is_empty()) {
            return Some(player.farewell(why?));
        }
        if !self.framing.is_websocket() || !self.pending.is_empty() {
            return None;
        }
        if let Some(adaptive) = self.adaptive.as_ref().filter(|_| self.violation.is_none())
            && let Some(own) = adaptive.pilot.farewell(why?, &self.session)
        {
            return Some(own);
        }
        let status = self.violation.unwrap_or(match why? {
            Close::Shutdown => Status::GoingAway,
            Close::Changed | Close::Lagging | Close::Stuck | Close::Failed | Close::Overloaded => {
                Status::TryAgainLater
            }
            Close::Ended | Close::Left | Close::Protocol => Status::Normal,
            Close::Revoked => Status::PolicyViolation,
        });
        Some(frame::close(status))
    }
}
