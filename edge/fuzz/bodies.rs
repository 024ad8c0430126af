//! Bodies of the fuzz targets, shared with the test that replays their corpora.

#[path = "../src/protocols/stream/request.rs"]
#[expect(dead_code, reason = "the edge alone sends padding")]
mod request;

use std::time::Instant;

use request::{Quota, Request};
use transport::websocket::frame::{self, MAX_CONTROL_BYTES, Reader};

/// What a client of the pushed stream sends. The first byte is the size of the pieces in which the rest arrives, which must
/// not matter. Every refusal has a reason that fits a close frame.
pub(crate) fn stream_client(data: &[u8]) {
    let [step, stream @ ..] = data else { return };
    let whole = read(stream, stream.len().max(1));
    assert_eq!(whole, read(stream, usize::from(*step) + 1));
    if let Some(Err(reason)) = whole.last() {
        let close = frame::close_with(4400, reason);
        assert!(close.len() <= 2 + MAX_CONTROL_BYTES);
        assert!(str::from_utf8(&close[4..]).is_ok_and(|text| !text.is_empty()));
    }
}

fn read(stream: &[u8], step: usize) -> Vec<Result<Request, String>> {
    let (now, mut reader, mut found) = (Instant::now(), Reader::default(), Vec::new());
    let mut quota = Quota::new(now);
    for mut piece in stream.chunks(step) {
        while let Some(frame) = reader.next(&mut piece, 16 * 1024).transpose() {
            let frame = frame.map_err(|violation| format!("{violation:?}"));
            found.push(frame.and_then(|frame| quota.read(&frame, now)));
            if found.last().is_some_and(Result::is_err) {
                return found;
            }
        }
    }
    found
}
