//! `?q=auto`: the edge chooses the rendition for FLV players, which cannot.
//!
//! In: what the viewer's connection takes. Out: switches among the renditions with the stream's video codec. While the
//! viewer is behind, its connection shows what the link carries. While it is not, nothing shows whether more would fit.
//! So a probe first fills its stream up towards the rate of the next rendition. Unlike that rendition, filler data is
//! left out whenever media waits.

use std::time::Duration;

use tokio::time::Instant;

use crate::protocols::push::switch::{Haste, Rung};
use crate::protocols::push::{Controls, Pilot};

/// Time for which a viewer must be behind before its rate counts: longer than a retransmission takes.
const WINDOW: Duration = Duration::from_secs(1);
/// Percentage of the measured rate that a lower rendition may take.
const USABLE_PERCENT: u64 = 80;
/// Time without falling behind before the first probe. It grows by half with each that fails.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
/// The longest such time.
const LONGEST_PAUSE: Duration = Duration::from_secs(120);
/// Percentage of the rate of the last window that a probe offers.
const OFFERED_PERCENT: u64 = 150;
/// Percentage of its best rate that counts as a rise.
const RISE_PERCENT: u64 = 110;
/// Time without a rise after which a probe has failed. BBR tries a higher rate every eight round trips.
const PLATEAU: Duration = Duration::from_secs(3);
/// A step up has failed if a step down follows within this time.
const TRIAL: Duration = Duration::from_secs(30);

/// The state of one viewer's choice. Pure.
#[derive(Debug)]
pub(super) struct Autopilot {
    /// Since when the rate is measured, and the bytes sent until then.
    window: (Instant, u64),
    /// The end of the last switch, probe, or window in which the viewer was behind.
    calm_since: Instant,
    pause: Duration,
    probe: Option<Probe>,
    stepped_up: Option<Instant>,
}

#[derive(Debug)]
struct Probe {
    goal_bps: u64,
    /// The rate of the last window.
    last_bps: u64,
    best: (u64, Instant),
}

#[derive(Debug, PartialEq, Eq)]
enum Reading {
    /// The viewer was behind for a whole window, and took this many bits per second.
    Behind(u64),
    /// It is time for a probe.
    Calm,
    /// The link has carried a probe.
    Spare,
}

impl Probe {
    fn offered_bps(&self) -> u64 {
        self.last_bps.min(self.goal_bps) * OFFERED_PERCENT / 100
    }

    /// Takes the rate of a window. Returns whether the link carries the goal, once that is known.
    fn add(&mut self, bps: u64, now: Instant) -> Option<bool> {
        // Buffers and whole chunks distort a single window.
        let mean_bps = bps.midpoint(std::mem::replace(&mut self.last_bps, bps));
        if mean_bps * 100 >= self.best.0 * RISE_PERCENT {
            self.best = (mean_bps, now);
        }
        let has_passed = mean_bps >= self.goal_bps;
        (has_passed || now - self.best.1 >= PLATEAU).then_some(has_passed)
    }
}

impl Autopilot {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            window: (now, 0),
            calm_since: now,
            pause: FIRST_PAUSE,
            probe: None,
            stepped_up: None,
        }
    }

    fn read(&mut self, sent_bytes: u64, caught_up: Instant, now: Instant) -> Option<Reading> {
        let (since, bytes_before) = self.window;
        let is_behind = caught_up < since;
        if !is_behind && self.probe.is_none() {
            self.window = (now, sent_bytes);
        } else if now - since >= WINDOW {
            (self.window, self.calm_since) = ((now, sent_bytes), now);
            let bps = (sent_bytes - bytes_before) * 8_000 / (now - since).as_millis() as u64;
            let Some(probe) = &mut self.probe else { return Some(Reading::Behind(bps)) };
            let has_passed = !is_behind && probe.add(bps, now)?;
            self.probe = None;
            if !has_passed {
                self.pause = LONGEST_PAUSE.min(self.pause * 3 / 2);
            }
            return has_passed.then_some(Reading::Spare);
        }
        let is_calm = now - self.calm_since >= self.pause;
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
                self.pause =
                    if has_failed { LONGEST_PAUSE.min(self.pause * 3) } else { FIRST_PAUSE };
                Some(lower)
            }
            Reading::Behind(_) => None,
            Reading::Calm => {
                let goal_bps = rungs[at.checked_sub(1)?].rate.average_bps * 100 / USABLE_PERCENT;
                // The rate of a young rendition is not known yet.
                let last_bps = rungs[at].rate.average_bps.max(goal_bps / 16);
                self.probe = Some(Probe { goal_bps, last_bps, best: (0, now) });
                None
            }
            Reading::Spare => {
                self.stepped_up = Some(now);
                Some(&rungs[at.checked_sub(1)?])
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
        if let Some(reading) = self.read(viewer.link.sent_bytes, viewer.link.caught_up, now) {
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
                let haste = if reading == Reading::Spare { Haste::Seamless } else { Haste::Now };
                viewer.switch(&rung.name, haste, now);
            }
        }
        viewer.link.filled_bps = self.probe.as_ref().map(Probe::offered_bps);
    }
}

#[cfg(test)]
mod tests {
    use media::manifest::BitRate;

    use super::*;

    /// Bytes that the socket and the link's queue take before the edge notices.
    const HIDDEN_BYTES: u64 = 48_000;

    #[derive(Debug, Default)]
    struct Trace {
        /// The second of each switch, and the rendition's kbit/s.
        switches: Vec<(u64, u64)>,
        probes: usize,
        /// The longest time that media needed to pass the link, after the first switch.
        delay_ms: u64,
    }

    /// A viewer on a link with this capacity at each millisecond.
    fn watch(seconds: u64, capacity_kbps: impl Fn(u64) -> u64) -> Trace {
        let rung = |kbps: u64| Rung {
            name: kbps.to_string(),
            rate: BitRate { peak_bps: kbps * 1200, average_bps: kbps * 1000 },
            tracks: Vec::new(),
        };
        let (rungs, start) = ([2500, 1000, 400].map(rung), Instant::now());
        let (mut pilot, mut at, mut trace) = (Autopilot::new(start), 0, Trace::default());
        let (mut sent, mut waiting, mut hidden, mut caught_up) = (0, 0, 0_u64, start);
        for tick in 1..seconds * 10 {
            let (now, kbps) =
                (start + Duration::from_millis(tick * 100), capacity_kbps(tick * 100));
            let filled_bps =
                pilot.probe.as_ref().filter(|_| waiting == 0).map_or(0, Probe::offered_bps);
            waiting += filled_bps.max(rungs[at].rate.average_bps) / 80;
            let taken = waiting.min(HIDDEN_BYTES - hidden + kbps * 1000 / 80);
            hidden = (hidden + taken).saturating_sub(kbps * 1000 / 80);
            (sent, waiting) = (sent + taken, waiting - taken);
            caught_up = if waiting == 0 { now } else { caught_up };
            if !trace.switches.is_empty() {
                trace.delay_ms = trace.delay_ms.max((hidden + waiting) * 8 / kbps.max(1));
            }
            let Some(reading) = pilot.read(sent, caught_up, now) else { continue };
            if let Some(rung) = pilot.choose(&reading, &rungs, at, now) {
                (at, waiting) = (rungs.iter().position(|it| it == rung).unwrap(), 0);
                trace.switches.push((tick / 10, rung.rate.average_bps / 1000));
            }
            trace.probes += usize::from(pilot.probe.is_some());
        }
        trace
    }

    #[test]
    fn link_that_suffices_changes_nothing() {
        assert_eq!(watch(600, |_| 2600).switches, []);
        assert_eq!(watch(600, |ms| if ms % 20_000 < 600 { 0 } else { 10_000 }).switches, []);
    }

    #[test]
    fn viewer_steps_down_at_once_and_up_one_by_one() {
        let fall = |ms| if (20_000..24_000).contains(&ms) { 800 } else { 10_000 };
        assert_eq!(watch(120, fall).switches, [(21, 400), (29, 1000), (37, 2500)]);
    }

    #[test]
    fn narrow_link_is_probed_ever_more_rarely_and_never_tried() {
        let trace = watch(1200, |_| 800);
        assert_eq!(trace.switches, [(1, 400)]);
        assert!((10..20).contains(&trace.probes) && trace.delay_ms < 600, "{trace:?}");
    }
}
