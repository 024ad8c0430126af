//! Figures, their targets, and the Markdown table of both.
//!
//! Pure. In: the figures of each seed, for Tidewater and the peer. Out: a line for each figure, with medians.

use crate::measure::builds::median;

pub(super) const HEAD: &str = "| row | figure | Tidewater | nginx-rtmp, BBR | target | result |\n\
                               |---|---|---|---|---|---|";

/// What a figure must be.
#[derive(Debug, Clone, Copy)]
pub(super) enum Target {
    /// The figure is for information.
    None,
    AtLeast(f64),
    AtMost(f64),
    /// Multiples of the peer's figure.
    AtLeastPeer(f64),
    AtMostPeer(f64),
}

/// One result of one trial.
#[derive(Debug, Clone)]
pub(super) struct Figure {
    name: String,
    /// Infinite for the time of something that never happened.
    value: f64,
    unit: &'static str,
    target: Target,
}

impl Figure {
    pub(super) fn new(name: &str, value: f64, unit: &'static str, target: Target) -> Self {
        Self { name: name.to_owned(), value, unit, target }
    }

    pub(super) fn percent(name: &str, share: f64, target: Target) -> Self {
        Self::new(name, share * 100.0, "%", target)
    }

    pub(super) fn ms(name: &str, micros: Option<u64>, target: Target) -> Self {
        Self::new(name, micros.map_or(f64::INFINITY, |micros| micros as f64 / 1e3), "ms", target)
    }

    fn text(&self, value: f64) -> String {
        let decimals = usize::from(self.unit == "%");
        match value.is_finite() {
            true => format!("{value:.decimals$} {}", self.unit).trim_end().to_owned(),
            false => "never".into(),
        }
    }

    /// The target in words, and whether `value` meets it, if that is known.
    fn judge(&self, value: f64, peer: Option<f64>) -> (String, Option<bool>) {
        let peer = peer.filter(|peer| peer.is_finite());
        match self.target {
            Target::None => (String::new(), None),
            Target::AtLeast(least) => (format!("≥ {}", self.text(least)), Some(value >= least)),
            Target::AtMost(most) => (format!("≤ {}", self.text(most)), Some(value <= most)),
            Target::AtLeastPeer(by) => (format!("≥ {by} × peer"), peer.map(|p| value >= by * p)),
            Target::AtMostPeer(by) => (format!("≤ {by} × peer"), peer.map(|p| value <= by * p)),
        }
    }
}

/// The lines of one row; `own` and `peer` have the figures of each seed.
pub(super) fn lines(mut title: &str, own: &[Vec<Figure>], peer: &[Vec<Figure>]) -> String {
    let mut lines = String::new();
    for figure in own.first().into_iter().flatten() {
        let over_seeds = |trials: &[Vec<Figure>]| {
            let same = trials.iter().flatten().filter(|other| other.name == figure.name);
            Some(median(same.map(|other| other.value).collect())).filter(|value| !value.is_nan())
        };
        let (value, peer) = (over_seeds(own).unwrap_or(f64::NAN), over_seeds(peer));
        let (target, is_met) = figure.judge(value, peer);
        let result = is_met.map_or("", |is_met| if is_met { "met" } else { "**missed**" });
        let (value, peer) = (figure.text(value), peer.map(|p| figure.text(p)).unwrap_or_default());
        let title = std::mem::take(&mut title);
        lines +=
            &format!("| {title} | {} | {value} | {peer} | {target} | {result} |\n", figure.name);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(delivered: f64, p99_ms: Option<u64>) -> Vec<Figure> {
        vec![
            Figure::percent("delivered", delivered, Target::AtLeast(99.0)),
            Figure::ms("p99", p99_ms.map(|ms| ms * 1000), Target::AtMostPeer(1.1)),
        ]
    }

    #[test]
    fn medians_are_compared_with_targets() {
        let own = [trial(0.0, None), trial(1.0, Some(100)), trial(0.995, Some(230))];
        assert_eq!(
            lines("row", &own, &[trial(1.0, Some(200))]),
            "| row | delivered | 99.5 % | 100.0 % | ≥ 99.0 % | met |\n\
             |  | p99 | 230 ms | 200 ms | ≤ 1.1 × peer | **missed** |\n"
        );
    }

    #[test]
    fn a_relative_target_needs_the_peer() {
        assert_eq!(
            lines("row", &[trial(0.0, None)], &[]),
            "| row | delivered | 0.0 % |  | ≥ 99.0 % | **missed** |\n\
             |  | p99 | never |  | ≤ 1.1 × peer |  |\n"
        );
    }
}
