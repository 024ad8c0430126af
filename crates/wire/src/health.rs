//! Health of a stream: the severity of its warnings, and the status that they add up to. Variants are append only.

use serde::{Deserialize, Serialize};

/// Effect of a fault on viewers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// They do not notice it.
    Info,
    /// The stream is worse than it could be, or does not play for some.
    #[default]
    Warning,
    /// The stream stalls or lacks a track for all.
    Error,
}

impl Severity {
    /// The word in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// Something wrong with a push that is served all the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// Its name, for programs.
    pub code: String,
    /// The problem and its remedy.
    pub text: String,
    /// Its effect on viewers.
    pub severity: Severity,
}

/// Quality of a publisher's connection, where its protocol measures it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uplink {
    /// Round-trip time, once it is measured.
    pub rtt_ms: Option<u32>,
    /// Packets of 1,000 that were lost in the last seconds, before retransmission.
    pub loss_permille: u16,
    /// Losses of the push that retransmission did not repair in time.
    pub unrecovered: u64,
    /// Time for which the receiver waits for retransmissions, if it is fixed.
    pub latency_ms: Option<u32>,
}

/// Status of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// There is none.
    #[default]
    Offline,
    /// No warning is above [`Severity::Info`].
    Good,
    /// The worst is a [`Severity::Warning`].
    Degraded,
    /// The worst is a [`Severity::Error`].
    Bad,
}

impl Health {
    /// The status of a room with these warnings.
    #[must_use]
    pub fn of(has_stream: bool, warnings: &[Warning]) -> Self {
        match warnings.iter().map(|warning| warning.severity).max() {
            _ if !has_stream => Self::Offline,
            None | Some(Severity::Info) => Self::Good,
            Some(Severity::Warning) => Self::Degraded,
            Some(Severity::Error) => Self::Bad,
        }
    }

    /// The word in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::Good => "good",
            Self::Degraded => "degraded",
            Self::Bad => "bad",
        }
    }
}
