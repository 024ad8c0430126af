//! Which runs and builds reach the pages.

use super::*;
use crate::measure::Measured;
use crate::measure::cases::{Figure, Promise, figure};

fn record(name: &str, digest: &str, runs: &[Measured]) -> Record {
    let case = CASES.iter().find(|case| case.name == name).unwrap();
    Record::new(case, runs, Setup { digest: Some(digest.into()), ..Setup::default() })
}

fn sound(ratio: f64) -> Measured {
    (vec![figure("edge ÷ nginx", ratio, "", Some(Promise::AtLeast(1.2)))], Vec::new())
}

fn doubtful(ratio: f64) -> Measured {
    (sound(ratio).0, vec!["invalid".into()])
}

/// The headline with its plot, and the page of all rows.
fn pages<const N: usize>(records: [Record; N]) -> (String, String) {
    let mut results = Results::default();
    records.into_iter().for_each(|record| results.replace(record));
    let [_, page, plot, all] = results.files(Path::new("R.md")).unwrap().map(|(_, text)| text);
    (page + &plot, all)
}

#[test]
fn doubtful_runs_stay_off_the_pages() {
    let (headline, all) = pages([
        record("h2-playlist", "a", &[sound(1.0), doubtful(7.77), sound(9.0), sound(1.1)]),
        record("h2-part", "a", &[doubtful(7.77)]),
    ]);
    assert!(headline.contains("| 1.1 | 1, 9, 1.1; 1 discarded | ≥ 1.2 | **no** |"), "{headline}");
    assert!(headline.contains("1.1, target missed") && headline.contains("*no sound run*"));
    assert!(!headline.contains("7.77") && !all.contains("7.77") && all.contains("1, 9, 1.1"));
}

#[test]
fn the_headline_has_only_the_newest_build() {
    let (headline, all) = pages([
        record("h2-playlist", "a", &[sound(5.55)]),
        record("h2-part", "a", &[sound(6.66)]),
        record("h2-playlist", "b", &[sound(7.77)]),
        record("tls-part", "c", &[sound(8.88)]),
    ]);
    assert!(headline.contains("7.77") && headline.contains("`b`") && !headline.contains("6.66"));
    assert!(all.contains("6.66") && all.contains("`a`") && !all.contains("5.55"));
}

#[test]
fn a_search_reports_its_bound_with_the_cpu_of_the_same_run() {
    let runs = [(900.0, 70.0), (1000.0, 50.0), (1100.0, 60.0)].map(|(viewers, cpu)| {
        let viewers =
            Figure { is_lower_bound: true, ..figure("pushed stream: viewers", viewers, "", None) };
        (vec![viewers, figure("pushed stream: edge's core used", cpu, "%", None)], Vec::new())
    });
    let (headline, _) = pages([record("production", "a", &runs)]);
    assert!(headline.contains("| at least 1000 |") && headline.contains("| 50 % | 70, 50, 60 |"));
}

#[test]
fn each_search_has_its_own_median_run() {
    let run = |[polling, pushed]: [f64; 2]| {
        let pushed = figure("pushed stream: viewers", pushed, "", None);
        (vec![figure("viewers", polling, "", None), pushed], Vec::new())
    };
    let runs = [[1026.0, 2263.0], [676.0, 2566.0], [496.0, 1739.0]].map(run);
    let medians = record("production", "a", &runs).rows.into_iter().map(|row| short(row.median));
    assert_eq!(Vec::from_iter(medians), ["676", "2263"]);
}

#[test]
fn figure_that_the_median_run_lacks_is_kept() {
    let mut runs =
        [1153.0, 1180.0, 781.0].map(|it| (vec![figure("viewers", it, "", None)], vec![]));
    runs[1].0.extend(sound(2.0).0);
    runs[2].0.extend(sound(3.0).0);
    let medians = record("production", "a", &runs).rows.into_iter().map(|row| short(row.median));
    assert_eq!(Vec::from_iter(medians), ["1153", "2.5"]);
}

#[test]
fn committed_pages_match_their_records() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("RESULTS.md");
    for (path, text) in Results::read(&page).unwrap().files(&page).unwrap() {
        let is_current = std::fs::read_to_string(&path).unwrap() == text;
        assert!(
            is_current,
            "{path:?} is outdated; run `bench measure --render --out bench/RESULTS.md`"
        );
    }
}

#[test]
fn numbers_keep_three_digits() {
    let all = [0.0, 0.0512, 1.0, 12.345, 99.94, 1234.5].map(short);
    assert_eq!(all, ["0", "0.051", "1", "12.3", "99.9", "1234"]);
}
