//! The choice among the video sources of a WebRTC publisher: the largest layer of simulcast that is being sent. Pure.

use std::time::{Duration, Instant};

use bytes::Bytes;
use media::codec::nal::{Framing, NalCodec};
use rtc::Frame;

/// Time for which only other sources have frames before the chosen one counts as stopped. Browsers stop their upper
/// layers on a slow uplink.
const STOPPED_AFTER: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
pub(super) struct Layers {
    /// The source in use, and its number of pixels.
    chosen: Option<(u32, u32)>,
    /// Arrival of the first frame of another source since its last one.
    others_since: Option<Instant>,
}

/// What to do with a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Use,
    /// Use it, and its source from now on.
    Switch,
    /// It is of a smaller layer.
    Skip,
    /// Skip it, and get a key frame at which its source can take over.
    NeedKey,
}

impl Layers {
    pub(super) fn choose(&mut self, frame: &Frame) -> Choice {
        let pixels = frame.is_key.then(|| pixels(frame)).flatten();
        let (source, known) = *self.chosen.get_or_insert((frame.source, 0));
        if source != frame.source {
            let since = *self.others_since.get_or_insert(frame.arrived);
            let has_stopped = frame.arrived >= since + STOPPED_AFTER;
            if !(frame.is_key && has_stopped || pixels > Some(known)) {
                return if has_stopped { Choice::NeedKey } else { Choice::Skip };
            }
        }
        (self.chosen, self.others_since) = (Some((frame.source, pixels.unwrap_or(known))), None);
        if source == frame.source { Choice::Use } else { Choice::Switch }
    }
}

fn pixels(frame: &Frame) -> Option<u32> {
    let payload = Bytes::from_owner(frame.data.clone());
    let (clean, _) = Framing::StartCodes.clean(NalCodec::Avc, &payload).ok()?;
    let config = NalCodec::Avc.in_band(&clean, None).ok()??;
    Some(u32::from(config.width) * u32::from(config.height))
}
