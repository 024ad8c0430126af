//! The `Range` header (RFC 9110 section 14).
//!
//! One range is honoured. Several, or something that is not a range of bytes, are ignored as the RFC
//! allows: the answer is then the whole.

/// The part of a resource of a known length that a Range header requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asked {
    /// All of it.
    FullRequest,
    /// First and last byte.
    Bytes(u64, u64),
    /// None of it.
    Unsatisfiable,
}

/// Reads the header for a resource of `len` bytes.
#[must_use]
pub fn parse(header: &str, len: u64) -> Asked {
    let Some(spec) = header.trim().strip_prefix("bytes=") else { return Asked::FullRequest };
    let Some((first, last)) = spec.trim().split_once('-') else { return Asked::FullRequest };
    match (number(first), number(last)) {
        (Some(first), Some(last)) if first > last => Asked::FullRequest,
        (Some(first), _) if first >= len && (last.is_empty() || number(last).is_some()) => {
            Asked::Unsatisfiable
        }
        (Some(first), Some(last)) => Asked::Bytes(first, last.min(len - 1)),
        (Some(first), None) if last.is_empty() => Asked::Bytes(first, len - 1),
        (None, Some(0)) if first.is_empty() => Asked::Unsatisfiable,
        (None, Some(_)) if first.is_empty() && len == 0 => Asked::Unsatisfiable,
        (None, Some(suffix)) if first.is_empty() => {
            Asked::Bytes(len.saturating_sub(suffix), len - 1)
        }
        _ => Asked::FullRequest,
    }
}

/// Digits only: `u64::from_str` would take a sign. A number over 64 bits counts as the largest.
fn number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_rfc_9110() {
        for (header, expected) in [
            ("bytes=0-0", Asked::Bytes(0, 0)),
            ("bytes=2-5", Asked::Bytes(2, 5)),
            ("bytes=2-", Asked::Bytes(2, 9)),
            ("bytes=-3", Asked::Bytes(7, 9)),
            ("bytes=-30", Asked::Bytes(0, 9)),
            ("bytes=8-99999999999999999999999", Asked::Bytes(8, 9)),
            ("bytes=10-", Asked::Unsatisfiable),
            ("bytes=10-12", Asked::Unsatisfiable),
            ("bytes=-0", Asked::Unsatisfiable),
            ("bytes=5-2", Asked::FullRequest),
            ("bytes=0-1,3-4", Asked::FullRequest),
            ("bytes=+1-2", Asked::FullRequest),
            ("bytes=a-", Asked::FullRequest),
            ("bytes=-", Asked::FullRequest),
            ("lines=1-2", Asked::FullRequest),
        ] {
            assert_eq!(parse(header, 10), expected, "{header}");
        }
        assert_eq!(parse("bytes=-5", 0), Asked::Unsatisfiable);
        assert_eq!(parse("bytes=0-", 0), Asked::Unsatisfiable);
    }
}
