//! `?q=auto`: the edge chooses the rendition for FLV players, which cannot.
//!
//! In: what the viewer's connection takes. Out: switches among the renditions with the stream's video codec. While the
//! viewer is behind, its connection shows what the link carries. While it is not, nothing shows whether more would fit.
//! So a probe first fills its stream up towards the rate of the highest rendition. Unlike a rendition, filler data is
//! left out whenever media waits. Where the codec has no filler data, the next rendition is simply tried.

use std::time::Duration;

use media::codec::nal::NalCodec;
use media::manifest::Manifest;
use media::track::TrackId;
use tokio::time::Instant;

use crate::protocols::push::switch::{Haste, Rung};
use crate::protocols::push::{Controls, Pilot};

/// Time for which a viewer must be behind before its rate counts: longer than a retransmission takes.
const WINDOW: Duration = Duration::from_secs(1);
/// Percentage of its rendition's rate from which a viewer must be behind for [`PATIENT_WINDOWS`]. BBR pauses every ten
/// seconds, and a large key frame leaves no slack.
const NEARLY_PERCENT: u64 = 70;
const PATIENT_WINDOWS: u32 = 3;
/// Percentage of the measured rate that a rendition may take.
const USABLE_PERCENT: u64 = 80;
/// Time without falling behind before the first probe after a step down. It grows by half with each that fails.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
/// The longest such time.
const LONGEST_PAUSE: Duration = Duration::from_secs(120);
/// Percentage of its offer that a link must have taken for a probe to double it. A larger offer to a full link would
/// only delay the media behind it.
const TAKEN_PERCENT: u64 = 90;
/// Percentage of its goal that a probe offers at most.
const MAX_OFFERED_PERCENT: u64 = 130;
/// Percentage of its best rate that counts as a rise.
const RISE_PERCENT: u64 = 110;
/// Time without a rise after which a probe ends. BBR tries a higher rate every eight round trips.
const PLATEAU: Duration = Duration::from_secs(3);
/// A step up has failed if a step down follows within this time.
const TRIAL: Duration = Duration::from_secs(30);

/// The renditions among which a viewer can move, the highest first: players fix their tracks and codecs at the start.
fn rungs(manifest: &Manifest) -> Vec<Rung> {
    let codec = manifest.config().and_then(|it| it.track(TrackId::Video)).map(|it| it.codec);
    let mut rungs = Rung::all(manifest);
    rungs.retain(|rung| codec.is_some() && rung.video().map(|it| it.codec) == codec);
    rungs
}

fn has_filler(rung: &Rung) -> bool {
    rung.video().is_some_and(|video| NalCodec::of(video.codec).is_some())
}

/// The rung with which a viewer begins: the best that needs at most `bps`. Without that, the lowest if a probe can
/// find the right one within seconds.
pub(super) fn first(manifest: &Manifest, bps: Option<u64>) -> Option<Rung> {
    let rungs = rungs(manifest);
    Rung::fitting(&rungs, bps.or(has_filler(rungs.first()?).then_some(0))?).cloned()
}

/// The state of one viewer's choice. Pure.
#[derive(Debug)]
pub(super) struct Autopilot {
    /// Since when the rate is measured, and the bytes sent until then.
    window: (Instant, u64),
    /// The end of the last switch, probe, or window in which the viewer was behind.
    calm_since: Instant,
    /// Windows in a row in which it was behind.
    behind_windows: u32,
    /// Zero until the first probe.
    pause: Duration,
    probe: Option<Probe>,
    /// The last step up that followed a step down.
    returned: Option<Instant>,
    has_fallen: bool,
}

#[derive(Debug)]
struct Probe {
    goal_bps: u64,
    /// The rate to which the stream is filled up.
    offered_bps: u64,
    /// The rate of the last window.
    last_bps: u64,
    /// The rate after its last rise, and when that was.
    best: (u64, Instant),
}

#[derive(Debug, PartialEq, Eq)]
enum Reading {
    /// The viewer was behind for a whole window, and took this many bits per second.
    Behind(u64),
    /// It is time for a probe.
    Calm,
    /// A probe has found that the link carries this many.
    Carries(u64),
}

impl Reading {
    /// How to leave `current`. Leaving at once skips up to a key frame interval, which is worse than a short delay.
    fn haste(&self, current: &Rung) -> Haste {
        match *self {
            Self::Behind(bps) if bps < nearly_bps(current) => Haste::Now,
            _ => Haste::Seamless,
        }
    }
}

fn nearly_bps(rung: &Rung) -> u64 {
    rung.needed_bps() * NEARLY_PERCENT / 100
}

impl Probe {
    fn new(from_bps: u64, goal_bps: u64, now: Instant) -> Self {
        let mut probe = Self { goal_bps, offered_bps: 0, last_bps: from_bps, best: (0, now) };
        probe.raise(from_bps);
        probe
    }

    fn raise(&mut self, taken_bps: u64) {
        if taken_bps * 100 >= self.offered_bps * TAKEN_PERCENT {
            self.offered_bps = (2 * taken_bps).min(self.goal_bps * MAX_OFFERED_PERCENT / 100);
        }
    }

    /// Takes the rate of a window. Returns what the link carries, once that is known.
    fn add(&mut self, bps: u64, now: Instant) -> Option<u64> {
        self.raise(bps);
        // Buffers and whole chunks distort a single window.
        let mean_bps = bps.midpoint(std::mem::replace(&mut self.last_bps, bps));
        if mean_bps * 100 >= self.best.0 * RISE_PERCENT {
            self.best = (mean_bps, now);
        }
        (mean_bps >= self.goal_bps || now - self.best.1 >= PLATEAU).then_some(mean_bps)
    }
}

impl Autopilot {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            window: (now, 0),
            calm_since: now,
            behind_windows: 0,
            pause: Duration::ZERO,
            probe: None,
            returned: None,
            has_fallen: false,
        }
    }

    fn read(&mut self, sent_bytes: u64, caught_up: Instant, now: Instant) -> Option<Reading> {
        let (since, bytes_before) = self.window;
        let is_behind = caught_up < since;
        if !is_behind && self.probe.is_none() {
            (self.window, self.behind_windows) = ((now, sent_bytes), 0);
        } else if now - since >= WINDOW {
            (self.window, self.calm_since) = ((now, sent_bytes), now);
            let bps = (sent_bytes - bytes_before) * 8_000 / (now - since).as_millis() as u64;
            self.behind_windows += u32::from(is_behind);
            let Some(probe) = &mut self.probe else { return Some(Reading::Behind(bps)) };
            let carried_bps = if is_behind { 0 } else { probe.add(bps, now)? };
            if carried_bps < probe.goal_bps {
                self.pause = LONGEST_PAUSE.min(self.pause * 3 / 2);
            }
            self.probe = None;
            return Some(Reading::Carries(carried_bps));
        }
        let is_calm = self.probe.is_none() && !is_behind && now - self.calm_since >= self.pause;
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
        let is_new = self.pause.is_zero();
        self.pause = self.pause.max(FIRST_PAUSE);
        let (higher, [current, lower @ ..]) = rungs.split_at_checked(at)? else { return None };
        let least_bps = if self.behind_windows < PATIENT_WINDOWS {
            nearly_bps(current)
        } else {
            current.rate.peak_bps
        };
        let next = match *reading {
            Reading::Behind(bps) if bps < least_bps => {
                let lower = Rung::fitting(lower, bps * USABLE_PERCENT / 100)?;
                let has_failed = self.returned.take().is_some_and(|up| now - up < TRIAL);
                self.pause =
                    if has_failed { LONGEST_PAUSE.min(self.pause * 3) } else { FIRST_PAUSE };
                self.has_fallen = true;
                return Some(lower);
            }
            Reading::Behind(_) => None,
            Reading::Calm if has_filler(current) => {
                let goal_bps = higher.first()?.needed_bps() * 100 / USABLE_PERCENT;
                // The rate of a young rendition is not known yet.
                let from_bps = current.rate.average_bps.max(goal_bps / 16);
                self.probe = Some(Probe::new(from_bps, goal_bps, now));
                None
            }
            Reading::Calm => higher.last().filter(|_| !is_new),
            Reading::Carries(bps) => {
                higher.iter().find(|rung| rung.needed_bps() * 100 / USABLE_PERCENT <= bps)
            }
        }?;
        self.returned = self.has_fallen.then_some(now);
        Some(next)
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
            let rungs = rungs(&viewer.switcher.manifest());
            // A rendition that is no longer listed carries the stream's own pictures.
            let at = rungs.iter().position(|rung| rung.name == viewer.rendition()).unwrap_or(0);
            if let Some(rung) = self.choose(&reading, &rungs, at, now) {
                viewer.switch(&rung.name, reading.haste(&rungs[at]), now);
            }
        }
        viewer.link.filled_bps = self.probe.as_ref().map(|probe| probe.offered_bps);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use media::codec::Codec;
    use media::manifest::BitRate;
    use media::track::{Params, Track};

    use super::*;

    /// Bytes that the socket and the link's queue take before the edge notices.
    const HIDDEN_BYTES: u64 = 48_000;

    #[derive(Debug, Default)]
    struct Trace {
        /// The second of each switch, and the rendition's kbit/s.
        switches: Vec<(u64, u64)>,
        /// Those of them that skip media.
        skips: usize,
        probes: usize,
        /// The longest time that media needed to pass the link.
        delay_ms: u64,
    }

    /// A viewer that begins with the rung at index `at`, on a link with this capacity at each millisecond.
    fn watch(
        codec: Codec,
        mut at: usize,
        seconds: u64,
        capacity_kbps: impl Fn(u64) -> u64,
    ) -> Trace {
        let rung = |kbps: u64| Rung {
            name: kbps.to_string(),
            rate: BitRate { peak_bps: kbps * 1200, average_bps: kbps * 1000 },
            tracks: vec![Track {
                id: TrackId::Video,
                codec,
                timescale: 1000,
                config: Bytes::new(),
                params: Params::Video { width: 16, height: 16 },
            }],
        };
        let (rungs, start) = ([2500, 1000, 400].map(rung), Instant::now());
        let (mut pilot, mut trace) = (Autopilot::new(start), Trace::default());
        let (mut sent, mut waiting, mut hidden, mut caught_up) = (0, 0, 0_u64, start);
        for tick in 1..seconds * 10 {
            let (now, kbps) =
                (start + Duration::from_millis(tick * 100), capacity_kbps(tick * 100));
            let filled_bps =
                pilot.probe.as_ref().filter(|_| waiting == 0).map_or(0, |it| it.offered_bps);
            waiting += filled_bps.max(rungs[at].rate.average_bps) / 80;
            let taken = waiting.min(HIDDEN_BYTES - hidden + kbps * 1000 / 80);
            hidden = (hidden + taken).saturating_sub(kbps * 1000 / 80);
            (sent, waiting) = (sent + taken, waiting - taken);
            caught_up = if waiting == 0 { now } else { caught_up };
            trace.delay_ms = trace.delay_ms.max((hidden + waiting) * 8 / kbps.max(1));
            let Some(reading) = pilot.read(sent, caught_up, now) else { continue };
            if let Some(rung) = pilot.choose(&reading, &rungs, at, now) {
                trace.skips += usize::from(reading.haste(&rungs[at]) == Haste::Now);
                (at, waiting) = (rungs.iter().position(|it| it == rung).unwrap(), 0);
                trace.switches.push((tick / 10, rung.rate.average_bps / 1000));
            }
            trace.probes += usize::from(pilot.probe.is_some());
        }
        trace
    }

    #[test]
    fn link_that_suffices_changes_nothing() {
        assert_eq!(watch(Codec::Avc, 0, 600, |_| 2600).switches, []);
        let outages = |ms| if ms % 20_000 < 600 { 0 } else { 10_000 };
        assert_eq!(watch(Codec::Avc, 0, 600, outages).switches, []);
    }

    #[test]
    fn link_that_is_a_little_too_slow_is_left_only_if_that_lasts() {
        let dips = |ms| if ms % 10_000 < 2_500 { 2_000 } else { 10_000 };
        assert_eq!(watch(Codec::Avc, 0, 60, dips).switches, []);
        let trace = watch(Codec::Avc, 0, 60, |_| 2_000);
        assert!(matches!(trace.switches[..], [(3..=4, 1000)]) && trace.skips == 0, "{trace:?}");
    }

    #[test]
    fn low_start_is_left_in_one_step_for_what_fits() {
        for (link, rendition, within_s) in [(10_000, 2500, 5), (2_000, 1000, 8)] {
            let trace = watch(Codec::Avc, 2, 300, |_| link);
            let is_right = |(second, kbps)| kbps == rendition && second <= within_s;
            assert!(matches!(trace.switches[..], [only] if is_right(only)), "{trace:?}");
        }
    }

    #[test]
    fn viewer_steps_down_at_once_and_returns_whenever_the_fall_ends() {
        for end_s in 24..50 {
            let fall = |ms| if (20_000..end_s * 1000).contains(&ms) { 800 } else { 10_000 };
            let trace = watch(Codec::Avc, 0, 120, fall);
            assert_eq!(trace.skips, 1);
            let is_back = |second| (end_s..end_s + 20).contains(&second);
            assert!(
                matches!(trace.switches[..], [(21, 400), (second, 2500)] if is_back(second)),
                "{end_s}: {trace:?}"
            );
        }
    }

    #[test]
    fn narrow_link_is_probed_ever_more_rarely_and_never_tried() {
        let trace = watch(Codec::Avc, 2, 1200, |_| 800);
        assert_eq!(trace.switches, []);
        assert!((10..20).contains(&trace.probes) && trace.delay_ms < 600, "{trace:?}");
    }

    #[test]
    fn codec_without_filler_data_tries_each_rendition_ever_more_rarely() {
        let trace = watch(Codec::Av1, 2, 60, |_| 10_000);
        assert_eq!((trace.switches, trace.probes), (vec![(4, 1000), (8, 2500)], 0));
        let trials = watch(Codec::Av1, 2, 600, |_| 800).switches.len() / 2;
        assert!((4..10).contains(&trials), "{trials}");
    }
}
