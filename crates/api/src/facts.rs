//! State of this process's roles, for the admin API.
//!
//! In: the handles of running roles, read for each request. Out: one answer per room, and why the process should
//! get no new clients. Placement is not here: the home and its epoch come from the control plane.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use config::Config;
use credentials::settings::Distributor;
use parking_lot::RwLock;
use telemetry::Metrics;
use tokio::sync::watch;
use wire::RoomId;

/// A role's reason why it should get no new clients now; `None` when it may.
pub type NotReady = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// Faults that a process is ready with.
pub type Warnings = Box<dyn Fn() -> Vec<String> + Send + Sync>;

/// Interval at which a process that starts looks whether it is ready.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The parts of a process that a self-check reads.
pub(crate) struct Process {
    pub(crate) config: watch::Receiver<Arc<Config>>,
    pub(crate) metrics: Metrics,
    pub(crate) rtmp: Option<SocketAddr>,
    pub(crate) http: Option<SocketAddr>,
}

/// All roles of this process. Clones share the lists.
#[derive(Clone, Default)]
pub struct Facts {
    origin: Arc<OnceLock<origin::Rooms>>,
    not_ready: Arc<RwLock<Vec<NotReady>>>,
    warnings: Arc<RwLock<Vec<Warnings>>>,
    process: Arc<OnceLock<Process>>,
    srt: Arc<OnceLock<SocketAddr>>,
    /// Weak, because it holds the connections whose services hold this.
    distributor: Arc<OnceLock<Weak<Distributor>>>,
}

impl Facts {
    /// Sets the origin of this process, which has at most one.
    pub fn add_origin(&self, rooms: origin::Rooms) {
        self.origin.get_or_init(|| rooms);
    }

    /// Sets the address of this process's SRT listener.
    pub fn set_srt(&self, address: SocketAddr) {
        self.srt.get_or_init(|| address);
    }

    /// Sets this process's part in the distribution of settings.
    pub fn set_distributor(&self, distributor: &Arc<Distributor>) {
        self.distributor.get_or_init(|| Arc::downgrade(distributor));
    }

    pub(crate) fn distributor(&self) -> Option<Arc<Distributor>> {
        self.distributor.get()?.upgrade()
    }

    pub(crate) fn srt(&self) -> Option<SocketAddr> {
        self.srt.get().copied()
    }

    pub(crate) fn set_process(&self, process: Process) {
        self.process.get_or_init(|| process);
    }

    pub(crate) fn process(&self) -> Option<&Process> {
        self.process.get()
    }

    /// Asks this before the process is called ready.
    pub fn add_condition(&self, not_ready: NotReady) {
        self.not_ready.write().push(not_ready);
    }

    /// Asks this for what an operator should know although the process is ready.
    pub fn add_warning(&self, warning: NotReady) {
        self.add_warnings(Box::new(move || warning().into_iter().collect()));
    }

    /// As [`Self::add_warning`], for any number of them.
    pub fn add_warnings(&self, warnings: Warnings) {
        self.warnings.write().push(warnings);
    }

    /// Warnings that do not stand against being ready.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.read().iter().flat_map(|warnings| warnings()).collect()
    }

    /// The home's facts about `room`, if the home is in this process.
    #[must_use]
    pub fn room(&self, room: &RoomId) -> Option<origin::RoomReport> {
        self.origin()?.get(room)
    }

    /// The origin of this process, if it has one.
    #[must_use]
    pub fn origin(&self) -> Option<&origin::Rooms> {
        self.origin.get()
    }

    /// Ends the stream of `room` at once and tells its publisher why; whether its home is in this process.
    pub async fn stop(&self, room: &RoomId, why: &str) -> bool {
        let Some(origin) = self.origin() else { return false };
        origin.stop(room, why).await
    }

    /// The reasons why this process should get no new clients now; empty when it may.
    #[must_use]
    pub fn not_ready(&self) -> Vec<String> {
        self.not_ready.read().iter().filter_map(|condition| condition()).collect()
    }

    /// Waits until nothing stands against being ready, for at most `limit`; whether it came to that.
    pub async fn ready_within(&self, limit: Duration) -> bool {
        let ready = async {
            while !self.not_ready().is_empty() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::time::timeout(limit, ready).await.is_ok()
    }
}
