//! The events of one publisher or viewer: its authorisation, the periodic ones, and its end.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use base::RoomId;
use base::clock::unix_ms;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::{Approval, Event, Format, Hooks, Kind, Loss, Shared};

/// A client that the back-end has allowed. Dropping it reports the end.
#[derive(Debug)]
pub struct Session {
    hooks: Hooks,
    event: Event,
    reports_end: bool,
    /// The room and the start of a publisher whose recording is reported with it.
    recorded: Option<(RoomId, u64)>,
    updates: Option<Box<Updates>>,
}

#[derive(Debug)]
struct Updates {
    denial: watch::Receiver<Option<String>>,
    timestamp_ms: Arc<OnceLock<Arc<AtomicU32>>>,
    _task: AbortOnDropHandle<()>,
}

impl Hooks {
    /// Authorises the client of a [`Kind::Publish`] or [`Kind::Play`] event.
    ///
    /// # Errors
    /// The reason for a denial.
    pub async fn open(&self, event: Event) -> Result<(Session, Approval), String> {
        let shared = &self.shared;
        let is_publisher = event.kind == Kind::Publish;
        if is_publisher {
            let _ = timeout(shared.config.timeout / 2, shared.ends.delivered(&event)).await;
        }
        if self.wants(Kind::Connect) {
            shared.approve(Event { kind: Kind::Connect, ..event.clone() }).await?;
        }
        let approval = shared.approve(event.clone()).await?;
        if is_publisher {
            shared.ends.cancel(&event);
        }
        let mut session = Session {
            hooks: self.clone(),
            event,
            reports_end: true,
            recorded: None,
            updates: None,
        };
        session.start_updates();
        Ok((session, approval))
    }
}

impl Session {
    /// Notes the room that the back-end has chosen. Only the native format reports it from now on; other servers keep
    /// the name that the client has sent.
    pub fn enter(&mut self, room: &RoomId) {
        if self.hooks.shared.config.format == Format::Tidewater {
            (self.event.app, self.event.name) = (room.app().to_owned(), room.name().to_owned());
            self.start_updates();
        } else if self.hooks.wants(Kind::Recording) {
            self.recorded = Some((room.clone(), unix_ms()));
        }
    }

    /// Sets the protocol that its end reports.
    pub fn set_protocol(&mut self, protocol: &'static str) {
        self.event.protocol = protocol;
    }

    /// Reports this media time in updates, instead of the session's age.
    pub fn follow(&self, timestamp_ms: &Arc<AtomicU32>) {
        self.updates.iter().for_each(|it| drop(it.timestamp_ms.set(Arc::clone(timestamp_ms))));
    }

    /// The restream targets of a publisher, by [`Kind::Forward`].
    ///
    /// # Errors
    /// The reason for a denial.
    pub async fn targets(&self) -> Result<Vec<String>, String> {
        let event = Event { kind: Kind::Forward, ..self.event.clone() };
        Ok(self.hooks.shared.approve(event).await?.targets)
    }

    /// The reason why an update has ended the session, if one has.
    #[must_use]
    pub fn denial(&self) -> Option<String> {
        self.updates.as_ref()?.denial.borrow().clone()
    }

    /// Waits for [`Self::denial`].
    pub async fn denied(&self) -> String {
        if let Some(updates) = &self.updates {
            let _ = updates.denial.clone().wait_for(Option::is_some).await;
        }
        match self.denial() {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Ends the session of a publisher whose room continues with another.
    pub fn lose(mut self, loss: Loss) {
        self.reports_end = self.hooks.shared.config.format.reports(loss);
        self.recorded = None;
    }

    fn start_updates(&mut self) {
        let shared = &self.hooks.shared;
        if !self.hooks.wants(Kind::Update) {
            return;
        }
        let of = if self.event.kind == Kind::Publish { "publish" } else { "play" };
        let event = Event { kind: Kind::Update, ..self.event.clone() };
        if shared.endpoints.of(&event).next().is_none() {
            return;
        }
        let ((deny, denial), timestamp_ms) = (watch::channel(None), Arc::default());
        let updates = update(Arc::clone(shared), event, of, Arc::clone(&timestamp_ms));
        let task = tokio::spawn(async move { drop(deny.send_replace(Some(updates.await))) });
        self.updates =
            Some(Box::new(Updates { denial, timestamp_ms, _task: AbortOnDropHandle::new(task) }));
    }
}

/// Sends updates until one is denied, and returns the reason.
async fn update(
    shared: Arc<Shared>,
    event: Event,
    of: &str,
    timestamp_ms: Arc<OnceLock<Arc<AtomicU32>>>,
) -> String {
    let began = Instant::now();
    loop {
        sleep(shared.options.update_interval).await;
        let age = began.elapsed();
        let media_ms = timestamp_ms.get().map(|time| time.load(Ordering::Relaxed));
        let media_ms = media_ms.unwrap_or(age.as_millis() as u32);
        let detail = json!({ "of": of, "seconds": age.as_secs(), "timestamp_ms": media_ms });
        if let Err(reason) = shared.approve(Event { detail: Some(detail), ..event.clone() }).await {
            return reason;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some((room, began_ms)) = self.recorded.take() {
            self.hooks.shared.publishers.lock().add(room, began_ms..unix_ms(), self.event.clone());
        }
        let end = if self.event.kind == Kind::Publish { Kind::Unpublish } else { Kind::Stop };
        let kinds = if self.reports_end { &[end, Kind::Done][..] } else { &[] };
        for kind in kinds.iter().chain([&Kind::Disconnect]).filter(|it| self.hooks.wants(**it)) {
            self.hooks.notify(Event { kind: *kind, ..self.event.clone() });
        }
    }
}
