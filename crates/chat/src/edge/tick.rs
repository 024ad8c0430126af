//! One tick of a room as its members are sent it, rendered once for all of them.
//!
//! In: a batch. Out: whole WebSocket frames, each made when the first member needs it: JSON or Protobuf,
//! full or lean (without chat and arrivals, which `d` counts), plain or deflated. [`Window`] keeps the
//! last ticks, into which members have cursors.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::time::Instant;
use wire::room::model::{Batch, Form};
use wire::room::{Item, Lane, Role, Server, User};

use super::core::TickContent;
use super::host_gifts::HostTick;
use super::removals::Removal;
use transport::websocket::deflate::deflated;
use transport::websocket::frame::{self, Opcode};

/// Ticks kept for members that are behind.
pub(crate) const MAX_TICKS: usize = 64;
/// Bytes of items in them, by the Protobuf form.
pub(crate) const MAX_BYTES: usize = 256 << 10;
/// Payloads shorter than this are not worth deflating.
const MIN_DEFLATED: usize = 256;

/// Encoding of frames for a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Encoding {
    pub(crate) form: Form,
    pub(crate) deflate: bool,
}

/// One tick.
#[derive(Debug)]
pub(crate) struct Tick {
    pub(crate) at: Instant,
    batch: Batch,
    bytes: usize,
    /// Members whose connections end now.
    pub(crate) remove: Vec<Removal>,
    /// By form, leanness, deflation.
    frames: [OnceLock<Bytes>; 8],
    /// Items for moderators alone, by form, deflation.
    for_moderators: Option<Box<(Batch, [OnceLock<Bytes>; 4])>>,
    /// Items for single users.
    direct: HashMap<String, Vec<Item>>,
    for_hosts: HostTick,
}

impl Tick {
    pub(crate) fn new(at: Instant, made: TickContent) -> Self {
        let TickContent { batch, remove, for_moderators, direct, for_hosts, merged: _ } = made;
        let bytes = prost::Message::encoded_len(&batch);
        let for_moderators = (!for_moderators.is_empty()).then(|| {
            let batch = Batch { o: batch.o, m: for_moderators, ..Batch::default() };
            Box::new((batch, Default::default()))
        });
        Self {
            at,
            batch,
            bytes,
            remove,
            frames: Default::default(),
            for_moderators,
            direct,
            for_hosts,
        }
    }

    /// Whether all its items are for moderators or single users.
    pub(crate) fn is_private(&self) -> bool {
        let Batch { m, s, d, e, n, o: _, gifts: _ } = &self.batch;
        (self.for_moderators.is_some() || self.has_direct())
            && m.is_empty()
            && s.is_none()
            && d.is_empty()
            && e.is_none()
            && n.is_none()
    }

    /// Whether it has items for single users.
    pub(crate) fn has_direct(&self) -> bool {
        !self.direct.is_empty()
    }

    /// The batch of a user for whom it differs from that of all members.
    pub(crate) fn batch_of(&self, user: &User, lean: bool) -> Option<Batch> {
        let own = self.direct.get(&user.id);
        let has_gifts = user.r() == Role::Host && self.for_hosts.changes(&self.batch);
        if own.is_none() && !has_gifts {
            return None;
        }
        let mut batch = if lean { self.lean() } else { self.batch.clone() };
        if has_gifts {
            self.for_hosts.apply(&mut batch);
        }
        batch.m.extend(own.into_iter().flatten().cloned());
        batch.m.sort_by_key(|item| item.o.unwrap_or(u64::MAX));
        Some(batch)
    }

    /// Additional items for moderators, as a frame.
    pub(crate) fn for_moderators(&self, encoding: Encoding) -> Option<&Bytes> {
        let (batch, frames) = &**self.for_moderators.as_ref()?;
        let index =
            usize::from(encoding.form == Form::Protobuf) * 2 + usize::from(encoding.deflate);
        Some(frames[index].get_or_init(|| framed(&Server::B(batch.clone()), encoding)))
    }

    /// The tick as a frame.
    pub(crate) fn frame(&self, encoding: Encoding, lean: bool) -> &Bytes {
        let index = usize::from(encoding.form == Form::Protobuf) * 4
            + usize::from(lean) * 2
            + usize::from(encoding.deflate);
        self.frames[index].get_or_init(|| {
            let batch = if lean { self.lean() } else { self.batch.clone() };
            framed(&Server::B(batch), encoding)
        })
    }

    /// The tick as a JSON payload, for an event stream; with what only moderators are sent, for one.
    pub(crate) fn json(&self, user: &User, moderates: bool) -> Vec<u8> {
        let mut batch = self.batch_of(user, false).unwrap_or_else(|| self.batch.clone());
        if let Some(for_moderators) = self.for_moderators.as_ref().filter(|_| moderates) {
            batch.m.extend(for_moderators.0.m.iter().cloned());
        }
        Server::B(batch).write(Form::Json)
    }

    /// The highest offset covered.
    pub(crate) fn offset(&self) -> u64 {
        self.batch.o
    }

    /// The epoch of positions from here on, if it is a new one.
    pub(crate) fn epoch(&self) -> Option<&str> {
        self.batch.e.as_deref()
    }

    fn lean(&self) -> Batch {
        let mut lean = self.batch.clone();
        let counts = &mut lean.d;
        lean.m.retain(|item| {
            let lane = item.lane();
            let stays = lane < Lane::Chat;
            if !stays {
                *counts.entry(lane.number()).or_default() += 1;
            }
            stays
        });
        lean
    }
}

/// A frame of the server's as a whole WebSocket frame.
pub(crate) fn framed(said: &Server, encoding: Encoding) -> Bytes {
    let payload = said.write(encoding.form);
    let opcode = match encoding.form {
        Form::Json => Opcode::Text,
        Form::Protobuf => Opcode::Binary,
    };
    if encoding.deflate && payload.len() >= MIN_DEFLATED {
        return frame::compressed(opcode, &deflated(&payload)).into();
    }
    frame::whole(opcode, &payload).into()
}

/// The last ticks of a room.
#[derive(Debug, Default)]
pub(crate) struct Window {
    ticks: VecDeque<Arc<Tick>>,
    /// Number of the first of them.
    first: u64,
    bytes: usize,
}

impl Window {
    pub(crate) fn push(&mut self, tick: Arc<Tick>) {
        self.bytes += tick.bytes;
        self.ticks.push_back(tick);
        while self.ticks.len() > MAX_TICKS || (self.bytes > MAX_BYTES && self.ticks.len() > 1) {
            if let Some(old) = self.ticks.pop_front() {
                self.bytes -= old.bytes;
                self.first += 1;
            }
        }
    }

    /// The number of the tick after the newest.
    pub(crate) fn next(&self) -> u64 {
        self.first + self.ticks.len() as u64
    }

    /// The newest tick and its number.
    pub(crate) fn newest(&self) -> Option<(u64, &Arc<Tick>)> {
        self.ticks.back().map(|tick| (self.next() - 1, tick))
    }

    /// Time at which an offset was first covered, as far as that is still known.
    pub(crate) fn covered_at(&self, offset: u64) -> Option<Instant> {
        let covers = self.ticks.iter().rev().take_while(|tick| tick.batch.o >= offset);
        covers.last().map(|tick| tick.at)
    }

    /// A tick; `Err` if it has left the window, `Ok(None)` if it is yet to come.
    pub(crate) fn get(&self, number: u64) -> Result<Option<&Arc<Tick>>, LeftWindow> {
        let index = number.checked_sub(self.first).ok_or(LeftWindow)?;
        Ok(usize::try_from(index).ok().and_then(|index| self.ticks.get(index)))
    }
}

/// The reader is behind all that is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeftWindow;

#[cfg(test)]
mod tests {
    use wire::room::model::{Chat, Gift};
    use wire::room::{Body, Item};

    use super::*;

    fn item(body: Body) -> Item {
        Item { body: Some(body), id: "i".into(), o: Some(1), ts: 0 }
    }

    fn tick(text: &str) -> Tick {
        let chat = item(Body::Chat(Chat { x: text.into(), ..Chat::default() }));
        let gift = item(Body::Gift(Gift { g: "rose".into(), ..Gift::default() }));
        let batch = Batch { o: 1, m: vec![chat, gift], ..Batch::default() };
        Tick::new(Instant::now(), TickContent { batch, ..TickContent::default() })
    }

    #[test]
    fn tick_frames_are_rendered_once() {
        let tick = tick("hi");
        let encoding = Encoding { form: Form::Json, deflate: false };
        let (one, two) =
            (tick.frame(encoding, false).as_ptr(), tick.frame(encoding, false).as_ptr());
        assert_eq!(one, two);
        let lean = tick.frame(encoding, true);
        let read = Server::read(&lean[2..], Form::Json).unwrap().unwrap();
        let Server::B(batch) = read else { panic!() };
        assert_eq!((batch.m.len(), batch.d.get(&3)), (1, Some(&1)));
    }

    #[test]
    fn tick_window_is_bounded() {
        let mut window = Window::default();
        (0..100).for_each(|_| window.push(Arc::new(tick("x"))));
        assert_eq!((window.next(), window.get(35).err()), (100, Some(LeftWindow)));
        assert!(window.get(36).unwrap().is_some() && window.get(100).unwrap().is_none());
        let mut window = Window::default();
        (0..20).for_each(|_| window.push(Arc::new(tick(&"x".repeat(MAX_BYTES / 4)))));
        assert!(window.bytes <= MAX_BYTES && window.ticks.len() == 3);
    }
}
