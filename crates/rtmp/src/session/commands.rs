//! The commands of a peer; those of players are in [`super::play`].

use std::time::Instant;

use base::{ClientRequest, stream_name};
use media::amf0::{self, Amf0};

use super::{Event, Phase, Session};
use crate::Error;
use crate::address::{Address, literal_path, stream_query};

/// Most message streams that a connection may have at once; encoders and players need one.
const MAX_STREAMS: u32 = u16::BITS;
/// The end of an object: an empty name and the marker.
const OBJECT_END: &[u8] = &[0, 0, 9];
/// Most characters of an encoder's name that are kept.
const MAX_ENCODER_CHARS: usize = 64;

/// The peer's description of itself in `connect`.
#[derive(Clone, PartialEq, Eq)]
pub struct Connect {
    /// The application as sent; may hold a query with a token.
    pub(super) app: String,
    /// The URL as sent; may hold a query with a token.
    pub(super) tc_url: String,
    page_url: String,
    swf_url: String,
    /// The encoder's name for itself (`flashVer`), printable and short; empty if it gave none.
    pub encoder: String,
    /// The codecs it may send as enhanced RTMP, by FourCC; `*` is any. Empty for legacy encoders.
    pub four_ccs: Vec<String>,
    /// Its enhanced RTMP abilities: 1 reconnect, 2 multitrack, 4 ModEx, 8 nanosecond offsets.
    pub caps_ex: u32,
}

impl std::fmt::Debug for Connect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // App and URL may hold a token.
        f.debug_struct("Connect")
            .field("encoder", &self.encoder)
            .field("four_ccs", &self.four_ccs)
            .field("caps_ex", &self.caps_ex)
            .finish_non_exhaustive()
    }
}

impl Connect {
    fn from_object(object: &Amf0) -> Self {
        let text = |name| object.get(name).and_then(Amf0::as_str).unwrap_or_default();
        let mut four_ccs: Vec<String> = Vec::new();
        let mut add = |four_cc: &str| {
            // `*` or four characters; anything else is noise.
            let plausible = four_cc == "*" || four_cc.len() == 4;
            if plausible && !four_ccs.iter().any(|known| known == four_cc) {
                four_ccs.push(printable(four_cc));
            }
        };
        let list = object.get("fourCcList").into_iter().flat_map(Amf0::items);
        list.filter_map(Amf0::as_str).for_each(&mut add);
        for map in ["videoFourCcInfoMap", "audioFourCcInfoMap"] {
            let members = object.get(map).and_then(Amf0::members).unwrap_or_default();
            members.iter().for_each(|(four_cc, _)| add(four_cc));
        }
        let caps_ex = object.get("capsEx").and_then(Amf0::as_f64).unwrap_or_default();
        Self {
            app: text("app").to_owned(),
            tc_url: text("tcUrl").to_owned(),
            page_url: text("pageUrl").to_owned(),
            swf_url: text("swfUrl").to_owned(),
            encoder: printable(text("flashVer")),
            four_ccs,
            // A cast from a double saturates; what is out of range is noise.
            caps_ex: caps_ex as u32,
        }
    }

    /// Its request for the stream `name`, which is taken literally if `is_any_name`.
    pub(super) fn request(&self, name: &str, is_any_name: bool) -> ClientRequest {
        ClientRequest {
            path: is_any_name.then(|| literal_path(&self.app, name)),
            stream_query: Some(stream_query(name).to_owned()),
            app_url: self.tc_url.clone(),
            page_url: self.page_url.clone(),
            swf_url: self.swf_url.clone(),
            agent: self.encoder.clone(),
        }
    }

    fn is_enhanced(&self) -> bool {
        !self.four_ccs.is_empty() || self.caps_ex != 0
    }

    /// Whether it has listed this FourCC, or all of them.
    #[must_use]
    pub fn knows(&self, four_cc: &str) -> bool {
        self.four_ccs.iter().any(|known| known == four_cc || known == "*")
    }
}

/// A command message: name, transaction, then the command object and what follows it.
pub(super) struct Command {
    name: String,
    pub(super) transaction: f64,
    values: Vec<Amf0>,
}

impl Command {
    fn read(payload: &[u8]) -> Result<Self, Error> {
        let mut values = match amf0::read_all(payload) {
            // Some encoders leave out the end marker of the last object (AMF 0 section 2.5).
            Err(media::Error::Truncated { .. }) => amf0::read_all(&[payload, OBJECT_END].concat()),
            read => read,
        }?
        .into_iter();
        let Some(Amf0::String(name)) = values.next() else {
            return Err(Error::protocol("command message", "does not start with a name"));
        };
        // Some encoders send null where they expect no answer.
        let transaction = values.next().and_then(|value| value.as_f64()).unwrap_or_default();
        Ok(Self { name, transaction, values: values.collect() })
    }

    /// The n-th value after the command object.
    pub(super) fn argument(&self, index: usize) -> Option<&Amf0> {
        self.values.get(index + 1)
    }
}

impl Session {
    pub(super) fn command(
        &mut self,
        now: Instant,
        stream_id: u32,
        payload: &[u8],
    ) -> Result<Option<Event>, Error> {
        let command = Command::read(payload)?;
        if self.connect.is_none() && command.name != "connect" {
            let why = format!("{:?} before connect", printable(&command.name));
            return Err(Error::protocol("command message", why));
        }
        let transaction = command.transaction;
        match command.name.as_str() {
            "connect" => self.on_connect(&command)?,
            "createStream" => self.on_create_stream(transaction)?,
            "publish" => return Ok(self.on_publish(now, stream_id, &command)),
            "deleteStream" => {
                let named = command.argument(0).and_then(Amf0::as_f64);
                self.delete_stream(named);
                return Ok(self.end_play(named).or_else(|| self.end_publish(now, named)));
            }
            "closeStream" => return Ok(self.end_play(None).or_else(|| self.on_unpublish(now))),
            "FCUnpublish" => {
                self.answer_result(transaction, Amf0::Undefined);
                self.answer_fc("onFCUnpublish", "NetStream.Unpublish.Success");
                return Ok(self.on_unpublish(now));
            }
            "FCPublish" => {
                self.answer_result(transaction, Amf0::Undefined);
                self.answer_fc("onFCPublish", "NetStream.Publish.Start");
            }
            "releaseStream" | "_checkbw" | "FCSubscribe" => {
                self.answer_result(transaction, Amf0::Undefined);
            }
            "getStreamLength" => self.answer_result(transaction, Amf0::from(0.0)),
            "play" | "play2" => return Ok(self.on_play(stream_id, &command)),
            "pause" => return Ok(self.on_pause(stream_id, &command)),
            "seek" => self.on_seek(stream_id),
            "_result" | "_error" | "onStatus" => self.skipped += 1,
            _ => {
                self.skipped += 1;
                // Transaction 0 expects no answer (section 7.2.1.2).
                if transaction != 0.0 {
                    let text = "Unknown command.";
                    self.answer_error(transaction, "NetConnection.Call.Failed", text);
                }
            }
        }
        Ok(None)
    }

    fn on_connect(&mut self, command: &Command) -> Result<(), Error> {
        if self.connect.is_some() {
            return Err(Error::protocol("command message", "connect for the second time"));
        }
        let Some(object) = command.values.first().filter(|object| object.members().is_some())
        else {
            return Err(Error::protocol("command message", "connect without its object"));
        };
        let connect = Connect::from_object(object);
        self.answer_connect(command.transaction, connect.is_enhanced());
        self.connect = Some(connect);
        Ok(())
    }

    fn on_create_stream(&mut self, transaction: f64) -> Result<(), Error> {
        let free = self.streams.trailing_ones();
        if free >= MAX_STREAMS {
            return Err(Error::TooLarge {
                what: "message streams",
                found: u64::from(free) + 1,
                limit: MAX_STREAMS.into(),
            });
        }
        self.streams |= 1 << free;
        self.answer_result(transaction, Amf0::from(f64::from(free + 1)));
        Ok(())
    }

    /// Frees the number of a message stream, so that the next one may have it.
    fn delete_stream(&mut self, named: Option<f64>) {
        let bit = (0..MAX_STREAMS).find(|bit| named == Some(f64::from(bit + 1)));
        self.streams &= !bit.map_or(0, |bit| 1 << bit);
    }

    fn on_publish(&mut self, now: Instant, stream_id: u32, command: &Command) -> Option<Event> {
        // `publish(false)` ends it (ActionScript 3, NetStream.publish).
        if command.argument(0).and_then(Amf0::as_bool) == Some(false) {
            return self.on_unpublish(now);
        }
        if self.is_publishing() || self.is_playing() {
            let text = "This connection is already publishing or playing.";
            self.answer_status(stream_id, "error", "NetStream.Publish.BadName", text);
            return None;
        }
        let name = command.argument(0).and_then(Amf0::as_str).unwrap_or_default();
        let connect = self.connect.as_ref()?;
        let (app, tc_url, is_any_name) =
            (&connect.app, &connect.tc_url, self.naming.any_for_publishers);
        let address = match is_any_name {
            true => Address::of_any_name((app, tc_url, name), stream_name::publisher_room),
            false => Address::parse(app, tc_url, name),
        };
        self.request = Some(Box::new(connect.request(name, is_any_name)));
        self.phase = Phase::Deciding { stream_id };
        Some(Event::PublishRequested { address })
    }

    /// Ends the publish under way and says so.
    fn on_unpublish(&mut self, now: Instant) -> Option<Event> {
        if let Phase::Publishing { stream_id, .. } = self.phase {
            let text = "Publishing has ended.";
            self.answer_status(stream_id, "status", "NetStream.Unpublish.Success", text);
        }
        self.end_publish(now, None)
    }

    /// Ends the publish under way, unless `named` is another stream.
    fn end_publish(&mut self, now: Instant, named: Option<f64>) -> Option<Event> {
        match self.phase {
            Phase::Publishing { stream_id, .. }
                if named.is_none_or(|named| named == f64::from(stream_id)) =>
            {
                self.phase = Phase::Idle { since: now };
                Some(Event::Unpublished)
            }
            _ => None,
        }
    }
}

/// Text of a peer for logs: short and without control characters.
fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_ENCODER_CHARS).collect()
}
