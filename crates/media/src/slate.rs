//! The slate: a picture that is shown while a publisher is away.
//!
//! In: an FLV file. Out: its first H.264 key frame with its configuration. Nothing is decoded or encoded.

use bytes::Bytes;

use crate::codec::nal::NalCodec;
use crate::codec::{Codec, avc};
use crate::error::Error;
use crate::flv::reader::Reader;
use crate::flv::{Body, TagKind, video};
use crate::track::Track;

/// Largest file; its picture is sent to every viewer once a second.
pub const MAX_FILE_BYTES: usize = 512 << 10;

/// One coded picture.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slate {
    pub(crate) track: Track,
    pub(crate) picture: Bytes,
}

impl Slate {
    /// Reads the first key frame of a file.
    ///
    /// # Errors
    /// If the file is too large, or no FLV with H.264.
    pub fn from_flv(file: &[u8]) -> Result<Self, Error> {
        if file.len() > MAX_FILE_BYTES {
            return Err(Error::invalid("slate", format!("over {} KiB", MAX_FILE_BYTES >> 10)));
        }
        let (mut tags, mut track) = (Reader::new(), None);
        tags.push(file);
        while let Some(tag) = tags.next_tag()? {
            match (
                (tag.kind == TagKind::Video).then(|| video::parse(&tag.body)).transpose()?,
                &track,
            ) {
                (Some(Body::SequenceHeader { codec: Codec::Avc, config }), _) => {
                    track = Some(avc::parse(&config)?.track());
                }
                (Some(Body::Frame { payload, .. }), Some(track)) if avc::is_key(&payload)? => {
                    let picture = NalCodec::Avc.with_parameter_sets(&track.config, &payload)?;
                    return Ok(Self { track: Track::clone(track), picture });
                }
                _ => {}
            }
        }
        Err(Error::invalid("slate", "no H.264 key frame"))
    }
}
