//! Tasks that a home runs beside a room's loop, under the control of the room's records.
//!
//! In: the records, as they change. Out: a [`Status`] of each task for the API. No task can hold up the room, and the
//! next home starts the same tasks from the same records.

mod life;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use cluster::Client;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::debug;
use wire::control::{Record, RecordKind};
use wire::node_api::TaskStatus;

use self::life::{Life, Now};
use crate::Config;
use crate::forward::{self, Forwarder};
use crate::pull::Puller;
use crate::room::Room;
use crate::transcoding::Transcoding;

/// Pause before records that could not be read are asked for again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The records of a room, without those of its chat. The first change tells that they are known.
pub(crate) type Records = watch::Receiver<Vec<Record>>;

/// Starts the tasks of the rooms at home here.
#[derive(Debug)]
pub(crate) struct RoomTasks {
    client: Client,
    forwarder: Arc<Forwarder>,
    puller: Puller,
    transcoding: Transcoding,
}

impl RoomTasks {
    pub(crate) fn new(
        config: &Config,
        client: &Client,
        links: &wire::Links,
        registry: &prometheus::Registry,
    ) -> prometheus::Result<Arc<Self>> {
        let outbound = || {
            transport::outbound::Outbound::new(config.forward_to_private, config.forward_ca.clone())
        };
        let forward_metrics = forward::Metrics::register(registry)?;
        Ok(Arc::new(Self {
            client: client.clone(),
            forwarder: Forwarder::new(client.clone(), outbound(), forward_metrics),
            puller: Puller::new(client.clone(), outbound(), config.pull_linger, registry)?,
            transcoding: Transcoding::new(
                config.transcoding.clone(),
                client.clone(),
                links.clone(),
                registry,
            )?,
        }))
    }

    /// Runs the tasks of a room until it closes.
    pub(crate) async fn serve(self: Arc<Self>, room: Arc<Room>) {
        let records = watch::Sender::default();
        tokio::select! {
            () = room.closed().cancelled() => {}
            () = self.read_records(&room, &records) => {}
            () = self.forwarder.follow(&room, records.subscribe()) => {}
            () = self.puller.follow(&room, records.subscribe()) => {}
            () = self.transcoding.follow(&room, records.subscribe()) => {}
        }
    }

    async fn read_records(&self, room: &Room, out: &watch::Sender<Vec<Record>>) {
        let mut watch = self.client.watch_room(room.id());
        let mut revision = watch.heard().await;
        loop {
            match self.client.all_records(room.id(), revision).await {
                Ok(mut records) => {
                    records.retain(|record| record.kind != RecordKind::CHAT);
                    out.send_replace(records);
                    revision = watch.heard().await;
                }
                Err(error) => {
                    debug!(room = %room.id(), %error, "room records not known yet");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

/// The statuses of a room's tasks.
#[derive(Debug, Default)]
pub(crate) struct Statuses(Mutex<BTreeMap<TaskName, Weak<Mutex<Life>>>>);

type TaskName = (RecordKind, String);

impl Statuses {
    /// Lists a task for as long as its status lives, in place of one with the same name.
    pub(crate) fn add(&self, kind: RecordKind, id: &str) -> Status {
        let life = Arc::new(Mutex::new(Life::new(now())));
        let mut tasks = self.0.lock();
        tasks.retain(|_, life| life.strong_count() > 0);
        tasks.insert((kind, id.to_owned()), Arc::downgrade(&life));
        Status(life)
    }

    /// The tasks of a kind, by id.
    pub(crate) fn of(&self, kind: RecordKind) -> Vec<TaskStatus> {
        let tasks = self.0.lock();
        let of_kind = tasks.iter().filter(|((known, _), _)| *known == kind);
        of_kind.filter_map(|((_, id), life)| Some(life.upgrade()?.lock().status(id))).collect()
    }
}

/// A task's handle on its [`Life`].
#[derive(Debug)]
pub(crate) struct Status(Arc<Mutex<Life>>);

impl Status {
    pub(crate) fn idle(&self) {
        self.0.lock().idle(now());
    }

    pub(crate) fn connecting(&self) {
        self.0.lock().connecting(now());
    }

    pub(crate) fn live(&self) {
        self.0.lock().live(now());
    }

    pub(crate) fn transferred(&self, bytes: usize) {
        self.0.lock().transferred(bytes);
    }

    /// Returns the time until the next attempt.
    pub(crate) fn failed(&self, reason: &impl Display) -> Duration {
        self.0.lock().failed(now(), &reason.to_string(), rand::random())
    }
}

fn now() -> Now {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Now { mono: START.elapsed(), unix_ms: cluster::unix_ms() }
}
