//! Arrival times for the publisher's congestion control (draft-holmer-rmcat-transport-wide-cc-extensions-01).

use std::collections::VecDeque;
use std::time::Instant;

use rtcp_types::{TWCC_MAX_REFERENCE_TIME, Twcc, TwccBuilder, TwccPacketStatus};

use crate::rtp::extend;
use crate::rtp::rtcp::{DELTA_US, REFERENCE_US};

/// Packets in one message, which then fits any path.
const MAX_REPORTED: usize = 400;
/// Missing packets in a row that are reported; a longer outage is skipped.
const MAX_GAP: u64 = 8_192;

#[derive(Debug)]
pub(super) struct Arrivals {
    start: Instant,
    /// The number of the first of `times_us`.
    first: Option<u64>,
    times_us: VecDeque<Option<i64>>,
    messages: u8,
}

impl Arrivals {
    pub(super) fn new(start: Instant) -> Self {
        Self { start, first: None, times_us: VecDeque::new(), messages: 0 }
    }

    pub(super) fn note(&mut self, number: u16, at: Instant) {
        let first = *self.first.get_or_insert(number.into());
        let number = extend(number, first);
        // It was reported as lost.
        let Some(mut place) = number.checked_sub(first) else { return };
        if place > MAX_GAP {
            (self.first, self.times_us, place) = (Some(number), VecDeque::new(), 0);
        }
        self.times_us.resize(self.times_us.len().max(place as usize + 1), None);
        let at_us = at.saturating_duration_since(self.start).as_micros() as i64;
        self.times_us[place as usize].get_or_insert(at_us);
    }

    pub(super) fn has_news(&self) -> bool {
        !self.times_us.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.times_us.len() >= MAX_REPORTED
    }

    /// The next message.
    pub(super) fn take(&mut self) -> Option<TwccBuilder> {
        let (first, reference) =
            (self.first?, self.times_us.iter().flatten().next()? / REFERENCE_US);
        let mut last_us = reference * REFERENCE_US;
        let status = |time_us: &Option<i64>| {
            let Some(time_us) = time_us else { return Some(TwccPacketStatus::NotReceived) };
            let delta = i16::try_from((time_us - last_us) / DELTA_US).ok()?;
            last_us += i64::from(delta) * DELTA_US;
            Some(TwccPacketStatus::Received { delta })
        };
        let statuses = Vec::from_iter(self.times_us.iter().take(MAX_REPORTED).map_while(status));
        self.times_us.drain(..statuses.len());
        (self.first, self.messages) =
            (Some(first + statuses.len() as u64), self.messages.wrapping_add(1));
        let reference = reference as u32 & TWCC_MAX_REFERENCE_TIME;
        Some(Twcc::builder(first as u16, reference, self.messages, &statuses, None))
    }
}
