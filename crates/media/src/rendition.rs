//! Renditions of a stream: other video tracks of its encoder or of transcoders, each cut where the source is.
//!
//! In: what the [`crate::segmenter`] says of the source, and the samples of the other tracks. Out, for each rendition,
//! entries and frames for a feed of its own: with the epochs, segments, parts, durations and dates of the source, its
//! sound, and the track's pictures. And the list of renditions, for the source's manifest.
//!
//! Pure, and never in the way of the source: a track that is late or gone delays its own rendition alone.

mod follower;
mod meter;
mod recut;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::Warning;
use crate::codec::nal::NalCodec;
use crate::feed::Feed;
use crate::frame::Frame;
use crate::manifest::{
    CAPTIONS_SINCE, Config, Entry, Header, MAX_RENDITIONS, Manifest, PartEnd, RENDITIONS_SINCE,
    Renditions, SegmentOpen, TrackMark, VideoRendition,
};
use crate::segmenter::{Output, Sample};
use crate::track::{Params, Track, TrackId};
use follower::{Follower, Producer};
use meter::Meter;

/// Longest configuration of a rendition's track: the entry that lists them all has to stay small.
const MAX_CONFIG_BYTES: usize = 4 * 1024;

/// Output of a transcoder for one rendition.
#[derive(Debug)]
pub enum Transcoded {
    /// The configuration of the pictures that follow.
    Track(Track),
    /// The bit rate that the pictures may reach, in bits per second.
    Limit(u64),
    /// A picture, with the [`timeline_stamp`] of the source's frame whose place it takes.
    Sample(Sample),
    /// Nothing follows.
    End,
}

/// A decode time on the room's video timeline as a sample's stamp, which wraps.
#[must_use]
pub fn timeline_stamp(dts: u64) -> u32 {
    (dts / 90) as u32
}

/// The renditions of one room.
#[derive(Debug)]
pub struct RenditionSet {
    source: Source,
    followers: Vec<Follower>,
    /// The tracks of the push under way, and the places of their followers.
    tracks: Vec<(u8, usize)>,
    audio: Meter,
    listed: Renditions,
    has_captions: bool,
}

/// State of the source, as far as its entries have come.
#[derive(Debug)]
struct Source {
    header: Header,
    config: Option<Arc<Config>>,
    /// Discontinuity sequence of the next segment.
    discontinuities: u64,
    has_segments: bool,
    /// Frames of the open segment that no part has taken.
    frames: Vec<Frame>,
    /// Frames that parts have taken.
    taken: u32,
    /// The newest part, until it is known whether a mark follows.
    part: Option<SourcePart>,
    /// Number of the last video message that a part has taken.
    last_message: Option<u64>,
}

/// A part of the source.
#[derive(Debug, Clone)]
struct SourcePart {
    end: PartEnd,
    frames: Arc<[Frame]>,
    /// Its last video message, if the publisher sent one for it.
    last: Option<TrackMark>,
}

/// What the source has said, and a rendition has yet to repeat.
#[derive(Debug)]
enum Event {
    /// A segment, before which there were so many discontinuities.
    Open {
        open: SegmentOpen,
        config: Arc<Config>,
        discontinuities: u64,
    },
    Part(SourcePart),
    Entry(Entry),
}

impl RenditionSet {
    /// The renditions of a stream that goes on from `manifest`. Those it lists go on, too.
    #[must_use]
    pub fn new(manifest: &Manifest) -> Self {
        let tags = manifest.segments().iter().filter(|s| s.open.discontinuity).count() as u64;
        let source = Source {
            header: manifest.header().clone(),
            config: manifest.config().cloned(),
            discontinuities: manifest.window().discontinuity_sequence + tags,
            has_segments: manifest.last().is_some(),
            frames: Vec::new(),
            taken: 0,
            part: None,
            last_message: None,
        };
        let listed = manifest.renditions().clone();
        let follower =
            |known| Follower::taken_over(known, listed.audio.unwrap_or_default(), &source.header);
        let followers = listed.video.iter().map(follower).collect();
        let audio = Meter::new(listed.audio);
        Self {
            source,
            followers,
            tracks: Vec::new(),
            audio,
            listed,
            has_captions: manifest.has_captions(),
        }
    }

    /// Continues the rendition `name` from its manifest under the earlier home. `source` is the manifest that the set
    /// was created with, and `age_ms` the age of its last part.
    pub fn resume(&mut self, name: &str, past: &Manifest, source: &Manifest, age_ms: u64) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.name() == name) {
            follower.resume(past, source, age_ms);
        }
    }

    /// Lets resumed renditions read the past from the feed of the source, and from their own.
    pub fn recall(&mut self, source: &Feed, own: impl Fn(&str) -> Option<Feed>) {
        self.flush_part();
        for follower in self.followers.iter_mut().filter(|follower| follower.is_resuming()) {
            if let Some(own) = own(follower.name()) {
                follower.recall(source, &own);
            }
        }
    }

    /// The push that has begun continues that of the earlier home.
    pub fn continue_push(&mut self) {
        self.followers.iter_mut().for_each(Follower::continue_push);
    }

    /// The publisher has left: samples that have not come are no longer awaited.
    pub fn flush(&mut self) {
        self.followers.iter_mut().for_each(Follower::flush);
    }

    /// Another push begins: its tracks are not known yet.
    pub fn begin(&mut self) {
        self.tracks.clear();
        self.source.last_message = None;
        self.followers.iter_mut().for_each(Follower::begin);
    }

    /// A track other than the first was configured. Returns false if it cannot be a rendition: the nodes of this cluster
    /// do not all know them, or there are too many.
    pub fn configure(&mut self, id: u8, track: Track, frame_rate_milli: Option<u32>) -> bool {
        let Params::Video { height, .. } = track.params else { return false };
        self.tracks.retain(|(known, _)| *known != id);
        // Tracks with equal pictures are told apart by a number.
        let numbered = (2..=MAX_RENDITIONS).map(|number| format!("{height}p-{number}"));
        let mut names = [format!("{height}p")].into_iter().chain(numbered);
        let Some(name) = names.find(|name| !self.is_published(name)) else { return false };
        let Some(place) = self.follower_for(&name, &track) else { return false };
        self.tracks.push((id, place));
        self.followers[place].configure(Producer::Publisher, track, frame_rate_milli);
        true
    }

    /// Takes a transcoder's output for the rendition `name`, unless the publisher sends that itself.
    pub fn transcoded(&mut self, name: &str, output: Transcoded) {
        if self.is_published(name) {
            return;
        }
        let place = match &output {
            Transcoded::Track(track) => self.follower_for(name, track),
            _ => self.followers.iter().position(|follower| follower.name() == name),
        };
        let Some(follower) = place.map(|place| &mut self.followers[place]) else { return };
        match output {
            Transcoded::Track(track) => {
                follower.configure(
                    Producer::Transcoder,
                    track,
                    self.source.header.frame_rate_milli,
                );
            }
            Transcoded::Limit(bps) => follower.limit_bps = bps,
            Transcoded::Sample(sample) => follower.push(sample),
            Transcoded::End => follower.stop(),
        }
    }

    /// Whether the push under way has renditions of its own.
    #[must_use]
    pub fn is_multitrack(&self) -> bool {
        !self.tracks.is_empty()
    }

    /// Warnings about the renditions of the push under way.
    pub fn warnings(&self) -> impl Iterator<Item = Warning> {
        let published = self.tracks.iter().map(|(_, place)| &self.followers[*place]);
        published
            .filter(|follower| follower.is_unaligned())
            .map(|follower| Warning::UnalignedTrack(follower.name().to_owned()))
    }

    /// Whether a track of the push under way has this name.
    fn is_published(&self, name: &str) -> bool {
        self.tracks.iter().any(|(_, place)| self.followers[*place].name() == name)
    }

    /// The place of the follower `name`, new if need be; none if the track cannot be a rendition.
    fn follower_for(&mut self, name: &str, track: &Track) -> Option<usize> {
        let is_known = self.source.header.render_version >= RENDITIONS_SINCE;
        if !is_known || track.config.len() > MAX_CONFIG_BYTES {
            return None;
        }
        let place = self.followers.iter().position(|follower| follower.name() == name);
        if place.is_some() || self.followers.len() == MAX_RENDITIONS {
            return place;
        }
        self.followers.push(Follower::new(name.to_owned(), &self.source.header));
        Some(self.followers.len() - 1)
    }

    /// A sample of a track other than the first.
    pub fn push(&mut self, id: u8, sample: Sample) {
        if let Some((_, place)) = self.tracks.iter().find(|(known, _)| *known == id) {
            self.followers[*place].push(sample);
        }
    }

    /// Follows the source by one output. Returns an entry for the source's manifest, to be applied together with it.
    pub fn follow(&mut self, output: &Output) -> Option<Entry> {
        let entry = match output {
            Output::Frame { frame, .. } => {
                self.flush_part();
                if frame.track == TrackId::Audio {
                    self.audio.sample(TrackId::Audio, frame.payload.len());
                }
                self.source.frames.push(frame.clone());
                return self.declare_captions(frame);
            }
            Output::Entry(Entry::Mark(mark)) => {
                let is_new = |last: &TrackMark| {
                    self.source.last_message.replace(last.message_number)
                        != Some(last.message_number)
                };
                if let Some(part) = &mut self.source.part {
                    part.last = mark.video.filter(is_new);
                }
                return None;
            }
            Output::Entry(entry) => entry,
        };
        self.flush_part();
        match entry {
            Entry::Header(header) => self.source.header = header.clone(),
            Entry::Config(config) => self.source.config = Some(Arc::new(config.clone())),
            Entry::Window(window) if !self.source.has_segments => {
                self.source.discontinuities = window.discontinuity_sequence;
            }
            Entry::Open(open) => {
                self.source.has_segments = true;
                (self.source.frames, self.source.taken) = (Vec::new(), 0);
                let config = self.source.config.as_ref()?;
                let (open, discontinuities) = (*open, self.source.discontinuities);
                for follower in &mut self.followers {
                    let config = Arc::clone(config);
                    follower.enqueue(Event::Open { open, config, discontinuities });
                }
                self.source.discontinuities += u64::from(open.discontinuity);
                return None;
            }
            Entry::Part(part) => {
                self.audio.part();
                let count = part.frames_end.saturating_sub(self.source.taken) as usize;
                let count = count.min(self.source.frames.len());
                self.source.taken = part.frames_end;
                let frames = self.source.frames.drain(..count).collect();
                self.source.part = Some(SourcePart { end: *part, frames, last: None });
                return None;
            }
            Entry::Close(close) => {
                self.audio.close(close.duration);
                self.followers.iter_mut().for_each(|follower| follower.measure(close.duration));
            }
            _ => {}
        }
        self.followers
            .iter_mut()
            .for_each(|follower| follower.enqueue(Event::Entry(entry.clone())));
        matches!(entry, Entry::Close(_)).then(|| self.list()).flatten()
    }

    /// Outputs of each rendition since the last call, by its name. A part is there once its track has come as far as
    /// the source.
    pub fn outputs(&mut self) -> impl Iterator<Item = (&str, Vec<Output>)> {
        self.flush_part();
        self.followers.iter_mut().map(Follower::outputs)
    }

    /// The entry that declares captions, for the first frame that has any.
    fn declare_captions(&mut self, frame: &Frame) -> Option<Entry> {
        if self.has_captions || self.source.header.render_version < CAPTIONS_SINCE {
            return None;
        }
        let codec = NalCodec::of(self.source.config.as_ref()?.track(frame.track)?.codec)?;
        self.has_captions = codec.has_captions(&frame.payload);
        self.has_captions.then_some(Entry::Captions)
    }

    fn flush_part(&mut self) {
        let Some(part) = self.source.part.take() else { return };
        self.followers.iter_mut().for_each(|follower| follower.enqueue(Event::Part(part.clone())));
    }

    /// The list of renditions, if it has changed.
    fn list(&mut self) -> Option<Entry> {
        let has = |id| self.source.config.as_ref().is_some_and(|c| c.track(id).is_some());
        if self.source.header.render_version < RENDITIONS_SINCE || !has(TrackId::Video) {
            return None;
        }
        let audio = self.audio.rate().filter(|_| has(TrackId::Audio));
        let source_bps = self.source.header.bandwidth_bps;
        let listed = |follower: &Follower| follower.listed(audio.unwrap_or_default(), source_bps);
        let mut video: Vec<VideoRendition> = self.followers.iter().filter_map(listed).collect();
        video.sort_by_key(|rendition| std::cmp::Reverse(rendition.rate.peak_bps));
        let listed = Renditions { audio, video };
        if listed == self.listed {
            return None;
        }
        self.listed = listed.clone();
        let entry = Entry::Renditions(listed);
        self.followers
            .iter_mut()
            .for_each(|follower| follower.enqueue(Event::Entry(entry.clone())));
        Some(entry)
    }
}
