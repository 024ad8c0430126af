//! Signatures of requests, by which a back-end knows their sender and time. Pure.

use std::fmt::Write as _;

use ring::hmac;

/// The header that carries them: `t=SECONDS,v1=HEX`, with a second `v1` while the secret is being changed.
pub const SIGNATURE_HEADER: &str = "tidewater-signature";

/// The value of [`SIGNATURE_HEADER`]: the time, and the HMAC-SHA256 of the time, a dot and the body. A back-end
/// that refuses times more than five minutes away takes no request twice for long.
#[must_use]
pub fn signature(secret: &[u8], at_s: u64, body: &[u8]) -> String {
    format!("t={at_s},v1={}", tag(secret, at_s, body))
}

/// The value of [`SIGNATURE_HEADER`] with a `v1` for each secret; none without secrets.
pub(crate) fn header(secrets: &[&[u8]], at_s: u64, body: &[u8]) -> Option<String> {
    let mut secrets = secrets.iter().filter(|secret| !secret.is_empty());
    let mut text = signature(secrets.next()?, at_s, body);
    for secret in secrets {
        text.push_str(",v1=");
        text.push_str(&tag(secret, at_s, body));
    }
    Some(text)
}

fn tag(secret: &[u8], at_s: u64, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let mut context = hmac::Context::with_key(&key);
    context.update(format!("{at_s}.").as_bytes());
    context.update(body);
    let mut text = String::new();
    for byte in context.sign().as_ref() {
        // Writing into a string never fails.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computed with `printf '1700000000.{"a":1}' | openssl dgst -sha256 -hmac secret`.
    #[test]
    fn signature_covers_time_with_body() {
        let expected =
            "t=1700000000,v1=49f24e537407743fa4a0242bb63b94b9a47ee99cbbe071ccd8a22550ae411686";
        assert_eq!(signature(b"secret", 1_700_000_000, br#"{"a":1}"#), expected);
    }

    #[test]
    fn header_has_a_signature_for_each_secret() {
        let [new, old] = [b"new".as_slice(), b"old"].map(|secret| tag(secret, 9, b"{}"));
        assert_eq!(header(&[b"new", b"old"], 9, b"{}"), Some(format!("t=9,v1={new},v1={old}")));
        assert_eq!(header(&[b"new", b""], 9, b"{}"), Some(signature(b"new", 9, b"{}")));
        assert_eq!(header(&[b"", b""], 9, b"{}"), None);
    }
}
