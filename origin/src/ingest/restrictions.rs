//! What the configuration forbids a push: more than `room.max_bitrate`, and what an earlier release did not do.

use base::{Reason, Refusal, Release};
use config::Config;
use media::codec::Codec;
use media::packet::{Packet, Unusable};
use media::track::TrackId;
use tokio::time::Instant;

use super::queue::IngestMessage;

/// Seconds at the limit that a new push may send at once.
const FIRST_CREDIT_S: f64 = 4.0;
/// Seconds of unused rate that are saved, so that an encoder may catch up after an outage.
const MAX_CREDIT_S: f64 = 20.0;

#[derive(Debug, Default)]
pub(crate) struct Restrictions {
    bitrate: Option<Budget>,
    /// Whether MPEG-TS is read as by 0.2.0.
    is_legacy_srt: bool,
}

#[derive(Debug)]
struct Budget {
    bps: u64,
    credit_s: f64,
    at: Instant,
}

impl Restrictions {
    pub(crate) fn new(config: &Config, release: Release, protocol: &str) -> Self {
        let is_legacy_srt = protocol == "srt" && release < Release::V0_3;
        Self { is_legacy_srt, ..Self::of_bitrate(*config.room.max_bitrate) }
    }

    fn of_bitrate(bps: u64) -> Self {
        let budget = || Budget { bps, credit_s: FIRST_CREDIT_S, at: Instant::now() };
        Self { bitrate: (bps > 0).then(budget), ..Self::default() }
    }

    /// Counts media against the bitrate limit.
    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), Refusal> {
        let Some(Budget { bps, credit_s, at }) = &mut self.bitrate else { return Ok(()) };
        let now = Instant::now();
        let earned_s = (now - std::mem::replace(at, now)).as_secs_f64();
        *credit_s = MAX_CREDIT_S.min(*credit_s + earned_s) - bytes as f64 * 8.0 / *bps as f64;
        if *credit_s >= 0.0 {
            return Ok(());
        }
        let why =
            format!("the stream exceeds the limit of {} kbit/s; lower its bitrate", *bps / 1000);
        Err(Refusal::new(Reason::RateLimited("max_bitrate"), why))
    }

    /// The program that a query chooses. 0.2.0 left this parameter to the back-end.
    pub(crate) fn program(&self, query: &str) -> Option<u16> {
        let value = query.split('&').find_map(|pair| pair.strip_prefix("program="))?;
        // No program has the number 0, so the push is refused with the list of programs.
        (!self.is_legacy_srt).then(|| value.parse().unwrap_or(0))
    }

    /// Applies to what no transcoder has taken. 0.2.0 replaced these codecs with silence, and players that lack them
    /// would lose the video too.
    pub(super) fn filter(&self, message: IngestMessage) -> IngestMessage {
        match message {
            IngestMessage::Packet(Packet::Config { codec, .. } | Packet::Frame { codec, .. })
                if self.is_legacy_srt
                    && matches!(codec, Codec::Ac3 | Codec::Eac3 | Codec::Opus) =>
            {
                let name = format!("{} over SRT with compat.release below 0.3", codec.title());
                let reason = Unusable::Unsupported(name.into());
                Packet::Unusable { kind: TrackId::Audio, track: 0, reason }.into()
            }
            message => message,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The first second in which a push with these bitrates is refused at a limit of 1 Mbit/s.
    async fn refused_at(kbps: impl Fn(usize) -> usize) -> Option<usize> {
        let mut restrictions = Restrictions::of_bitrate(1_000_000);
        for second in 0..600 {
            tokio::time::advance(Duration::from_secs(1)).await;
            if restrictions.charge(kbps(second) * 125).is_err() {
                return Some(second);
            }
        }
        None
    }

    #[test]
    fn program_is_chosen_only_in_a_cluster_of_this_release() {
        let program =
            |release, query| Restrictions::new(&Config::default(), release, "srt").program(query);
        assert_eq!(program(Release::V0_3, "token=a&program=2"), Some(2));
        assert_eq!(program(Release::V0_3, "program=two"), Some(0));
        assert_eq!(program(Release::V0_3, "token=a"), None);
        assert_eq!(program(Release::V0_2, "token=a&program=2"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn sustained_excess_is_refused_but_catching_up_is_not() {
        assert_eq!(refused_at(|_| 2_000).await, Some(4));
        assert_eq!(refused_at(|second| if second % 10 == 9 { 9_900 } else { 0 }).await, None);
        assert_eq!(refused_at(|second| if second < 300 { 0 } else { 2_000 }).await, Some(319));
    }
}
