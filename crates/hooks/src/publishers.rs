//! Publishers that have left, for the callbacks of their recordings.
//!
//! Other servers report a recording with its publisher's stream name and query. These may be secret, so they stay in
//! the memory of the origin that admitted the publisher, and that origin sends the callback.

use std::collections::VecDeque;
use std::ops::Range;

use base::RoomId;

use crate::{Event, Hooks, Kind, QUEUE};

/// Time for which a publisher is remembered. A recording is ready within minutes, unless its store is down.
const KEPT_MS: u64 = 86_400_000;

/// The latest last.
#[derive(Default)]
pub(crate) struct Publishers(VecDeque<Publisher>);

struct Publisher {
    room: RoomId,
    span_ms: Range<u64>,
    event: Event,
}

impl Publishers {
    pub(crate) fn add(&mut self, room: RoomId, span_ms: Range<u64>, event: Event) {
        let is_old = |it: &Publisher| it.span_ms.end + KEPT_MS < span_ms.end;
        while self.0.len() >= QUEUE || self.0.front().is_some_and(is_old) {
            self.0.pop_front();
        }
        self.0.push_back(Publisher { room, span_ms, event });
    }

    /// The last one in `room` during `span_ms`.
    fn find(&self, room: &RoomId, span_ms: &Range<u64>) -> Option<&Event> {
        let overlaps = |own: &Range<u64>| own.start < span_ms.end && span_ms.start < own.end;
        let found = self.0.iter().rfind(|it| it.room == *room && overlaps(&it.span_ms));
        found.map(|it| &it.event)
    }
}

impl Hooks {
    /// Whether the back-end expects a [`Kind::Recording`] event to name its publisher and its file.
    #[must_use]
    pub fn is_about_file(&self, event: &Event) -> bool {
        let (format, mut endpoints) = (self.shared.config.format, self.shared.endpoints.of(event));
        endpoints.any(|it| format.is_file_event(it) && format.has_request(it, event))
    }

    /// Sends the event of a recording of `room` with its publisher. Returns false if this node did not admit one.
    #[must_use]
    pub fn notify_with_publisher(
        &self,
        room: &RoomId,
        file: &str,
        detail: &serde_json::Value,
    ) -> bool {
        let time = |key| detail[key].as_u64().unwrap_or(0);
        let span_ms = time("start_unix_ms")..time("end_unix_ms");
        let Some(publisher) = self.shared.publishers.lock().find(room, &span_ms).cloned() else {
            return false;
        };
        self.notify(Event {
            kind: Kind::Recording,
            app: room.app().to_owned(),
            name: room.name().to_owned(),
            text: file.to_owned(),
            detail: Some(detail.clone()),
            ..publisher
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_gets_its_last_publisher_and_not_the_next_broadcasts() {
        let (mut all, room) = (Publishers::default(), |name| RoomId::parse(name).unwrap());
        for (name, span_ms, key) in
            [("l/a", 0..10, "1"), ("l/a", 12..20, "2"), ("l/b", 0..25, "3"), ("l/a", 90..95, "4")]
        {
            all.add(room(name), span_ms, Event::new(Kind::Publish, "l", key));
        }
        let key = |span_ms| all.find(&room("l/a"), &span_ms).map(|it| it.name.as_str());
        assert_eq!([key(1..21), key(91..94), key(30..80)], [Some("2"), Some("4"), None]);
        all.add(room("l/c"), 0..KEPT_MS + 50, Event::new(Kind::Publish, "l", "5"));
        assert_eq!(all.0.len(), 2);
    }
}
