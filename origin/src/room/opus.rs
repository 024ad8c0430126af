//! The source of a room's Opus: the original packets of a WebRTC publisher, or else those of the room's conversion.

use bytes::Bytes;
use media::codec::opus::SAMPLE_RATE;
use media::track::VIDEO_TIMESCALE;
use replication::OpusChannel;
use tokio::sync::watch;
use wire::webrtc::Opus;

#[derive(Debug, Default)]
pub(crate) struct OpusSource {
    pub(crate) channel: OpusChannel,
    has_original: watch::Sender<bool>,
}

impl OpusSource {
    pub(super) fn begin_push(&self) {
        self.has_original.send_if_modified(std::mem::take);
    }

    /// Takes a packet of the publisher, at its position in the room if that is known yet.
    pub(super) fn send_original(&self, position: Option<u64>, data: Bytes) {
        self.has_original.send_if_modified(|has_original| !std::mem::replace(has_original, true));
        if let Some(position) = position {
            let time = position * u64::from(SAMPLE_RATE) / u64::from(VIDEO_TIMESCALE);
            self.channel.publish(Opus::Packet { time, data });
        }
    }

    /// Whether the present push brings its own Opus.
    pub(crate) fn has_original(&self) -> watch::Receiver<bool> {
        self.has_original.subscribe()
    }
}
