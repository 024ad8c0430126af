//! The HTTP response for a download, the same on edges and in the API: ranges, validators and the next file.

use std::sync::Arc;

use base::range::{self, Asked};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::header::{
    ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    IF_RANGE, RANGE,
};
use http::{HeaderMap, Response, StatusCode};

use super::File;
use crate::library::Library;
use crate::{Error, Result};

/// The header with the number of files of a download.
pub const FILES_HEADER: &str = "tidewater-files";

/// The content of a response; it ends early after an error.
pub type Content = BoxStream<'static, Result<Bytes>>;

/// Responds with file `number` of `files`, counted from 1.
///
/// # Errors
/// [`Error::NotFound`] if there is no such file; otherwise as [`File::read`].
pub async fn respond(
    library: &Arc<Library>,
    files: &[Arc<File>],
    number: u64,
    request: &HeaderMap,
) -> Result<Response<Content>> {
    let file = usize::try_from(number)
        .ok()
        .and_then(|number| files.get(number.checked_sub(1)?))
        .ok_or(Error::NotFound)?;
    let (len, tag) = file.describe(library).await?;
    let id = file.source.recording.id.clone();
    let part = if files.len() > 1 { format!("-{number}of{}", files.len()) } else { String::new() };
    let name = format!("{}-{}-{}{part}.mp4", id.room.app(), id.room.name(), id.broadcast);
    let header =
        request.get(RANGE).filter(|_| request.get(IF_RANGE).is_none_or(|known| *known == tag));
    let response = Response::builder()
        .header(CONTENT_TYPE, "video/mp4")
        .header(CONTENT_DISPOSITION, format!("inline; filename=\"{name}\""))
        .header(ACCEPT_RANGES, "bytes")
        .header(ETAG, tag)
        .header(FILES_HEADER, files.len());
    let (response, range) = match header
        .and_then(|header| header.to_str().ok())
        .map(|header| range::parse(header, len))
    {
        None | Some(Asked::FullRequest) => (response, 0..len),
        Some(Asked::Bytes(first, last)) => {
            let response = response.status(StatusCode::PARTIAL_CONTENT);
            (response.header(CONTENT_RANGE, format!("bytes {first}-{last}/{len}")), first..last + 1)
        }
        Some(Asked::Unsatisfiable) => (
            response
                .status(StatusCode::RANGE_NOT_SATISFIABLE)
                .header(CONTENT_RANGE, format!("bytes */{len}")),
            0..0,
        ),
    };
    let content = match range.is_empty() {
        true => stream::empty().boxed(),
        false => {
            let failed =
                move |error: &Error| tracing::warn!(recording = %id, %error, "download aborted");
            file.read(library, range.clone()).await?.inspect_err(failed).boxed()
        }
    };
    response
        .header(CONTENT_LENGTH, range.end - range.start)
        .body(content)
        .map_err(Error::unavailable)
}
