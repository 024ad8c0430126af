//! The edge's side of one client's conversation: it follows the client's choice of rendition, and keeps it informed.
//!
//! In: the client's messages. Out: responses, the list of renditions when that changes, and signs of life. Every kind of
//! message has a limit, because each makes the edge work or send.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;
use transport::websocket::frame::{self, Frame};

use super::message;
use super::request::{Quota, Request};
use crate::metrics::Close;
use crate::protocols::push::switch::{Haste, Rung};
use crate::protocols::push::{Controls, Pilot};
use crate::session::ViewerSession;

/// Close codes are this plus the HTTP status with the same meaning.
pub(super) const CLOSE_BASE: u16 = 4000;
/// Silence after which a sign of life is sent. The check that finds it runs once a second.
const BEAT_AFTER: Duration = Duration::from_millis(800);
/// Interval at which the renditions are compared with those that the client knows.
const LIST_EVERY: Duration = Duration::from_secs(2);
/// Padding in a period of the [`Quota`], as seconds of the highest rendition; more is not sent.
const MAX_PADDING_S: u64 = 10;
/// The bit rate that this limit assumes at least: that of a young broadcast is not known yet.
const MIN_PADDING_BPS: u64 = 1_000_000;
/// Buffers that may wait for a client; beyond, it gets no padding. Other messages are few by the quota.
const MAX_BACKLOG: usize = 16;
/// Time after a request for padding in which the next one is read at once.
const PROBE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Conversation {
    address: IpAddr,
    /// The names and bit rates that the client was told, and when they were last compared.
    listed: Vec<(String, u64)>,
    compared: Instant,
    quota: Quota,
    padded: Option<Instant>,
    /// The reason why the client is closed.
    violation: Option<String>,
}

impl Conversation {
    /// With a client that has been told of `rungs`.
    pub(super) fn new(address: IpAddr, rungs: &[Rung], now: Instant) -> Self {
        Self {
            address,
            listed: summary(rungs),
            compared: now,
            quota: Quota::new(now.into_std()),
            padded: None,
            violation: None,
        }
    }

    fn pad(&mut self, bytes: u32, viewer: &mut Controls<'_>, now: Instant) {
        viewer.link.speeds_up |= !self.awaits_message(now);
        self.padded = Some(now);
        let highest_bps = self.listed.iter().map(|(_, bps)| *bps).fold(MIN_PADDING_BPS, u64::max);
        if self.quota.padding_bytes < highest_bps / 8 * MAX_PADDING_S
            && viewer.backlog() < MAX_BACKLOG
        {
            let padding = message::padding(bytes as usize);
            self.quota.padding_bytes += padding.len() as u64;
            viewer.send(padding);
        }
    }
}

impl Pilot for Conversation {
    fn tend(&mut self, viewer: &mut Controls<'_>, now: Instant) {
        if viewer.backlog() > 0 {
            return;
        }
        if now - self.compared >= LIST_EVERY {
            self.compared = now;
            let rungs = Rung::all(&viewer.switcher.manifest());
            let current = summary(&rungs);
            let is_same = |(old, new): (&(String, u64), &(String, u64))| {
                old.0 == new.0 && old.1.abs_diff(new.1) <= old.1 / 10
            };
            if current.len() != self.listed.len() || !self.listed.iter().zip(&current).all(is_same)
            {
                self.listed = current;
                viewer.send(message::renditions(&rungs));
            }
        }
        if now - viewer.link.sent >= BEAT_AFTER {
            viewer.send(message::beat());
        }
    }

    fn receive(&mut self, frame: &Frame, viewer: &mut Controls<'_>, now: Instant) -> bool {
        match self.quota.read(frame, now.into_std()) {
            Ok(Request::Switch { q, now: is_urgent }) => {
                viewer.switch(&q, if is_urgent { Haste::Now } else { Haste::Seamless }, now);
            }
            Ok(Request::Token { token }) => {
                let is_accepted = viewer.session.renew(&token, self.address);
                viewer.send(message::token(is_accepted));
            }
            Ok(Request::Pad { bytes }) => self.pad(bytes, viewer, now),
            Ok(Request::Unknown) => {}
            Err(why) => self.violation = Some(why),
        }
        self.violation.is_none()
    }

    fn awaits_message(&self, now: Instant) -> bool {
        self.padded.is_some_and(|at| now - at < PROBE)
    }

    fn farewell(&self, why: Close, session: &ViewerSession) -> Option<Vec<u8>> {
        let (status, reason) = match why {
            Close::Protocol => (400, self.violation.as_deref()?),
            Close::Revoked if session.is_replaced() => {
                (403, "this account is now watching elsewhere")
            }
            Close::Revoked => (401, "the right to watch has ended"),
            Close::Ended => (410, "stream ended"),
            _ => return None,
        };
        Some(frame::close_with(CLOSE_BASE + status, reason))
    }
}

fn summary(rungs: &[Rung]) -> Vec<(String, u64)> {
    rungs.iter().map(|rung| (rung.name.clone(), rung.needed_bps())).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use proptest::prelude::*;
    use transport::websocket::frame::Opcode;

    use super::super::request::{MAX_CHANGES, PERIOD};
    use super::*;

    fn text(payload: impl Into<Vec<u8>>) -> Frame {
        Frame { opcode: Opcode::Text, last: true, compressed: false, payload: payload.into() }
    }

    #[test]
    fn later_kinds_and_fields_are_ignored() {
        let now = Instant::now();
        let read = |json: &str| Quota::new(now).read(&text(json), now);
        assert_eq!(read(r#"{"t":"later","q":1}"#), Ok(Request::Unknown));
        assert_eq!(
            read(r#"{"t":"switch","q":"480p","later":[]}"#),
            Ok(Request::Switch { q: "480p".into(), now: false })
        );
        assert!(read(r#"{"t":"pad","bytes":-1}"#).unwrap_err().starts_with("invalid message"));
    }

    #[test]
    fn changes_are_limited_in_each_period() {
        let (start, token) = (Instant::now(), text(r#"{"t":"token","token":"a"}"#));
        let mut quota = Quota::new(start);
        for now in [start, start + PERIOD] {
            assert!((0..MAX_CHANGES).all(|_| quota.read(&token, now).is_ok()));
        }
        assert_eq!(quota.read(&token, start + PERIOD), Err("too many messages".to_owned()));
    }

    proptest! {
        #[test]
        fn any_message_is_a_request_or_has_a_reason_that_fits_a_close_frame(
            kind in "switch|token|pad|\\PC{0,200}",
            fields in prop::collection::vec(("q|now|token|bytes|t", "true|null|-?[0-9]{1,12}|\"\\PC{0,200}\"|\\[{0,200}"), 0..4),
        ) {
            let fields = String::from_iter(fields.iter().map(|(name, value)| format!(",\"{name}\":{value}")));
            let now = Instant::now();
            match Quota::new(now).read(&text(format!("{{\"t\":\"{kind}\"{fields}}}")), now) {
                Ok(Request::Pad { bytes }) => prop_assert!(message::padding(bytes as usize).len() < 300_000),
                Ok(_) => {}
                Err(why) => prop_assert!(str::from_utf8(&frame::close_with(4400, &why)[4..]).is_ok()),
            }
        }
    }
}
