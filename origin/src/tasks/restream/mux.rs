//! Frames of a room's feed to the messages of an RTMP push. Pure.
//!
//! In: frames in the order of the feed. Out: tags in a [`ClientSession`]. Timestamps are those of the room's timeline,
//! which goes on through every pause of the publisher, from home to home and from connection to connection.

use std::sync::Arc;

use bytes::BytesMut;
use media::codec::Codec;
use media::feed::Timed;
use media::flv::TagKind;
use media::flv::reader::Reader;
use media::flv::writer::{self, TagForm};
use media::manifest::{Config, TrackTimes};
use rtmp::client_session::ClientSession;

/// Bytes of a tag before and behind its body (FLV, E.4.1).
const TAG_HEADER_BYTES: usize = 11;
const TAG_END_BYTES: usize = 4;

/// Reasons why the push cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Broken {
    /// Time went back: the room began anew without its past.
    #[error("the room's timeline restarted")]
    Timeline,
    /// The stream has no form that this server can be sent.
    #[error("the stream cannot be sent over RTMP: {0}")]
    Unwritable(#[from] media::Error),
}

/// What the server knows of the stream.
#[derive(Debug)]
pub(super) struct Mux {
    form: TagForm,
    config: Option<Arc<Config>>,
    last: TrackTimes,
}

impl Mux {
    pub(super) fn new(form: TagForm) -> Self {
        Self { form, config: None, last: TrackTimes::default() }
    }

    /// The first codec of what was sent last that needs more than the original RTMP.
    pub(super) fn newer_codec(&self) -> Option<Codec> {
        let mut codecs = self.config.as_ref()?.tracks.iter().map(|track| track.codec);
        codecs.find(|codec| !matches!(codec, Codec::Avc | Codec::Aac))
    }

    /// Adds a frame to the session's output, its configuration before it where that is new.
    ///
    /// # Errors
    /// [`Broken`]: connect again.
    pub(super) fn push(
        &mut self,
        timed: &Timed,
        frame_rate_milli: Option<u32>,
        session: &mut ClientSession,
    ) -> Result<(), Broken> {
        let Timed { frame, config, .. } = timed;
        if self.last.get(frame.track).is_some_and(|last| frame.dts < last) {
            return Err(Broken::Timeline);
        }
        self.last.set(frame.track, frame.dts);
        let Some(track) = config.track(frame.track) else { return Ok(()) };
        let timestamp_ms = writer::timestamp_ms(track, frame.dts);
        let is_known =
            |known: &Arc<Config>| Arc::ptr_eq(known, config) || known.tracks == config.tracks;
        if !self.config.as_ref().is_some_and(is_known) {
            begin(self.form, config, frame_rate_milli, timestamp_ms, session)?;
            self.config = Some(Arc::clone(config));
        }
        let mut tags = BytesMut::with_capacity(self.form.tag_len(track, frame));
        self.form.write_frame(&mut tags, track, frame)?;
        let mut rest = &tags[..];
        while let [kind, a, b, c, ..] = *rest {
            let end = TAG_HEADER_BYTES + u32::from_be_bytes([0, a, b, c]) as usize;
            let kind = TagKind::from_byte(kind).expect("the writer's own tag");
            session.send(kind, timestamp_ms, &rest[TAG_HEADER_BYTES..end]);
            rest = &rest[end + TAG_END_BYTES..];
        }
        Ok(())
    }
}

/// Sends metadata and sequence headers.
fn begin(
    form: TagForm,
    config: &Config,
    frame_rate_milli: Option<u32>,
    timestamp_ms: u32,
    session: &mut ClientSession,
) -> Result<(), media::Error> {
    let mut preamble = BytesMut::with_capacity(form.preamble_len(config, frame_rate_milli));
    form.write_preamble(&mut preamble, config, frame_rate_milli, timestamp_ms)?;
    let mut reader = Reader::new();
    reader.push(&preamble);
    while let Some(tag) = reader.next_tag()? {
        session.send(tag.kind, tag.timestamp_ms, &tag.body);
    }
    Ok(())
}
