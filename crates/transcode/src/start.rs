//! The start of a job within a group of pictures, where it continues the rendition of another job.

use std::time::Duration;

use media::feed::{Cursor, Feed};
use media::track::{Track, TrackId};
use tokio::time::timeout;

use crate::input::Input;

/// Time for the source's frames to arrive from the donors of a new home.
const BYTES_TIMEOUT: Duration = Duration::from_secs(2);

/// Frames that are decoded at most to reach the start: 10 s at 30 fps.
const MAX_PREROLL_FRAMES: usize = 300;

/// Ticks by which the start may be off the time of its frame.
const TOLERANCE_TICKS: u64 = 450;

/// The key frame from which a transcoder decodes, and the number of frames that it leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// The place of the key frame.
    pub cursor: Cursor,
    /// Frames from there on that are decoded, but not encoded.
    pub preroll_frames: u32,
}

/// The feed lacks frames that may still arrive.
#[derive(Debug)]
pub struct Incomplete;

impl Start {
    /// The start at the frame of `source` with decode time `dts`; none if `feed` cannot be decoded up to there.
    pub async fn at(feed: &Feed, source: &Track, dts: u64) -> Option<Self> {
        let mut activity = feed.activity();
        let found = async {
            loop {
                match Self::find(feed, source, dts) {
                    Ok(found) => return found,
                    Err(Incomplete) => activity.changed().await.ok()?,
                }
            }
        };
        timeout(BYTES_TIMEOUT, found).await.ok()?
    }

    /// As [`Self::at`], without waiting.
    ///
    /// # Errors
    /// [`Incomplete`].
    pub fn find(feed: &Feed, source: &Track, dts: u64) -> Result<Option<Self>, Incomplete> {
        // The frames before the start, latest first.
        let mut preroll = Vec::new();
        for segment in feed.announced().segments().iter().rev() {
            let msn = segment.open.msn;
            let frames = feed.segment_frames(msn, 0).ok_or(Incomplete)?.frames;
            if frames.len() < segment.frames() as usize {
                return Err(Incomplete);
            }
            if segment.config.track(TrackId::Video) != Some(source) {
                break;
            }
            for (index, frame) in frames.iter().enumerate().rev() {
                if frame.track != TrackId::Video || frame.dts > dts + TOLERANCE_TICKS {
                    continue;
                }
                preroll.extend((frame.dts + TOLERANCE_TICKS < dts).then(|| frame.clone()));
                if preroll.len() > MAX_PREROLL_FRAMES {
                    return Ok(None);
                }
                if frame.key {
                    let mut input = Input::default();
                    let sent = preroll.iter().rev().filter(|frame| input.takes(frame));
                    let (cursor, preroll_frames) =
                        (Cursor::at(msn, index as u32), sent.count() as u32);
                    return Ok(Some(Self { cursor, preroll_frames }));
                }
            }
        }
        Ok(None)
    }
}
