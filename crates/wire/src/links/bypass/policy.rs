//! When to leave the direct path, and when to return to it. Pure.
//!
//! Time is counted in checks, so a pause of this process is not taken for a failure of the path.

use std::time::Duration;

/// Interval of checks and probes while a path is in doubt or bypassed.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Lost probes in a row that start a search. One in error costs little: it ends with the next response.
const MAX_LOST: u32 = 2;
/// Checks for which the direct path must work before it replaces a working bypass.
const RETURN_AFTER: u32 = 30;
/// Checks between searches; they double while none succeeds, as when the node is dead.
const FIRST_PAUSE: u32 = 5;
const MAX_PAUSE: u32 = 40;

/// What has arrived since the last check.
#[derive(Debug, Clone, Copy)]
pub(super) enum Responses {
    /// No bypass is in use: whether the node has responded.
    Direct(bool),
    /// Whether it has on each of the paths.
    Bypassed { bypass: bool, direct: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The path in use works.
    Working,
    /// It is silent.
    Silent,
    /// It has failed, and this is the number of the search to begin.
    Search(u32),
    /// The direct path is to be used again.
    Return,
}

#[derive(Debug, Default)]
pub(super) struct Policy {
    /// Checks without a response on the path in use.
    silent: u32,
    searches: u32,
    /// Checks until the next search.
    pause: u32,
    /// During a bypass: checks since the direct path began to work, and since it last responded.
    direct: Option<(u32, u32)>,
}

impl Policy {
    /// Judges a path with this round-trip time.
    pub(super) fn check(&mut self, responses: Responses, rtt: Duration) -> Verdict {
        let limit = MAX_LOST + 1 + rtt.div_duration_f32(CHECK_INTERVAL) as u32;
        let has_responded = match responses {
            Responses::Direct(direct) => direct,
            Responses::Bypassed { bypass, direct } => {
                self.direct = match self.direct {
                    known if direct => Some((known.map_or(0, |(working, _)| working + 1), 0)),
                    Some((working, lost)) if lost < MAX_LOST => Some((working + 1, lost + 1)),
                    _ => None,
                };
                let is_steady = self.direct.is_some_and(|(working, _)| working >= RETURN_AFTER);
                if direct && (is_steady || self.silent + 1 >= limit) {
                    *self = Self::default();
                    return Verdict::Return;
                }
                bypass
            }
        };
        if has_responded {
            *self = Self { direct: self.direct, ..Self::default() };
            return Verdict::Working;
        }
        self.silent = limit.min(self.silent + 1);
        self.pause = self.pause.saturating_sub(1);
        if self.silent < limit || self.pause > 0 {
            return Verdict::Silent;
        }
        self.pause = (FIRST_PAUSE << self.searches.min(8)).min(MAX_PAUSE);
        self.searches = self.searches.wrapping_add(1);
        Verdict::Search(self.searches.wrapping_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of the first 100 checks that lead to an action.
    fn actions(rtt_ms: u64, responses: impl Fn(u32) -> Responses) -> Vec<(u32, Verdict)> {
        let (mut policy, rtt) = (Policy::default(), Duration::from_millis(rtt_ms));
        let verdicts = (0..100).map(|check| (check, policy.check(responses(check), rtt)));
        verdicts.filter(|(_, it)| !matches!(it, Verdict::Working | Verdict::Silent)).collect()
    }

    #[test]
    fn searches_for_a_dead_node_become_rare() {
        let expected = [2, 7, 17, 37, 77].into_iter().zip((0..).map(Verdict::Search));
        assert_eq!(actions(0, |_| Responses::Direct(false)), Vec::from_iter(expected));
    }

    #[test]
    fn long_round_trip_is_no_failure() {
        assert_eq!(actions(400, |check| Responses::Direct(check % 7 == 6)), []);
    }

    #[test]
    fn flapping_path_does_not_replace_a_bypass() {
        let flapping = |check| Responses::Bypassed { bypass: true, direct: check % 25 < 20 };
        assert_eq!(actions(0, flapping), []);
        let lossy = |check| Responses::Bypassed { bypass: true, direct: check % 10 < 8 };
        assert_eq!(actions(0, lossy)[0], (RETURN_AFTER, Verdict::Return));
    }

    #[test]
    fn failed_bypass_gives_way_at_once() {
        let only_direct = |_| Responses::Bypassed { bypass: false, direct: true };
        assert_eq!(actions(0, only_direct)[0], (2, Verdict::Return));
    }
}
