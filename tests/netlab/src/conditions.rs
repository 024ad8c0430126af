//! The properties of one direction of a link, and their text form.

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// Extra delay of a reordered packet.
pub const REORDER_DELAY: Duration = Duration::from_millis(5);

/// What a link does to the packets of one direction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Conditions {
    /// One way.
    pub delay: Duration,
    /// Share of packets that are lost; with `burst`, share of the time.
    pub loss: f64,
    /// Length of an outage; zero for random loss.
    pub burst: Duration,
    /// Greatest extra delay. Packets keep their order.
    pub jitter: Duration,
    /// Share of packets that arrive [`REORDER_DELAY`] late, after later ones.
    pub reordered: f64,
    /// Rate of the bottleneck, IP headers included. Above zero.
    pub bits_per_second: f64,
    /// Depth of the bottleneck's drop-tail queue, as the time that it takes to drain.
    pub queue: Duration,
    /// Larger IP packets are dropped without an ICMP message, as in many tunnels.
    pub mtu: usize,
}

impl Conditions {
    /// Ethernet without delay, loss or a rate limit.
    pub const CLEAN: Self = Self {
        delay: Duration::ZERO,
        loss: 0.0,
        burst: Duration::ZERO,
        jitter: Duration::ZERO,
        reordered: 0.0,
        bits_per_second: f64::INFINITY,
        queue: Duration::from_millis(150),
        mtu: 1500,
    };
    /// Loses every packet.
    pub const CUT: Self = Self::CLEAN.loss(1.0);

    /// A link with this round trip, if it is set in both directions.
    #[must_use]
    pub const fn round_trip_ms(ms: u64) -> Self {
        Self { delay: Duration::from_micros(ms * 500), ..Self::CLEAN }
    }

    /// With this share of packets lost.
    #[must_use]
    pub const fn loss(self, loss: f64) -> Self {
        Self { loss, ..self }
    }

    /// With a bottleneck of this many Mbit/s.
    #[must_use]
    pub const fn mbit(self, mbit: f64) -> Self {
        Self { bits_per_second: mbit * 1e6, ..self }
    }
}

/// Words such as `delay_ms=40 loss_percent=2`. Other properties are those of [`Conditions::CLEAN`].
impl FromStr for Conditions {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut conditions = Self::CLEAN;
        for word in text.split_whitespace() {
            let (key, value) = word.split_once('=').unwrap_or((word, ""));
            let least = if matches!(key, "kbit" | "mtu") { 1.0 } else { 0.0 };
            let most = if key.ends_with("_percent") { 100.0 } else { 1e8 };
            let value: f64 =
                value.parse().with_context(|| format!("{word:?} is not KEY=NUMBER"))?;
            ensure!((least..=most).contains(&value), "{word:?} is not from {least} to {most}");
            let time = Duration::from_secs_f64(value / 1000.0);
            match key {
                "delay_ms" => conditions.delay = time,
                "loss_percent" => conditions.loss = value / 100.0,
                "burst_ms" => conditions.burst = time,
                "jitter_ms" => conditions.jitter = time,
                "reordered_percent" => conditions.reordered = value / 100.0,
                "kbit" => conditions.bits_per_second = value * 1000.0,
                "queue_ms" => conditions.queue = time,
                "mtu" => conditions.mtu = value as usize,
                _ => bail!("unknown condition {key:?}; see netlab --help"),
            }
        }
        Ok(conditions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_or_refused_by_name() {
        let read: Conditions = "delay_ms=40 loss_percent=2\tkbit=500 mtu=1280\r".parse().unwrap();
        let expected = Conditions::round_trip_ms(80).loss(0.02).mbit(0.5);
        assert_eq!(read, Conditions { mtu: 1280, ..expected });
        for word in ["kbit=0", "loss_percent=101", "delay_ms=-1", "delay_ms=NaN", "mtu", "rtt=1"] {
            let error = word.parse::<Conditions>().unwrap_err().to_string();
            assert!(error.contains(&word[..3]), "{error}");
        }
    }
}
