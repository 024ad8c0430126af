//! The commands of a player (Adobe "RTMP 1.0" (2012) section 7.2.2).
//!
//! A stream is live: it has no length, and neither a start nor a place to seek to. What a player names of these is
//! answered as it expects, and playback goes on with what is sent now.

use base::stream_name;
use media::amf0::Amf0;

use super::{Event, Phase, Session, commands::Command};
use crate::{address::Address, playback::STREAM_ID};

/// The code of a playback that is refused or fails.
const FAILED: &str = "NetStream.Play.Failed";

impl Session {
    /// Tells the player that media follows. Does nothing unless a playback is undecided.
    pub fn accept_play(&mut self) {
        if let Phase::Deciding { stream_id } = self.phase {
            self.known = true;
            self.answer_stream_begin(stream_id);
            let text = "Playing.";
            self.answer_status(stream_id, "status", "NetStream.Play.Reset", text);
            self.answer_status(stream_id, "status", "NetStream.Play.Start", text);
            self.phase = Phase::Playing { stream_id };
        }
    }

    /// Tells the player that the stream is over. All further input is thrown away; send the output, then close the
    /// connection.
    pub fn finish_play(&mut self, description: &str) {
        if let Phase::Playing { stream_id } = self.phase {
            for code in ["NetStream.Play.UnpublishNotify", "NetStream.Play.Stop"] {
                self.answer_status(stream_id, "status", code, description);
            }
            self.answer_stream_end(stream_id);
            self.phase = Phase::Closed;
        }
    }

    /// Whether the peer is sent media.
    #[must_use]
    pub fn is_playing(&self) -> bool {
        matches!(self.phase, Phase::Playing { .. })
    }

    pub(super) fn on_play(&mut self, stream_id: u32, command: &Command) -> Option<Event> {
        let target = command.argument(0);
        // `play(false)` ends it (ActionScript 3, NetStream.play).
        if target.and_then(Amf0::as_bool) == Some(false) {
            return self.end_play(None);
        }
        let text = if self.is_publishing() || self.is_playing() {
            "This connection is already publishing or playing; open another one."
        } else if stream_id > STREAM_ID {
            // All players are sent the same bytes, and these name the stream.
            "Only the first message stream of a connection can play; delete it and create another \
             one."
        } else {
            // `play2` has it in an object.
            let named = target.and_then(|target| target.get("streamName")).or(target);
            let name = named.and_then(Amf0::as_str).unwrap_or_default();
            let connect = self.connect.as_ref()?;
            let (app, tc_url, is_any_name) =
                (&connect.app, &connect.tc_url, self.naming.any_for_players);
            let address = match is_any_name {
                true => Address::of_any_name((app, tc_url, name), stream_name::viewer_room),
                false => Address::of_play(app, tc_url, name),
            };
            self.request = Some(Box::new(connect.request(name, is_any_name)));
            self.phase = Phase::Deciding { stream_id: STREAM_ID };
            return Some(Event::PlayRequested { address });
        };
        self.answer_status(stream_id, "error", FAILED, text);
        None
    }

    pub(super) fn on_pause(&mut self, stream_id: u32, command: &Command) -> Option<Event> {
        if !self.is_playing() {
            self.skipped += 1;
            return None;
        }
        let pauses = command.argument(0).and_then(Amf0::as_bool).unwrap_or(true);
        let (code, text) = match pauses {
            true => ("NetStream.Pause.Notify", "Paused."),
            false => ("NetStream.Unpause.Notify", "Resuming the live stream."),
        };
        self.answer_status(stream_id, "status", code, text);
        Some(Event::Paused(pauses))
    }

    /// FFmpeg throws all media away from its request until this answer.
    pub(super) fn on_seek(&mut self, stream_id: u32) {
        let text = "The stream is live; continuing playback.";
        self.answer_status(stream_id, "status", "NetStream.Seek.Notify", text);
    }

    /// Ends the playback under way, unless `named` is another stream.
    pub(super) fn end_play(&mut self, named: Option<f64>) -> Option<Event> {
        let Phase::Playing { stream_id } = self.phase else { return None };
        let is_meant = named.is_none_or(|named| named == f64::from(stream_id));
        is_meant.then(|| {
            self.phase = Phase::Closed;
            Event::Unplayed
        })
    }
}
