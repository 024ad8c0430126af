//! The headline: selected figures, from sound runs of one build on one machine.
//!
//! The most recently recorded headline measurement determines the build. A row that does not qualify shows the reason
//! instead of a figure.

use std::fmt::Write as _;

use super::plot::Bar;
use super::record::Row;
use super::{Record, Setup};

/// A measurement, one of its figures, and that figure's label.
type Line = (&'static str, &'static str, &'static str);

const CAPACITY: &[Line] = &[
    (
        "production",
        "pushed stream: viewers",
        "**Viewers of the pushed stream with chat on one core, without stalls**",
    ),
    ("production", "pushed stream: edge's core used", "CPU use of that core"),
    ("production", "pushed stream: edge: memory", "Memory of the edge with that audience"),
    (
        "production",
        "pushed stream: video latency p99",
        "Publisher to viewer, p99, before the player's buffer",
    ),
    ("production", "pushed stream: chat latency p99", "Chat delivery, p99"),
    ("production", "viewers", "**The same with LL-HLS**"),
    ("production", "origin's CPU", "CPU use of the origin alone, with its 50 rooms"),
    ("rooms", "edge and origin", "Origin and edge on one core"),
    ("carry-3000", "edge's core used", "CPU of the edge with 3,000 guests on cleartext HTTP-FLV"),
];
const THROUGHPUT: &[Line] = &[
    (
        "llhls-h2",
        "pushed stream ÷ MediaMTX",
        "Pushed stream with tokens ÷ MediaMTX's LL-HLS without",
    ),
    ("production", "pushed stream ÷ LL-HLS", "Viewers without stalls, pushed stream ÷ LL-HLS"),
    (
        "llhls-h2",
        "edge and origin ÷ MediaMTX",
        "LL-HLS viewers, HTTP/2 with tokens ÷ MediaMTX without",
    ),
    (
        "llhls-h2",
        "HTTP/2 with tokens ÷ HTTP/1.1 for guests",
        "The same ÷ Tidewater, HTTP/1.1 over TLS for guests",
    ),
    ("h2-playlist", "edge ÷ nginx", "HTTP/2 playlist requests ÷ nginx static files"),
    ("h2-part", "edge ÷ nginx", "HTTP/2 part requests ÷ nginx static files"),
    ("rooms", "edge and origin ÷ release", "Rooms, publishers out of phase ÷ the release"),
];
const MEMORY: &[Line] = &[
    ("h2-memory", "edge ÷ nginx", "Idle HTTP/2 connection ÷ nginx"),
    ("rooms", "origin: memory ÷ window", "Room on the origin ÷ the media in its window"),
    ("rooms", "edge: memory ÷ window", "Room on the edge ÷ the media in its window"),
];
/// All groups but the first are ratios, and are plotted.
const GROUPS: [(&str, &[Line]); 3] = [
    ("Capacity", CAPACITY),
    ("Work per core (higher is better)", THROUGHPUT),
    ("Memory (lower is better)", MEMORY),
];

/// Whether the headline has a figure of this measurement.
pub(crate) fn includes(measurement: &str) -> bool {
    GROUPS.iter().flat_map(|(_, lines)| *lines).any(|(name, ..)| *name == measurement)
}

/// The page; the names of the files beside it start with `stem`.
pub(super) fn page(records: &[Record], stem: &str) -> String {
    let mut tables = String::new();
    for (title, lines) in GROUPS {
        let _ = writeln!(tables, "\n### {title}\n");
        tables +=
            "| figure | median | runs | target | met | measurement |\n|---|---|---|---|---|---|\n";
        for line @ (name, _, label) in lines {
            let cells = match find(records, line) {
                Ok((record, row)) => record.cells(row),
                Err(reason) => format!("*{reason}* | | |"),
            };
            let _ = writeln!(tables, "| {label} | {cells} | `{name}` |");
        }
    }
    let conditions = setup(records).map_or("No headline has been recorded.\n".into(), |setup| {
        let rooms = records.iter().find(|record| record.name == "rooms");
        Setup { release: rooms.and_then(|record| record.setup.release.clone()), ..setup.clone() }
            .table()
    });
    format!(
        include_str!("../../../pages/headline.md"),
        stem = stem,
        conditions = conditions,
        tables = tables.trim_end()
    )
}

/// The ratios, by group.
pub(super) fn bars(records: &[Record]) -> Vec<(&'static str, Vec<Bar<'_>>)> {
    let bar = |line: &Line| Bar { label: line.2, row: find(records, line).map(|(_, row)| row) };
    GROUPS[1..].iter().map(|(title, lines)| (*title, lines.iter().map(bar).collect())).collect()
}

fn setup(records: &[Record]) -> Option<&Setup> {
    let newest = records.iter().rfind(|record| includes(&record.name))?;
    newest.setup.digest.is_some().then_some(&newest.setup)
}

fn find<'a>(
    records: &'a [Record],
    (name, figure, _): &Line,
) -> Result<(&'a Record, &'a Row), &'static str> {
    const MISSING: &str = "not measured";
    let record = records.iter().find(|record| record.name == *name).ok_or(MISSING)?;
    if !setup(records).ok_or(MISSING)?.is_comparable(&record.setup) {
        return Err("not measured under these conditions");
    }
    if record.is_doubtful {
        return Err("no sound run");
    }
    Ok((record, record.rows.iter().find(|row| row.figure == *figure).ok_or(MISSING)?))
}
