//! The edge's messages of the pushed stream, in WebSocket frames. Pure.

use std::ops::Range;
use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use media::codec::{self, nal::NalCodec};
use media::feed::Part;
use media::fmp4;
use media::manifest::Config;
use media::track::{Params, Track, TrackId, Tracks};
use serde_json::{Value, json};
use transport::websocket::frame::{self, Opcode};

use crate::protocols::push::chunk::{Framed, Headers};
use crate::protocols::push::switch::Rung;

/// Longest binary message. Browsers show nothing of a message until it is whole, so larger ones would look like silence
/// on a slow link.
const PIECE_BYTES: usize = 16 * 1024;
/// Length of one message of padding.
pub(super) const PAD_BYTES: usize = 4096;
/// Messages of padding in one buffer.
const PADS: usize = 64;

/// The init segment of a configuration, with the message that announces it.
#[derive(Debug)]
pub(super) struct Init(Bytes);

impl Init {
    pub(super) fn new(rendition: &str, config: &Config) -> Result<Self, media::Error> {
        let (init, kind) = (fmp4::init(config)?, fmp4::content_type(config));
        let kind = format!("{kind}; codecs=\"{}\"", codecs(&config.tracks)?);
        Ok(Self(announced(
            &json!({"t": "init", "q": rendition, "type": kind, "bytes": init.len()}),
            &init,
        )))
    }
}

impl Headers for Init {
    fn head(&self, _: u64) -> Framed {
        Framed::messages(self.0.clone())
    }

    fn change(&self, time_ms: u64) -> Framed {
        self.head(time_ms)
    }
}

pub(super) fn hello(edges: &[String]) -> Bytes {
    text(&json!({"t": "hello", "v": 1, "edges": edges}))
}

pub(super) fn renditions(rungs: &[Rung]) -> Bytes {
    let describe = |rung: &Rung| {
        let codecs = codecs(&rung.tracks).ok()?;
        let mut it = json!({"q": rung.name, "bps": rung.rate.average_bps, "peak_bps": rung.rate.peak_bps, "codecs": codecs});
        if let Some(Params::Video { width, height }) = rung.video().map(|video| video.params) {
            (it["width"], it["height"]) = (width.into(), height.into());
        }
        Some(it)
    };
    text(&json!({"t": "renditions", "all": Vec::from_iter(rungs.iter().filter_map(describe))}))
}

pub(super) fn part(
    part: &Part,
    tracks: Tracks,
    span: &Range<u64>,
    is_key: bool,
    date_ms: u64,
    sent_ms: u64,
) -> Result<Framed, media::Error> {
    let media = part.rendition(tracks)?;
    let mut head = json!({
        "t": "part", "start": span.start, "end": span.end, "key": is_key, "date": date_ms, "sent": sent_ms,
        "bytes": media.len(),
    });
    if let Some(captions) = captions(part).filter(|all| tracks == Tracks::All && !all.is_empty()) {
        head["cc"] = captions.into();
    }
    Ok(Framed::messages(announced(&head, &media)))
}

pub(super) fn beat() -> Bytes {
    text(&json!({"t": "beat"}))
}

pub(super) fn token(is_accepted: bool) -> Bytes {
    text(&json!({"t": "token", "ok": is_accepted}))
}

/// At least `bytes` of padding, and at most [`PADS`] messages.
pub(super) fn padding(bytes: usize) -> Bytes {
    static ALL: LazyLock<Bytes> = LazyLock::new(|| {
        let empty = json!({"t": "pad", "x": ""}).to_string().len();
        text(&json!({"t": "pad", "x": "0".repeat(PAD_BYTES - empty)})).repeat(PADS).into()
    });
    ALL.slice(..bytes.div_ceil(PAD_BYTES).min(PADS) * (ALL.len() / PADS))
}

/// For each picture with CEA-608 data, its presentation time in milliseconds and its byte pairs.
fn captions(part: &Part) -> Option<Vec<Value>> {
    let track = part.config.track(TrackId::Video)?;
    let (codec, timescale) = (NalCodec::of(track.codec)?, u64::from(track.timescale).max(1));
    let pictures = part.frames.iter().filter(|frame| frame.track == TrackId::Video);
    let of_picture = |frame: &media::frame::Frame| {
        let pairs = Vec::from_iter(codec.caption_pairs(&frame.payload));
        let time_ms =
            frame.dts.saturating_add_signed(frame.cts.into()).saturating_mul(1000) / timescale;
        (!pairs.is_empty()).then(|| json!([time_ms, pairs]))
    };
    Some(pictures.filter_map(of_picture).collect())
}

fn codecs(tracks: &[Track]) -> Result<String, media::Error> {
    Ok(tracks.iter().map(codec::rfc6381).collect::<Result<Vec<_>, _>>()?.join(","))
}

fn text(message: &Value) -> Bytes {
    frame::whole(Opcode::Text, message.to_string().as_bytes()).into()
}

/// A text message, and the binary messages with the bytes that it announces.
fn announced(head: &Value, bytes: &[u8]) -> Bytes {
    let (head, pieces) = (text(head), bytes.chunks(PIECE_BYTES));
    let mut out =
        BytesMut::with_capacity(head.len() + bytes.len() + pieces.len() * frame::MAX_HEADER_BYTES);
    out.extend_from_slice(&head);
    for piece in pieces {
        let (header, len) = frame::header(Opcode::Binary, piece.len());
        out.extend_from_slice(&header[..len]);
        out.extend_from_slice(piece);
    }
    out.freeze()
}
