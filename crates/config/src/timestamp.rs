//! Points in time as arguments and query parameters give them.
//!
//! In: text, and the present time. Out: milliseconds since the Unix epoch, or the accepted forms.

pub use base::clock::unix_ms as now_ms;
use time::{
    Date, OffsetDateTime, format_description::well_known::Rfc3339, macros::format_description,
};

use crate::types::duration;

/// Accepted forms.
const FORM: &str = "write it as 2026-11-22T18:00:00Z, 2026-11-22, 24h (ago), or milliseconds since \
                    1970";

/// Reads RFC 3339, a day (its start in UTC), a duration before `now_ms`, or milliseconds since the Unix epoch.
///
/// # Errors
/// The accepted forms.
pub fn parse(text: &str, now_ms: u64) -> Result<u64, String> {
    if let Ok(age) = duration(text) {
        return Ok(now_ms.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
    }
    let unix_ms = text.parse().ok().or_else(|| {
        let time = OffsetDateTime::parse(text, &Rfc3339);
        let day = || Date::parse(text, format_description!("[year]-[month]-[day]"));
        let time = time.or_else(|_| day().map(|day| day.midnight().assume_utc())).ok()?;
        u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()
    });
    unix_ms.ok_or_else(|| FORM.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_parsed() {
        let now = 1_795_370_400_000;
        for (text, expected) in [
            ("1795350000123", 1_795_350_000_123),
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
