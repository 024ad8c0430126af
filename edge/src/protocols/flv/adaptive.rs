//! `?q=auto`: the edge chooses the rendition for FLV players, which cannot.
//!
//! In: what the viewer's connection takes. Out: switches among the renditions with the stream's video codec. While the
//! viewer is behind, its connection shows what the link carries. While it is not, nothing shows whether more would fit,
//! so a step up is a trial, and failed trials become rarer.

use std::time::Duration;

use tokio::time::Instant;

use crate::protocols::push::switch::{Haste, Rung};
use crate::protocols::push::{Controls, Pilot};

/// Time for which a viewer must be behind before its rate counts: longer than a retransmission takes.
const WINDOW: Duration = Duration::from_secs(1);
/// Percentage of the measured rate that a lower rendition may take.
const USABLE_PERCENT: u64 = 80;
/// Time without falling behind before the first step up. It doubles with each that fails.
const FIRST_TRIAL: Duration = Duration::from_secs(10);
/// The longest such time.
const RAREST_TRIAL: Duration = Duration::from_secs(320);
/// A step up has failed if a step down follows within this time.
const TRIAL: Duration = Duration::from_secs(30);

/// The state of one viewer's choice. Pure.
#[derive(Debug)]
pub(super) struct Autopilot {
    /// Since when the rate is measured, and the bytes sent until then.
    window: (Instant, u64),
    /// The last switch, or the end of the last window in which the viewer was behind.
    calm_since: Instant,
    trial_after: Duration,
    stepped_up: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Reading {
    /// The viewer was behind for a whole window, and took this many bits per second.
    Behind(u64),
    /// It is time to try more.
    Calm,
}

impl Autopilot {
    pub(super) fn new(now: Instant) -> Self {
        Self { window: (now, 0), calm_since: now, trial_after: FIRST_TRIAL, stepped_up: None }
    }

    fn read(&mut self, sent_bytes: u64, caught_up: Instant, now: Instant) -> Option<Reading> {
        let (since, bytes_before) = self.window;
        if caught_up >= since {
            self.window = (now, sent_bytes);
        } else if now - since >= WINDOW {
            (self.window, self.calm_since) = ((now, sent_bytes), now);
            return Some(Reading::Behind(
                (sent_bytes - bytes_before) * 8_000 / (now - since).as_millis() as u64,
            ));
        }
        let is_calm = now - self.calm_since >= self.trial_after;
        is_calm.then(|| self.calm_since = now).map(|()| Reading::Calm)
    }

    /// The rung to go to from that at index `at`.
    fn choose<'a>(
        &mut self,
        reading: &Reading,
        rungs: &'a [Rung],
        at: usize,
        now: Instant,
    ) -> Option<&'a Rung> {
        match *reading {
            Reading::Behind(bps) if bps < rungs[at].rate.average_bps => {
                let lower = Rung::fitting(&rungs[at + 1..], bps * USABLE_PERCENT / 100)?;
                let has_failed = self.stepped_up.take().is_some_and(|up| now - up < TRIAL);
                self.trial_after =
                    if has_failed { RAREST_TRIAL.min(self.trial_after * 2) } else { FIRST_TRIAL };
                Some(lower)
            }
            Reading::Behind(_) => None,
            Reading::Calm => {
                let higher = &rungs[at.checked_sub(1)?];
                self.stepped_up = Some(now);
                Some(higher)
            }
        }
    }
}

impl Pilot for Autopilot {
    fn tend(&mut self, viewer: &mut Controls<'_>, now: Instant) {
        if viewer.switcher.is_switching() {
            // A viewer that waits for a key frame takes nothing, whatever its link.
            (self.window, self.calm_since) = ((now, viewer.link.sent_bytes), now);
            return;
        }
        let Some(reading) = self.read(viewer.link.sent_bytes, viewer.link.caught_up, now) else {
            return;
        };
        let manifest = viewer.switcher.manifest();
        // Players fix their tracks and codecs at the start.
        let codec = |tracks: &[media::track::Track]| tracks.first().map(|track| track.codec);
        let mut rungs = Rung::all(&manifest);
        rungs.retain(|rung| {
            Some(codec(&rung.tracks)) == manifest.config().map(|it| codec(&it.tracks))
        });
        // A rendition that is no longer listed carries the stream's own pictures.
        let at = rungs.iter().position(|rung| rung.name == viewer.rendition()).unwrap_or(0);
        if let Some(rung) = rungs.get(at).and_then(|_| self.choose(&reading, &rungs, at, now)) {
            viewer.link.speeds_up = reading == Reading::Calm;
            viewer.switch(
                &rung.name,
                if reading == Reading::Calm { Haste::Seamless } else { Haste::Now },
                now,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use media::manifest::BitRate;

    use super::*;

    /// The times in seconds at which a viewer switches, and to what, on a link with this capacity at each millisecond.
    fn switches(seconds: u64, capacity_kbps: impl Fn(u64) -> u64) -> Vec<(u64, u64)> {
        let rung = |kbps: u64| Rung {
            name: kbps.to_string(),
            rate: BitRate { peak_bps: kbps * 1200, average_bps: kbps * 1000 },
            tracks: Vec::new(),
        };
        let (rungs, start) = ([2500, 1000, 400].map(rung), Instant::now());
        let (mut pilot, mut at, mut found) = (Autopilot::new(start), 0, Vec::new());
        let (mut sent, mut waiting, mut caught_up) = (0, 0, start);
        for tick in 1..seconds * 10 {
            let now = start + Duration::from_millis(tick * 100);
            waiting += rungs[at].rate.average_bps / 80;
            let taken = waiting.min(capacity_kbps(tick * 100) * 1000 / 80);
            (sent, waiting) = (sent + taken, waiting - taken);
            caught_up = if waiting == 0 { now } else { caught_up };
            let reading = pilot.read(sent, caught_up, now);
            if let Some(rung) = reading.and_then(|reading| pilot.choose(&reading, &rungs, at, now))
            {
                (at, waiting) = (rungs.iter().position(|it| it == rung).unwrap(), 0);
                found.push((tick / 10, rung.rate.average_bps / 1000));
            }
        }
        found
    }

    #[test]
    fn link_that_suffices_changes_nothing() {
        assert_eq!(switches(600, |_| 2600), []);
        assert_eq!(switches(600, |ms| if ms % 20_000 < 600 { 0 } else { 10_000 }), []);
    }

    #[test]
    fn viewer_steps_down_at_once_and_up_one_by_one() {
        let fall = |ms| if (20_000..28_000).contains(&ms) { 800 } else { 10_000 };
        assert_eq!(switches(120, fall), [(21, 400), (31, 1000), (41, 2500)]);
    }

    #[test]
    fn failed_trials_become_rarer() {
        let ups = switches(1200, |_| 800).into_iter().filter(|(_, kbps)| *kbps == 1000);
        assert_eq!(Vec::from_iter(ups.map(|(second, _)| second)), [11, 32, 73, 154, 315, 636, 957]);
    }
}
