//! The bytes of one segment on their way to one reader: frame records as they come, until the
//! segment is whole.

use media::feed::Feed;
use media::frame::Frame;
use media::manifest::Msn;
use media::track::TrackId;
use wire::error::ResetCode;
use wire::replica::FrameRecord;
use wire::stream::Sender;

use crate::Error;
use crate::playback::{Backlog, Playback};

/// The reason with which a sender gives up a segment's stream.
const GONE: ResetCode = ResetCode::OutOfWindow;

/// Sends the frames of segment `msn` from index `next` on, following the segment while it grows,
/// and ends the stream. A segment whose bytes have left the feed resets the stream: the reader
/// learns from the manifest that it has left the window. So does a suspension: what is still unsent, such as a
/// key frame, would take a slow link from other rooms for seconds. The stream of a segment whose rest is lost ends after
/// the last whole frame. `sent` is told the size of each frame.
///
/// # Errors
/// When the stream or its connection ends first.
pub async fn pump(
    feed: &Feed,
    msn: Msn,
    next: u32,
    sender: &mut Sender,
    sent: &(dyn Fn(usize) + Sync),
) -> Result<(), Error> {
    pump_on(Playback::default().backlog(msn), feed, msn, next, sender, sent).await
}

/// The same on a schedule that other segments share.
pub(crate) async fn pump_on(
    mut backlog: Backlog,
    feed: &Feed,
    msn: Msn,
    mut next: u32,
    sender: &mut Sender,
    sent: &(dyn Fn(usize) + Sync),
) -> Result<(), Error> {
    let mut sendable = feed.sendable();
    loop {
        sendable.borrow_and_update();
        let Some(news) = feed.segment_frames(msn, next) else {
            sender.reset(GONE);
            return Ok(());
        };
        for frame in news.frames {
            sender.set_due(backlog.due(&frame, news.audio_timescale).await);
            let record = record(frame);
            let bytes = record.payload.len();
            match sender.write_frame_parts(&[record.header(), record.payload]).await {
                Err(wire::Error::Suspended) => {
                    sender.reset(ResetCode::Cancelled);
                    return Ok(());
                }
                written => written?,
            }
            backlog.note_sent();
            sent(bytes);
            next += 1;
        }
        if news.is_abandoned || news.total.is_some_and(|total| next >= total) {
            sender.finish();
            return Ok(());
        }
        if sendable.has_changed().unwrap_or(false) {
            continue;
        }
        let playback = backlog.clear();
        if sendable.changed().await.is_err() {
            sender.reset(GONE);
            return Ok(());
        }
        backlog = playback.backlog(msn);
    }
}

/// A frame as the wire carries it.
#[must_use]
pub fn record(frame: Frame) -> FrameRecord {
    let track = match frame.track {
        TrackId::Video => 0,
        TrackId::Audio => 1,
    };
    let Frame { dts, cts, key, payload, .. } = frame;
    FrameRecord { track, key, dts, cts, payload }
}

/// The frame that a record carries.
///
/// # Errors
/// [`Error::UnknownTrack`].
pub fn frame(record: FrameRecord) -> Result<Frame, Error> {
    let track = match record.track {
        0 => TrackId::Video,
        1 => TrackId::Audio,
        other => return Err(Error::UnknownTrack(other)),
    };
    let FrameRecord { dts, cts, key, payload, .. } = record;
    Ok(Frame { track, dts, cts, key, payload })
}
