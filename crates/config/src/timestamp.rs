//! Points in time as arguments and query parameters give them.
//!
//! In: text, and the present time. Out: milliseconds since the Unix epoch, or the accepted forms.

pub use base::clock::unix_ms as now_ms;
use time::{
    Date, OffsetDateTime, format_description::well_known::Rfc3339, macros::format_description,
};

use crate::types::duration;

/// Accepted forms.
const FORM: &str = "use 2026-11-22T18:00:00Z, 2026-11-22, 24h (ago), or milliseconds since 1970";

/// Earliest time that a number may name (July 1979). Smaller ones are Unix seconds, years, or dates without separators
/// up to `202611221800`; 0 and 1 stand for "since ever".
pub const MIN_UNIX_MS: u64 = 300_000_000_000;

/// Reads RFC 3339, a day (its start in UTC), a duration before `now_ms`, or milliseconds since the Unix epoch.
///
/// # Errors
/// The accepted forms; callers add the value.
pub fn parse(text: &str, now_ms: u64) -> Result<u64, String> {
    if let Ok(age) = duration(text) {
        return Ok(now_ms.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
    }
    match text.parse() {
        Ok(2..MIN_UNIX_MS) => return Err(format!("as milliseconds it is before 1980; {FORM}")),
        // As in 20261122180000.
        Ok(20_000_000_000_000..21_000_000_000_000) => {
            return Err(format!("as milliseconds it is after 2600; {FORM}"));
        }
        Ok(unix_ms) => return Ok(unix_ms),
        Err(_) => {}
    }
    let day = || Date::parse(text, format_description!("[year]-[month]-[day]"));
    let time = OffsetDateTime::parse(text, &Rfc3339)
        .or_else(|_| day().map(|day| day.midnight().assume_utc()));
    let unix_ms =
        time.ok().and_then(|time| (time.unix_timestamp_nanos() / 1_000_000).try_into().ok());
    unix_ms.ok_or_else(|| FORM.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_another_unit_are_rejected() {
        for text in ["24", "2026", "20991231", "1795370400", "202611221800", "20261122180000"] {
            let error = parse(text, 1_795_370_400_000).unwrap_err();
            assert!(
                error.starts_with("as milliseconds") && error.ends_with(FORM),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn every_form_is_parsed() {
        let now = 1_795_370_400_000;
        for (text, expected) in [
            ("1795350000123", 1_795_350_000_123),
            ("0", 0),
            ("1", 1),
            ("946684800000", 946_684_800_000),
            ("9223372036854775807", i64::MAX as u64),
            ("24h", now - 86_400_000),
            ("90s", now - 90_000),
            ("1970-01-01", 0),
            ("2000-02-29", 951_782_400_000),
            ("2026-11-22", 1_795_305_600_000),
            ("2026-11-22T18:00:00Z", now),
            ("2026-11-22 18:00:00.25Z", now + 250),
            ("2026-11-22T19:30:00.123456+01:30", now + 123),
            ("2026-11-22T12:00:00-06:00", now),
        ] {
            assert_eq!(parse(text, now), Ok(expected), "{text}");
        }
        for invalid in [
            "",
            "x",
            "24w",
            "2026-13-01",
            "2026-11-22T18:00",
            "2026-11-22T18:00:00",
            "1969-12-31",
            "2026-11-22T24:00:00Z",
            "2026-11-22T18:00:00+1:00",
            "2026-11-22T18:00:00.Z+",
            "99999999999999999999",
            "99999999999999999d",
            "é026-11-22",
        ] {
            assert_eq!(parse(invalid, now), Err(FORM.to_owned()), "{invalid}");
        }
    }
}
