//! Sends the first bytes of late media twice on a long path with random loss.
//!
//! Each loss holds a stream back for more than a round trip. The pauses add up when the retransmission is lost too, or
//! the media that it has released is lost on the next link. A copy prevents both, and QUIC drops the one that is not
//! needed.
//!
//! quinn cannot be asked for a copy, so the socket makes it. The socket does not know connections, but quinn reports
//! each transmission to its connection's controller just before it sends it, on the same thread.

use std::cell::Cell;
use std::time::Duration;

/// Round trip below which a second repair takes too little time to be seen.
pub(super) const LONG_PATH: Duration = Duration::from_millis(50);
/// Time without a write after which a flow's media is probably late: more than two frames at 24 per second.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Bytes that are copied after such a pause, and the most after a loss.
pub(super) const MAX_BYTES: u64 = 4 << 10;

thread_local! {
    static WANTED: Cell<u64> = const { Cell::new(0) };
}

/// Asks for a copy of the first `bytes` of the transmission that quinn is about to send.
pub(super) fn request(bytes: u64) {
    WANTED.set(bytes);
}

/// The datagrams to send again from a transmission of `contents`. Call it once for each.
pub(crate) fn copy_of(contents: &[u8], segment_size: Option<usize>) -> Option<&[u8]> {
    let wanted = usize::try_from(WANTED.take()).ok().filter(|&bytes| bytes > 0)?;
    let whole_datagrams = segment_size.map_or(contents.len(), |size| wanted.next_multiple_of(size));
    Some(&contents[..whole_datagrams.min(contents.len())])
}
