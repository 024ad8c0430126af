//! Results of a process, and the report that one or several of them make.
//!
//! In: tallies and readings at both ends of the window, here or from other processes. Out: a [`Report`]. Counts are
//! added, histograms merged value by value: a percentile of the whole is of all values, never a mean of
//! percentiles.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::process;
use crate::report::{Expected, Own, Quantiles, Report, Row, Sample, Server};
use crate::scenario::{Protocol, Scenario};
use crate::stats::{Counted, Tally, Times};

/// Results of one process.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) rows: Vec<FoundRow>,
    /// Seconds measured.
    pub(crate) window_s: f64,
    pub(crate) servers: Vec<Server>,
    pub(crate) own: Own,
    /// See [`Report::cores_busy`].
    #[serde(skip)]
    pub(crate) cores_busy: BTreeMap<usize, f64>,
    /// Pushes that were live at the end, and that were lost.
    pub(crate) pushes: (u64, u64),
    /// Lateness of sent frames.
    pub(crate) late: Vec<(u64, u64)>,
    pub(crate) samples: Vec<Sample>,
    /// From when to when was measured, in the samples' time.
    pub(crate) measured_s: (f64, f64),
}

/// Results of one protocol's viewers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FoundRow {
    pub(crate) protocol: Protocol,
    pub(crate) viewers: u32,
    /// Bytes of bodies within the window.
    pub(crate) bytes: u64,
    pub(crate) counted: Counted,
}

/// The report of `scenario`, of which each of `parts` has run its share.
pub(crate) fn report(scenario: &Scenario, parts: &[Found]) -> Report {
    let servers: Vec<Server> = parts.iter().flat_map(|part| part.servers.clone()).collect();
    let cpu_s = (!servers.is_empty()).then(|| servers.iter().map(|s| s.cpu_s).sum());
    let row = |(protocol, viewers): &(Protocol, u32)| {
        let tally = Tally::new(*protocol, *viewers, Arc::default());
        let rows = parts.iter().flat_map(|part| &part.rows).filter(|row| row.protocol == *protocol);
        let mut bytes = 0;
        for row in rows {
            tally.add(&row.counted);
            bytes += row.bytes;
        }
        Row::new(&tally, bytes, cpu_s)
    };
    let late = Times::default();
    parts.iter().for_each(|part| late.add(&part.late));
    let sum = |of: fn(&Found) -> u64| parts.iter().map(of).sum::<u64>();
    let mut report = Report {
        rows: scenario.viewers.iter().map(row).collect(),
        window: Duration::from_secs_f64(parts.iter().map(|p| p.window_s).fold(0.0, f64::max)),
        servers,
        own: Own::of_all(parts.iter().map(|part| part.own)),
        cores_busy: parts.first().map(|part| part.cores_busy.clone()).unwrap_or_default(),
        publishers: (scenario.publishers, sum(|p| p.pushes.0), sum(|p| p.pushes.1)),
        late_ms: Quantiles::of(&late.get()),
        samples: together(parts.iter().map(|part| &part.samples[..])),
        measured_s: parts.first().map(|part| part.measured_s).unwrap_or_default(),
        load: process::load(),
        problems: Vec::new(),
    };
    report.judge(Expected {
        stamps: scenario.publishers > 0,
        lost_pushes: scenario.options.flap_every.is_some(),
        chat: scenario.talk.chats(),
    });
    report
}

/// The same second of all parts added up, as far as the shortest goes.
fn together<'a>(parts: impl Iterator<Item = &'a [Sample]>) -> Vec<Sample> {
    parts
        .map(<[Sample]>::to_vec)
        .reduce(|mut all, part| {
            all.truncate(part.len());
            all.iter_mut().zip(&part).for_each(|(sum, sample)| *sum += *sample);
            all
        })
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Options;

    fn part(viewers: u32, micros: u64, busy: f64) -> Found {
        let tally = Tally::new(Protocol::Flv, viewers, Arc::default());
        (0..viewers).for_each(|_| tally.latency.record(micros));
        tally.started.store(viewers.into(), std::sync::atomic::Ordering::Relaxed);
        let row =
            FoundRow { protocol: Protocol::Flv, viewers, bytes: 500, counted: tally.counted() };
        let own = Own { cpu_s: busy, busy, waited: 0.0 };
        let samples = vec![Sample { viewers: 1, at_s: 1.0, ..Sample::default() }; 2];
        Found { rows: vec![row], own, pushes: (0, 0), window_s: 1.0, samples, ..Found::default() }
    }

    fn together(parts: &[Found]) -> Report {
        let options: Options = toml::from_str("target = ['http://a']\nflv = 100").unwrap();
        report(&Scenario::new(options).unwrap(), parts)
    }

    #[test]
    fn percentiles_are_of_all_viewers() {
        // A mean of the parts' medians would say 500 ms.
        let report = together(&[part(90, 1_000, 0.5), part(10, 1_000_000, 0.6)]);
        let row = &report.rows[0];
        assert_eq!((row.viewers, row.started, row.bytes), (100, 100, 1000));
        assert_eq!(row.latency_ms.unwrap().p50.round(), 1.0);
        assert!(row.latency_ms.unwrap().p99 > 990.0);
        assert_eq!((report.samples.len(), report.samples[1].viewers), (2, 2));
        assert_eq!(report.samples[1].at_s, 1.0);
        assert_eq!(report.problems, Vec::<String>::new());
    }

    #[test]
    fn missing_part_invalidates_the_run() {
        let report = together(&[part(90, 1_000, 0.5), part(9, 1_000, 0.9)]);
        assert!(report.problems[0].contains("99 of 100"), "{:?}", report.problems);
        assert!(report.problems[1].contains("90 %"), "{:?}", report.problems);
    }
}
