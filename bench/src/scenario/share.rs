//! Shares of one scenario for several processes.
//!
//! Pure. In: options. Out: those of one process. The first one publishes and watches the server's processes;
//! viewers and messages are dealt out evenly. All shares together are the scenario.

use super::Options;

impl Options {
    /// The share of process `index` of `count`.
    #[must_use]
    pub(crate) fn share(&self, index: u32, count: u32) -> Self {
        let count = count.max(1);
        let dealt = |total: Option<u32>| {
            total.map(|total| total / count + u32::from(index < total % count))
        };
        let members = dealt(self.members);
        // By the members that are to send it: a user may send only so much.
        let talkers = match (members, self.members) {
            (Some(own), Some(all)) if all > 0 => f64::from(own) / f64::from(all),
            _ => 0.0,
        };
        let rate = |rate: Option<f64>| rate.map(|rate| rate * talkers);
        let is_first = index == 0;
        Self {
            flv: dealt(self.flv),
            wsflv: dealt(self.wsflv),
            stream: dealt(self.stream),
            hls: dealt(self.hls),
            llhls: dealt(self.llhls),
            rtmpplay: dealt(self.rtmpplay),
            members,
            chat_rate: rate(self.chat_rate),
            chat_window: dealt(self.chat_window),
            like_rate: rate(self.like_rate),
            gift_rate: rate(self.gift_rate),
            publishers: self.publishers.filter(|_| is_first),
            // Processes without publishers watch the same rooms.
            rooms: match self.publishers {
                Some(publishers @ 1..) if !is_first => Some(publishers),
                _ => self.rooms,
            },
            seed: Some(self.seed.unwrap_or(0).wrapping_add(index.into())),
            pid: if is_first { self.pid.clone() } else { Vec::new() },
            ramp: self
                .ramp
                .or_else(|| Some(f64::from(self.viewers()) / super::ARRIVALS_PER_SECOND)),
            ..self.clone()
        }
    }

    /// Viewers and members of all protocols.
    fn viewers(&self) -> u32 {
        let all =
            [self.flv, self.wsflv, self.stream, self.hls, self.llhls, self.rtmpplay, self.members];
        all.into_iter().flatten().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Scenario;
    use super::*;

    #[test]
    fn shares_add_up_to_the_scenario() {
        let text = "target = ['http://a']\nrtmp = 'rtmp://o'\npublishers = 3\nflv = 100\nmembers = 301\n\
                    chat_rate = 20\npid = [1]";
        let options: Options = toml::from_str(text).unwrap();
        let whole = Scenario::new(options.clone()).unwrap();
        let shares: Vec<_> =
            (0..3).map(|index| Scenario::share(options.share(index, 3)).unwrap()).collect();
        for (place, (_, viewers)) in whole.viewers.iter().enumerate() {
            let sum: u32 = shares.iter().map(|share| share.viewers[place].1).sum();
            assert_eq!(sum, *viewers);
        }
        for share in &shares {
            assert_eq!((&share.rooms, share.ramp), (&whole.rooms, whole.ramp));
        }
        let said: f64 = shares.iter().map(|share| share.talk.chat_rate).sum();
        assert!((said - 20.0).abs() < 1e-9, "{said}");
        assert_eq!(shares.iter().map(|share| share.publishers).collect::<Vec<_>>(), [3, 0, 0]);
        assert_eq!(shares.iter().map(|s| s.options.pid.len()).sum::<usize>(), 1);
    }

    #[test]
    fn a_small_crowd_leaves_some_without_work() {
        let options: Options = toml::from_str("target = ['http://a']\nflv = 1").unwrap();
        assert!(Scenario::share(options.share(1, 2)).unwrap().viewers.is_empty());
    }
}
