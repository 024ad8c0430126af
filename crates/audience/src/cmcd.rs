//! Reads reports of players: CMCD version 2 (CTA-5004-B) in event mode, one record a line. Pure.
//!
//! Only keys that need no earlier record are used, so the reports of a player may go to different edges. Numbers are
//! clamped; unknown keys and values of the wrong type are ignored.

use base::Protocol;
use sfv::{BareItem, Dictionary, ListEntry, Parser};
use wire::events::RoomCounts;

/// Longest body.
pub const MAX_BODY_BYTES: usize = 8 << 10;
/// Most records of a body; one with more is refused.
const MAX_RECORDS: usize = 32;
/// Most stalls of a record; further ones are ignored.
const MAX_STALLS: usize = 32;
/// Longest duration of any kind.
const MAX_MS: u64 = 120_000;

/// Reasons why a body is refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A line is not a dictionary.
    #[error("record {0} is not CMCD: {1}")]
    Syntax(usize, sfv::Error),
    /// There are too many, or none.
    #[error("send 1 to {MAX_RECORDS} CMCD records, one per line")]
    Count,
}

/// One record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// `sid` and `sn`, by which a repetition is recognised.
    pub(crate) id: Option<(String, i64)>,
    pub(crate) protocol: Option<Protocol>,
    /// `msd`
    pub(crate) startup_ms: Option<u64>,
    /// `bsd`
    pub(crate) stalls_ms: Vec<u64>,
    /// `ltc`
    pub(crate) latency_ms: Option<u64>,
    /// Time played since the last record, for which CMCD has no key.
    pub(crate) played_ms: u64,
    /// The state has changed to a fatal error.
    pub(crate) has_failed: bool,
}

/// Reads a body.
///
/// # Errors
/// [`Error`].
pub fn parse(body: &[u8]) -> Result<Vec<Record>, Error> {
    let lines =
        body.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
    if !(1..=MAX_RECORDS).contains(&lines.clone().count()) {
        return Err(Error::Count);
    }
    let read = |(line, number)| match Parser::new(line).parse() {
        Ok(keys) => Ok(Record::read(&keys)),
        Err(error) => Err(Error::Syntax(number, error)),
    };
    lines.zip(1..).map(read).collect()
}

impl Record {
    fn read(keys: &Dictionary) -> Self {
        let text = |key| values(keys, key).find_map(text);
        let durations = |key| {
            values(keys, key).filter_map(integer).map(|ms| ms.max(0).unsigned_abs().min(MAX_MS))
        };
        let protocol = text("org.tidewater-protocol").or(match (text("sf"), text("st")) {
            (Some("h"), Some("ll")) => Some("llhls"),
            (Some("h"), _) => Some("hls"),
            _ => None,
        });
        Self {
            id: text("sid").map(str::to_owned).zip(values(keys, "sn").find_map(integer)),
            protocol: Protocol::ALL.into_iter().find(|known| Some(known.name()) == protocol),
            startup_ms: durations("msd").next(),
            stalls_ms: durations("bsd").take(MAX_STALLS).collect(),
            latency_ms: durations("ltc").next(),
            played_ms: durations("org.tidewater-played").next().unwrap_or(0),
            has_failed: (text("e"), text("sta")) == (Some("ps"), Some("f")),
        }
    }

    pub(crate) fn counts(&self) -> RoomCounts {
        RoomCounts {
            starts: self.startup_ms.is_some().into(),
            startup_ms: self.startup_ms.unwrap_or(0),
            played_ms: self.played_ms,
            stalls: self.stalls_ms.len() as u64,
            stalled_ms: self.stalls_ms.iter().sum(),
            latency_samples: self.latency_ms.is_some().into(),
            latency_ms: self.latency_ms.unwrap_or(0),
            errors: self.has_failed.into(),
            ..RoomCounts::default()
        }
    }
}

/// The value of a key, or the values of its list.
fn values<'a>(keys: &'a Dictionary, key: &str) -> impl Iterator<Item = &'a BareItem> + use<'a> {
    let items = match keys.get(key) {
        Some(ListEntry::Item(item)) => std::slice::from_ref(item),
        Some(ListEntry::InnerList(list)) => &list.items[..],
        None => &[],
    };
    items.iter().map(|item| &item.bare_item)
}

fn text(value: &BareItem) -> Option<&str> {
    match value {
        BareItem::String(text) => Some(text.as_str()),
        BareItem::Token(text) => Some(text.as_str()),
        _ => None,
    }
}

/// Custom keys have their numbers in strings.
fn integer(value: &BareItem) -> Option<i64> {
    match value {
        BareItem::Integer(number) => Some((*number).into()),
        BareItem::Decimal(number) => Some(f64::from(*number) as i64),
        other => text(other)?.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn standard_keys_are_read() {
        let body = b"bs,bsd=(400;v 700),cid=\"a,msd=1\",e=t,ltc=-5,msd=812.4,sf=h,sid=\"s\",sn=3,st=ll,v=2\r\ne=ps,sta=f\n";
        let first = Record {
            id: Some(("s".to_owned(), 3)),
            protocol: Some(Protocol::LLHLS),
            startup_ms: Some(812),
            stalls_ms: vec![400, 700],
            latency_ms: Some(0),
            ..Record::default()
        };
        assert_eq!(parse(body).unwrap(), [first, Record { has_failed: true, ..Record::default() }]);
        assert!(matches!(parse(b"e=t\n{\"msd\":1}"), Err(Error::Syntax(2, _))));
        assert!(matches!(parse(&b"e=t\n".repeat(MAX_RECORDS + 1)), Err(Error::Count)));
    }

    proptest! {
        #[test]
        fn any_body_is_refused_or_bounded(
            body in r#"((msd|ltc|bsd|org\.tidewater-played)=(-?[0-9]{1,16}|"-?[0-9]{1,22}"|\(([0-9]{1,9} ){0,50}\)|\PC{0,3})[,\n]){0,4}v=2"#,
        ) {
            for counts in parse(body.as_bytes()).unwrap_or_default().iter().map(Record::counts) {
                prop_assert!(counts.stalls <= MAX_STALLS as u64 && counts.stalled_ms <= counts.stalls * MAX_MS);
                prop_assert!(counts.startup_ms.max(counts.latency_ms).max(counts.played_ms) <= MAX_MS);
            }
        }
    }
}
