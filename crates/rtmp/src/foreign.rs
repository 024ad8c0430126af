//! Other protocols on the RTMP port, told by their first bytes.
//!
//! In: what a peer sent instead of RTMP. Out: its name, what to do, and an answer where the protocol has
//! one that a person gets to read. Pure.

/// The first byte of an MPEG-TS packet (ISO/IEC 13818-1 section 2.4.3.2).
const TS_SYNC: u8 = 0x47;

/// The body of the answer to HTTP requests.
const HTTP_BODY: &str = "This port accepts RTMP from encoders.\nTo publish, push to \
                         rtmp://HOST/APP/NAME?token=KEY\nTo watch, open \
                         http://HOST:8080/APP/NAME.m3u8 or http://HOST:8080/APP/NAME.flv on the \
                         HTTP port.\n";

/// Protocols of peers that do not speak RTMP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Foreign {
    /// A TLS ClientHello.
    Tls,
    /// An HTTP request; RTMPT is one, too.
    Http,
    /// An MPEG transport stream.
    MpegTs,
    /// Encrypted RTMP (`rtmpe`).
    Encrypted,
    /// Anything else.
    Unknown,
}

impl Foreign {
    /// Tells a protocol by its first bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let is_method = || bytes.iter().take(3).all(u8::is_ascii_uppercase);
        match bytes.first() {
            // A handshake record (RFC 8446 section 5.1).
            Some(0x16) => Self::Tls,
            Some(6 | 8 | 9) => Self::Encrypted,
            // G is the sync byte, too.
            Some(&TS_SYNC) if bytes.get(1) != Some(&b'E') => Self::MpegTs,
            Some(b'A'..=b'Z') if is_method() => Self::Http,
            _ => Self::Unknown,
        }
    }

    /// The probable protocol and the remedy.
    #[must_use]
    pub fn hint(self) -> &'static str {
        match self {
            Self::Tls => {
                "TLS; RTMPS requires rtmp.tls.cert, which is not set: push to rtmp://, not rtmps://"
            }
            Self::Http => "HTTP; players must use the HTTP port, and encoders rtmp://",
            Self::MpegTs => "MPEG-TS; send FLV over RTMP (ffmpeg: -f flv rtmp://...)",
            Self::Encrypted => "encrypted RTMP (rtmpe); push to rtmp://",
            Self::Unknown => "an unknown protocol; push to rtmp://",
        }
    }

    /// The answer to send before closing; empty where the protocol has none that is shown.
    #[must_use]
    pub fn answer(self) -> Vec<u8> {
        match self {
            Self::Http => format!(
                "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
                 Connection: close\r\n\r\n{HTTP_BODY}",
                HTTP_BODY.len()
            )
            .into_bytes(),
            // A fatal alert, no_application_protocol (RFC 7301 section 3.2).
            Self::Tls => vec![0x15, 3, 3, 0, 2, 2, 120],
            Self::MpegTs | Self::Encrypted | Self::Unknown => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_bytes_name_the_protocol() {
        for (bytes, expected) in [
            (&b"\x16\x03\x01\x02\0"[..], Foreign::Tls),
            (b"GET / HTTP/1.1\r\n", Foreign::Http),
            (b"GE", Foreign::Http),
            (b"POST /open/1 HTTP/1.1\r\n", Foreign::Http),
            (b"\x47\x40\x11\x10", Foreign::MpegTs),
            (b"\x06", Foreign::Encrypted),
            (b"M\0\0", Foreign::Unknown),
            (b"\0", Foreign::Unknown),
        ] {
            assert_eq!(Foreign::of(bytes), expected, "{bytes:?}");
        }
    }

    #[test]
    fn http_answer_names_addresses() {
        let answer = String::from_utf8(Foreign::Http.answer()).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 400 ") && body.contains("rtmp://HOST/APP/NAME"));
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())));
    }
}
