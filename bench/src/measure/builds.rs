//! Two builds of the server, or one on two sets of cores, under the same load, in turn.
//!
//! In: their binaries and the measurements. Out: a table with the figures of both and their ratio. Each pair of
//! runs gives a ratio, whose median counts, so that a busy machine disturbs both builds alike.

use anyhow::{Context, Result, ensure};

use super::results::short;
use super::{Case, Figure, MeasureArgs, once};

const TABLE: &str =
    "| measurement | figure | old | new | new ÷ old | of each pair |\n|---|---|---|---|---|---|";

/// Figures of a run of the old build and of the one after it.
type Pair = [Vec<Figure>; 2];

/// Measures both builds; says whether every figure can be believed.
pub(super) fn compare(cases: &[&Case], old: &MeasureArgs, new: &MeasureArgs) -> Result<bool> {
    let mut believed = true;
    let mut rows = Vec::new();
    for case in cases {
        let count = new.runs.min(case.max_runs);
        let mut pairs = Vec::new();
        for number in 1..=count {
            let mut pair = Pair::default();
            for (build, args) in [old, new].into_iter().enumerate() {
                eprintln!("{} {number}/{count}: {}", case.name, args.server.display());
                let (figures, problems) = once(case, &[], args).with_context(|| case.name)?;
                problems.iter().for_each(|problem| eprintln!("  {problem}"));
                believed &= problems.is_empty();
                pair[build] = figures;
            }
            pairs.push(pair);
        }
        rows.extend(table(case.name, &pairs)?);
    }
    println!("{TABLE}");
    rows.iter().for_each(|row| println!("{row}"));
    Ok(believed)
}

/// A row for each figure.
fn table(name: &str, pairs: &[Pair]) -> Result<Vec<String>> {
    let first = pairs.first().context("no runs")?;
    let row = |(index, figure): (usize, &Figure)| {
        let values = |build: usize| {
            let of_run = |pair: &Pair| pair[build].get(index).map(|figure| figure.value);
            pairs.iter().filter_map(of_run).collect::<Vec<_>>()
        };
        let (old, new) = (values(0), values(1));
        ensure!(old.len() == new.len(), "{name}: {} is missing in some runs", figure.name);
        let ratios: Vec<f64> = new.iter().zip(&old).map(|(new, old)| new / old).collect();
        let all = ratios.iter().map(|ratio| short(*ratio)).collect::<Vec<_>>().join(", ");
        let [old, new, ratio] = [old, new, ratios].map(|values| short(median(values)));
        let (figure, unit) = (&figure.name, figure.unit);
        let row = format!("| {name} | {figure} | {old} {unit} | {new} {unit} | {ratio} | {all} |");
        Ok(row.replace("  ", " "))
    };
    first[0].iter().enumerate().map(row).collect()
}

pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::super::cases::figure;
    use super::*;

    #[test]
    fn ratio_is_the_median_of_pairs() {
        let figures = |value| vec![figure("home", value, "s", None)];
        let pairs = [(1.0, 2.0), (4.0, 4.4), (2.0, 1.0)].map(|(a, b)| [figures(a), figures(b)]);
        let rows = table("ingest", &pairs).unwrap();
        assert_eq!(rows, ["| ingest | home | 2 s | 2 s | 1.1 | 2, 1.1, 0.5 |"]);
    }
}
