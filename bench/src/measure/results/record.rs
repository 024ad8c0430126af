//! The result of one measurement: each figure's runs and median, and the set-up that they come from.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use super::Setup;
use crate::measure::Measured;
use crate::measure::cases::{Case, Figure, Promise, Setting};
use crate::measure::production::PUSHED;
use crate::process;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(super) name: String,
    /// Whether the rows come from doubtful runs, because there was no sound one.
    pub(super) is_doubtful: bool,
    /// Doubtful runs that are not in the rows.
    pub(super) discarded: usize,
    /// The machine's load average at the end.
    pub(super) load: f64,
    pub(super) rows: Vec<Row>,
    pub(super) setup: Setup,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) figure: String,
    pub(super) median: f64,
    pub(super) unit: String,
    pub(super) runs: Vec<f64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_lower_bound: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) target: Option<Promise>,
}

impl Record {
    pub(crate) fn new(case: &Case, all: &[Measured], setup: Setup) -> Self {
        let is_doubtful = all.iter().all(|(_, problems)| !problems.is_empty());
        let kept = all.iter().filter(|(figures, problems)| {
            !figures.is_empty() && (is_doubtful || problems.is_empty())
        });
        let runs: Vec<&[Figure]> = kept.map(|(figures, _)| &figures[..]).collect();
        // A figure may be missing in some runs, such as the ratio to a lower bound.
        let mut names = HashSet::new();
        let figures = median_run(&runs, "").into_iter().chain(runs.iter().copied()).flatten();
        let figures = figures.filter(|it| it.value.is_finite() && names.insert(&it.name));
        let row = |figure: &Figure| {
            let same = || {
                runs.iter()
                    .copied()
                    .flatten()
                    .filter(|other| other.name == figure.name && other.value.is_finite())
            };
            let values: Vec<f64> = same().map(|figure| rounded(figure.value)).collect();
            // The figures of a search describe one audience, so they all come from the run with the median one.
            let is_search = matches!(case.setting, Setting::Production) && figure.promise.is_none();
            let search = if figure.name.starts_with(PUSHED) { PUSHED } else { "" };
            let of_search = median_run(&runs, search)
                .and_then(|run| run.iter().find(|it| is_search && it.name == figure.name));
            Row {
                figure: figure.name.clone(),
                median: rounded(of_search.map_or_else(|| median(values.clone()), |it| it.value)),
                unit: figure.unit.to_owned(),
                runs: values,
                is_lower_bound: same().any(|figure| figure.is_lower_bound),
                target: figure.promise,
            }
        };
        Self {
            name: case.name.to_owned(),
            is_doubtful,
            discarded: all.len() - runs.len(),
            load: process::load().unwrap_or_default(),
            rows: figures.map(row).collect(),
            setup,
        }
    }

    /// The table cells of one of its rows: median, runs, target, and whether that is met.
    pub(super) fn cells(&self, row: &Row) -> String {
        let bound = if row.is_lower_bound { "at least " } else { "" };
        let median = format!("{bound}{} {}", short(row.median), row.unit);
        let mark = if self.is_doubtful { " (doubtful)" } else { "" };
        let mut runs = row.runs.iter().map(|value| short(*value)).collect::<Vec<_>>().join(", ");
        if self.discarded > 0 {
            runs += &format!("; {} discarded", self.discarded);
        }
        let target = match row.target {
            Some(Promise::AtMost(bound)) => format!("≤ {}", short(bound)),
            Some(Promise::AtLeast(bound)) => format!("≥ {}", short(bound)),
            None => String::new(),
        };
        let met =
            row.target.map_or("", |target| if target.holds(row.median) { "yes" } else { "**no**" });
        format!("{}{mark} | {runs} | {target} | {met}", median.trim_end())
    }
}

/// The run with the median of its first figure whose name begins with `prefix`.
fn median_run<'a>(runs: &[&'a [Figure]], prefix: &str) -> Option<&'a [Figure]> {
    let first = |run: &[Figure]| Some(run.iter().find(|it| it.name.starts_with(prefix))?.value);
    let mut ranked: Vec<_> = runs.iter().filter_map(|run| Some((first(run)?, *run))).collect();
    ranked.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    ranked.get(ranked.len().saturating_sub(1) / 2).map(|(_, run)| *run)
}

/// The median of at least one value.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

/// Few enough digits to survive a round trip through JSON exactly.
fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}

/// Three digits that matter.
pub(crate) fn short(value: f64) -> String {
    let digits = match value.abs() {
        v if v == 0.0 || v >= 100.0 => 0,
        v if v >= 10.0 => 1,
        v if v >= 1.0 => 2,
        _ => 3,
    };
    let text = format!("{value:.digits$}");
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').into() } else { text }
}
