//! Codecs whose frames come whole, one in each message: AV1, VP9, Opus, FLAC, AC-3, E-AC-3.
//!
//! In: configurations and frames of one track. Out: the track, once record or frames have told all of it, and
//! samples. What a codec's bytes mean stands in [`media::codec`].

use bytes::Bytes;
use media::Error;
use media::codec::{Codec, Frame, ac3, av1, flac, opus, vp9};
use media::segmenter::Sample;
use media::track::Track;

use super::health::Fault;
use super::{Arrival, Event};

/// Reads the frames of one track.
#[derive(Debug)]
pub(super) struct Frames {
    codec: Codec,
    /// The record of the last sequence header.
    record: Option<Bytes>,
    track: Option<Track>,
    /// Frames per second as metadata claims.
    pub(super) frame_rate: Option<f64>,
}

impl Frames {
    pub(super) fn new(codec: Codec) -> Self {
        Self { codec, record: None, track: None, frame_rate: None }
    }

    /// Goes on with a push that another home has read so far.
    pub(super) fn resume(track: &Track) -> Self {
        let record = (!track.config.is_empty()).then(|| track.config.clone());
        Self { codec: track.codec, record, track: Some(track.clone()), frame_rate: None }
    }

    pub(super) fn codec(&self) -> Codec {
        self.codec
    }

    /// Takes a sequence header.
    pub(super) fn configure(&mut self, record: Bytes, out: &mut Vec<Event>) -> Result<(), Fault> {
        let track = match self.codec {
            Codec::Av1 => av1::parse(&record)?,
            Codec::Flac => Some(flac::track(&record)?),
            // The rest stands in the first frame.
            _ => {
                if self.record.as_ref() != Some(&record) && !self.codec.is_video() {
                    self.track = None;
                }
                None
            }
        };
        self.record = Some(record);
        self.tell(track, out);
        Ok(())
    }

    /// Takes a frame.
    pub(super) fn take(
        &mut self,
        at: Arrival,
        timestamp_ms: u32,
        payload: &Bytes,
        out: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let Frame { payload, track } = self.read(payload)?;
        let key = track.is_some();
        self.tell(track, out);
        let Some(track) = &self.track else {
            out.push(Event::VideoExpected(Some(timestamp_ms)));
            return Err(Fault::NoKeyFrame);
        };
        out.push(Event::Sample(Sample {
            track: track.id,
            timestamp_ms,
            cts_ms: 0,
            key,
            payload,
            message_number: at.message_number,
        }));
        Ok(())
    }

    fn read(&self, payload: &Bytes) -> Result<Frame, Error> {
        let record = self.record.as_deref();
        let track = match (self.codec, &self.track) {
            (Codec::Av1, _) => return av1::frame(payload),
            (Codec::Vp9, _) => return vp9::frame(payload, record),
            (Codec::Flac, Some(known)) => flac::check(known, payload).map(|()| known.clone())?,
            (_, Some(known)) => known.clone(),
            (Codec::Opus, None) => opus::track(record, payload)?,
            (Codec::Ac3 | Codec::Eac3, None) => ac3::track(payload)?,
            (codec, None) => {
                let what = "configuration";
                return Err(Error::Invalid { what, why: format!("{} has none", codec.name()) });
            }
        };
        Ok(Frame { payload: payload.clone(), track: Some(track) })
    }

    fn tell(&mut self, track: Option<Track>, out: &mut Vec<Event>) {
        if let Some(track) = track.filter(|track| self.track.as_ref() != Some(track)) {
            out.push(Event::Track { track: track.clone(), frame_rate: self.frame_rate });
            self.track = Some(track);
        }
    }
}
