//! The server's end of WebSocket (RFC 6455): the opening handshake; frames are in [`frame`].
//!
//! In: the headers of an upgrade request on HTTP/1.1. Out: the response head to write, or what is
//! wrong with the request. [`message`] puts
//! messages together, [`deflate`] is the one extension there is; a subprotocol is the caller's business.

#[cfg(test)]
mod conformance;
pub mod deflate;
pub mod frame;
pub mod message;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::{CONNECTION, ORIGIN, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use sha1::{Digest as _, Sha1};

/// Appended to the client's key to prove that the server speaks WebSocket (RFC 6455, 1.3).
const ACCEPT_GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The only version there is (RFC 6455, 4.1).
const VERSION: &str = "13";

/// Faults of an upgrade request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadUpgrade {
    /// Another version of the protocol is asked for.
    #[error("Sec-WebSocket-Version must be {VERSION}")]
    Version,
    /// The key is missing or is not 16 bytes in base64.
    #[error("Sec-WebSocket-Key must be 16 bytes in base64")]
    Key,
}

/// Whether a request asks for an upgrade to WebSocket.
pub fn wants_upgrade(headers: &HeaderMap) -> bool {
    has_token(headers, UPGRADE, "websocket") && has_token(headers, CONNECTION, "upgrade")
}

/// The value of `Sec-WebSocket-Accept` for an upgrade request.
///
/// # Errors
/// [`BadUpgrade`] names what to send instead.
pub fn accept(headers: &HeaderMap) -> Result<String, BadUpgrade> {
    let text = |name| headers.get(name).and_then(|v| v.to_str().ok()).map(str::trim);
    if text(SEC_WEBSOCKET_VERSION) != Some(VERSION) {
        return Err(BadUpgrade::Version);
    }
    let key = text(SEC_WEBSOCKET_KEY).ok_or(BadUpgrade::Key)?;
    if key.len() != 24 || STANDARD.decode(key).map(|k| k.len()) != Ok(16) {
        return Err(BadUpgrade::Key);
    }
    let mut digest = Sha1::new();
    digest.update(key.as_bytes());
    digest.update(ACCEPT_GUID.as_bytes());
    Ok(STANDARD.encode(digest.finalize()))
}

/// Whether the request comes from a page of a site that may not connect (RFC 6455, 10.2). What is no
/// browser sends no Origin.
pub fn is_foreign(origins: &[String], headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(ORIGIN) else { return false };
    let origin = origin.to_str().unwrap_or_default();
    !origins.is_empty() && !origins.iter().any(|known| known.eq_ignore_ascii_case(origin))
}

/// Whether a comma-separated header has this token, whatever its case.
fn has_token(headers: &HeaderMap, name: http::HeaderName, token: &str) -> bool {
    let values = headers.get_all(name).into_iter().filter_map(|v| v.to_str().ok());
    values.flat_map(|v| v.split(',')).any(|t| t.trim().eq_ignore_ascii_case(token))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn upgrade(key: &'static str, version: &'static str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(CONNECTION, HeaderValue::from_static("keep-alive, Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("WebSocket"));
        headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::from_static(key));
        headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(version));
        headers
    }

    #[test]
    fn the_example_of_the_rfc_is_accepted() {
        let headers = upgrade("dGhlIHNhbXBsZSBub25jZQ==", "13");
        assert!(wants_upgrade(&headers));
        assert_eq!(accept(&headers).unwrap(), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }

    #[test]
    fn invalid_upgrades_are_named() {
        assert_eq!(accept(&upgrade("dGhlIHNhbXBsZSBub25jZQ==", "8")), Err(BadUpgrade::Version));
        for key in ["", "short", "dGhlIHNhbXBsZSBub25jZQ=!", "dGhlIHNhbXBsZSBub25jZQAAAAAA"] {
            assert_eq!(accept(&upgrade(key, "13")), Err(BadUpgrade::Key), "{key}");
        }
        let mut headers = upgrade("dGhlIHNhbXBsZSBub25jZQ==", "13");
        headers.insert(CONNECTION, HeaderValue::from_static("keep-alive"));
        assert!(!wants_upgrade(&headers));
    }
}
