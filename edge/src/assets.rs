//! The web pages that are built into the binary, from `web/dist`.
//!
//! In: paths. Out: files with their media type, compressed once where that helps. Files under
//! `assets/` have their content's hash in their names.

use std::borrow::Cow;
use std::sync::LazyLock;

use bytes::Bytes;
use dashmap::DashMap;
use rust_embed::RustEmbed;

use crate::gzip::gzip;

/// The output of `make web`, which is part of the repository.
#[derive(RustEmbed)]
#[folder = "../web/dist"]
struct Dist;

/// Files worth compressing, compressed. As many entries as there are files.
static GZIPPED: LazyLock<DashMap<String, Bytes>> = LazyLock::new(DashMap::new);

/// A file.
#[derive(Debug, Clone)]
pub struct File {
    /// Its bytes.
    pub bytes: Bytes,
    /// Its media type.
    pub content_type: &'static str,
}

/// The operator's console, which the admin listener serves.
#[must_use]
pub fn console() -> File {
    page("console.html")
}

/// The file under `assets/` with this path.
#[must_use]
pub fn asset(path: &str) -> Option<File> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-' | b'/');
    if path.contains("..") || !path.bytes().all(plain) {
        return None;
    }
    let bytes = get(&format!("assets/{path}"))?;
    Some(File { bytes, content_type: content_type(path) })
}

/// The compressed form of a page or of a file under `assets/`, where it is smaller.
pub(crate) fn gzipped(path: &str, file: &File) -> Option<Bytes> {
    let is_text = file.content_type.starts_with("text/")
        || file.content_type.ends_with("json")
        || file.content_type.starts_with("image/svg");
    if !is_text {
        return None;
    }
    let packed = GZIPPED.entry(path.to_owned()).or_insert_with(|| gzip(&file.bytes)).clone();
    Some(packed).filter(|p| p.len() < file.bytes.len())
}

/// The page with this file name.
pub(crate) fn page(name: &str) -> File {
    let bytes = get(name).expect("each page is in web/dist");
    File { bytes, content_type: content_type(name) }
}

fn get(path: &str) -> Option<Bytes> {
    Some(match Dist::get(path)?.data {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => Bytes::from(bytes),
    })
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit_once('.').map_or("", |(_, ending)| ending) {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" | "map" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "ico" => "image/x-icon",
        "webp" => "image/webp",
        "woff2" => "font/woff2",
        "txt" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}
