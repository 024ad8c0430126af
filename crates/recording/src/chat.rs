//! Chat and gifts of a replay, as members saw them in the end: without what moderators removed.
//!
//! In: the event store. Out: messages by time. A sweep copies them beside the media, which may be kept for longer
//! than events are.

use std::collections::{HashMap, HashSet};

use events::visibility::{self, Removal};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::events::{Cursor, ERASED_USER, EventFilter, EventKind, MAX_PAGE, Record};
use wire::room::Body;

use crate::Result;
use crate::index::{self, Index};
use crate::names::{Object, RecordingId};
use crate::store::Store;

/// Messages of one replay; later ones are left out.
const MAX_MESSAGES: usize = 200_000;
/// Pages of events read for one replay; later ones are left out.
const MAX_PAGES: usize = 4000;
/// Time after the end in which moderation still counts.
pub(crate) const MODERATION_MS: u64 = 300_000;

/// The event store.
pub trait Events: Send + Sync + 'static {
    /// The next [`MAX_PAGE`] records, by time.
    fn page<'a>(
        &'a self,
        filter: &'a EventFilter,
        after: Option<Cursor>,
    ) -> BoxFuture<'a, Result<Vec<Record>>>;
}

/// A chat message or a gift. Prices and orders are not for viewers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Its time, on the clock of `EXT-X-PROGRAM-DATE-TIME`.
    pub at_ms: u64,
    /// Id of the sender.
    pub user: String,
    /// Display name of the sender, where the event has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Text of a chat message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Kind of a gift.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gift: Option<String>,
    /// Number of gifts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

/// Reads the messages of a recording from the event store.
pub(crate) async fn collect(events: &dyn Events, index: &Index) -> Result<Vec<Message>> {
    let span = index.span_ms();
    let filter = EventFilter {
        since_unix_ms: span.start,
        until_unix_ms: span.end.saturating_add(MODERATION_MS),
        room: Some(index.id.room.clone()),
    };
    let (mut log, mut after) = (Log::default(), None);
    for _ in 0..MAX_PAGES {
        let page = events.page(&filter, after).await?;
        page.iter().for_each(|record| log.add(record, span.end));
        after = page.last().map(|record| record.cursor);
        if page.len() < usize::from(MAX_PAGE) {
            break;
        }
    }
    Ok(log.finish())
}

/// Removes messages from the copies of all recordings that are not under legal hold.
///
/// # Errors
/// If the store fails.
pub async fn erase(store: &Store, is_erased: impl Fn(&Message) -> bool) -> Result<()> {
    for room in index::rooms(store).await? {
        for broadcast in index::broadcasts(store, &room).await? {
            let id = RecordingId::new(&room, broadcast);
            let listed = store.objects(&id.to_string()).await?;
            let objects = Vec::from_iter(listed.iter().filter_map(|(name, _)| Object::parse(name)));
            if objects.contains(&Object::Hold) {
                continue;
            }
            for chat in objects.into_iter().filter(|object| matches!(object, Object::Chat(_))) {
                let mut messages: Vec<Message> =
                    store.get_json(&id.key(chat)).await?.unwrap_or_default();
                if messages.extract_if(.., |message| is_erased(message)).count() > 0 {
                    store.put_json(&id.key(chat), &messages).await?;
                }
            }
        }
    }
    Ok(())
}

#[derive(Default)]
struct Log {
    /// With the ids of their items.
    messages: Vec<(String, Message)>,
    deleted: HashSet<String>,
    /// Time up to which a user's messages are removed.
    cleared: HashMap<String, u64>,
}

impl Log {
    fn add(&mut self, record: &Record, end_ms: u64) {
        let at_ms = record.event.at_unix_ms;
        for removal in visibility::removals(&record.event) {
            match removal {
                Removal::Item(id) => drop(self.deleted.insert(id)),
                Removal::Cleared(user) | Removal::Banned(user) => {
                    self.cleared.insert(user, at_ms);
                }
            }
        }
        if at_ms <= end_ms && self.messages.len() < MAX_MESSAGES {
            self.messages.extend(message(record));
        }
    }

    fn finish(self) -> Vec<Message> {
        let is_shown = |(id, message): &(String, Message)| {
            let is_cleared = self.cleared.get(&message.user) >= Some(&message.at_ms);
            !self.deleted.contains(id) && (message.gift.is_some() || !is_cleared)
        };
        self.messages.into_iter().filter(is_shown).map(|(_, message)| message).collect()
    }
}

/// The chat message or gift of a record, with the id of its item.
fn message(Record { cursor, event, .. }: &Record) -> Option<(String, Message)> {
    let (at_ms, user) = (event.at_unix_ms, event.user.as_str().to_owned());
    let message = Message { at_ms, user, name: None, text: None, gift: None, count: None };
    let nonempty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    if event.kind == EventKind::GIFT && message.user != ERASED_USER {
        let detail: Value = serde_json::from_str(event.detail.as_str()).ok()?;
        let name = detail["sender"]["n"].as_str().and_then(nonempty);
        let (gift, count) = (Some(detail["gift"].as_str()?.to_owned()), detail["count"].as_u64());
        return Some((events::export::id(*cursor), Message { name, gift, count, ..message }));
    }
    let item = visibility::item_of(event)?;
    let Some(Body::Chat(chat)) = item.body else { return None };
    let name = chat.u.and_then(|user| nonempty(&user.n));
    Some((item.id, Message { name, text: Some(chat.x), ..message }))
}
