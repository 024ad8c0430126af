//! Tasks that a home runs beside a room's loop, under the control of the room's records.
//!
//! In: the records, as they change. Out: a status of each task for the API. No task can hold up the room, and the
//! next home starts the same tasks from the same records.

pub(crate) mod opus;
pub(crate) mod pairing;
pub(crate) mod restream;
pub mod transcode;

use std::sync::Arc;

use cluster::Client;
use tokio::sync::watch;
use transport::outbound::Outbound;
use wire::control::{Record, RecordKind};

use self::restream::Forwarder;
use self::transcode::Transcoding;
use crate::LiveSettings;
use crate::ingest::conversion::Converters;
use crate::protocols::pull::Puller;
use crate::room::Room;

/// Starts the tasks of the rooms at home here.
#[derive(Debug)]
pub(crate) struct RoomTasks {
    client: Client,
    pub(crate) settings: LiveSettings,
    forwarder: Arc<Forwarder>,
    pub(crate) puller: Puller,
    transcoding: Transcoding,
    converters: Arc<Converters>,
    pub(crate) standby: Arc<opus::Standby>,
}

impl RoomTasks {
    pub(crate) fn new(
        settings: &LiveSettings,
        client: &Client,
        links: &wire::Links,
        converters: &Arc<Converters>,
        registry: &prometheus::Registry,
    ) -> prometheus::Result<Arc<Self>> {
        let config = Arc::clone(&settings.borrow());
        let outbound = || Outbound::new(config.forward.allow_private, config.forward.ca.clone());
        let forward_metrics = restream::Metrics::register(registry)?;
        Ok(Arc::new(Self {
            client: client.clone(),
            settings: settings.clone(),
            converters: Arc::clone(converters),
            standby: opus::Standby::new(Arc::clone(converters)),
            forwarder: Forwarder::new(client.clone(), outbound(), forward_metrics),
            puller: Puller::new(
                client.clone(),
                outbound(),
                *config.forward.pull_linger,
                Arc::clone(converters),
                registry,
            )?,
            transcoding: Transcoding::new(
                settings.clone(),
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
            () = pairing::follow(&self.client, &room, records.subscribe()) => {}
            () = opus::follow(&self.converters, &self.standby, &room) => {}
        }
    }

    async fn read_records(&self, room: &Room, out: &watch::Sender<Vec<Record>>) {
        let mut watch = self.client.watch_records(room.id(), room.epoch().0);
        loop {
            let (chat, records): (Vec<_>, _) =
                watch.next().await.into_iter().partition(|record| record.kind == RecordKind::CHAT);
            room.title().update(&chat, base::clock::unix_ms());
            out.send_replace(records);
        }
    }
}
