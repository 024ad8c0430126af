//! A room's interaction at its home: orders what is said, and keeps what must not be lost.
//!
//! ```text
//!  edges ─▶ streams ─▶ task ─▶ core ─▶ task ─▶ streams ─▶ edges
//!                              order, rules, counts
//!                       └────▶ ledger ─────┘ gifts, events
//! ```
//!
//! [`core`] is pure: which messages are accepted, their order and their receivers. [`task`] runs one room; this file
//! takes the streams of edges and the calls of the API to it. [`filter`] knows the words that may not be
//! said, [`list`] the file they stand in. [`ledger`] is what this needs of the place where gifts and
//! events are kept.

mod core;
mod emotes;
mod erasure;
pub mod filter;
mod host;
pub mod ledger;
mod likes;
mod metrics;
mod records;
mod task;
mod word_list;

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use hooks::{Hooks, Kind};
use prometheus::Registry;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tracing::{Instrument, debug, debug_span};
use wire::endpoint::Peer;
use wire::room::User;
use wire::room::relay::{
    EnterRoom, FromHome, MAX_ENTER_BYTES, MAX_MESSAGE_BYTES, MemberMessage, MessageContent,
    ModerationAction, SILENCE_MS, ToHome, Verdict,
};
use wire::service::{Service, Serving, Stream, StreamKind};
use wire::stream::{Receiver, Sender};
use wire::{NodeId, RoomId};

pub use self::core::RoomActivity;
use self::core::{ModerationError, Rules, STATE_FULL};
pub use self::core::{RetainedState, StreamState, is_valid_gift};
pub use self::emotes::EmotePattern;
pub use self::host::{HomeRoom, Placement, RoomHost};
pub use self::likes::StoredLikes;
use self::metrics::Metrics;
pub use self::records::{RecordStatus, StoredKey, StoredState};
use self::task::{EDGE_QUEUE, EdgeLink, INBOX, Input, Task};
pub use self::word_list::{ListError, ListStatus, read_list};

/// Time limit for an edge to name its room.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which the API waits for a room's answer: a gift is on its way to a disk.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings of rooms.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Whether gifts need no order of a shop.
    pub open_gifts: bool,
    /// The release whose rules of moderation and review apply.
    pub compat: base::Compat,
    /// Verifier of a shop's orders, where there is one.
    pub shop: Option<Arc<dyn ledger::Shop>>,
    /// The file with the words that may not be said.
    pub filter: Option<PathBuf>,
    /// Store of gifts and events.
    pub ledger: Option<ledger::Handle>,
    /// Store of named counters and history.
    pub data: Option<Arc<dyn ledger::RoomData>>,
    /// Ways to write an emote.
    pub emotes: Vec<EmotePattern>,
    /// Application events above the lane of chat that a room takes in a second.
    pub app_events_per_second: u32,
}

/// Reasons why a call about a room's interaction has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChatError {
    /// The room's home is another node.
    #[error("the room's home is {0}")]
    OtherHome(NodeId),
    /// The room cannot be opened now.
    #[error("the room cannot be opened now; try again in a moment")]
    Unavailable,
    /// It cannot be done, for the reason given.
    #[error("{0}")]
    Refused(&'static str),
    /// An act is in force, and the control plane has not stored it yet.
    #[error("applied, but not stored yet: the control plane did not accept it; try again")]
    NotStored,
}

/// All rooms ordered at this node.
#[derive(Debug)]
pub struct Sequencers {
    cluster: cluster::Client,
    data: Option<Arc<dyn ledger::RoomData>>,
    host: Arc<dyn RoomHost>,
    rooms: DashMap<RoomId, mpsc::Sender<Input>>,
    ledger: Option<ledger::Handle>,
    hooks: Option<Hooks>,
    rules: watch::Sender<Rules>,
    metrics: Arc<Metrics>,
    next_edge: AtomicU64,
    recent_erasures: erasure::RecentErasures,
    tasks: TaskTracker,
    list_status: watch::Sender<ListStatus>,
    _list: Option<AbortOnDropHandle<()>>,
}

impl Sequencers {
    /// Accepts or refuses gifts without a shop order from now on.
    pub fn set_open_gifts(&self, is_open: bool) {
        self.rules
            .send_if_modified(|rules| std::mem::replace(&mut rules.open_gifts, is_open) != is_open);
    }

    /// Orders the rooms of `host`.
    ///
    /// # Errors
    /// When the registry already has metrics of sequencers.
    pub fn new(
        config: Config,
        hooks: Option<Hooks>,
        host: Arc<dyn RoomHost>,
        cluster: cluster::Client,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let metrics = Arc::new(Metrics::register(registry)?);
        let reviews = hooks.as_ref().is_some_and(|hooks| hooks.wants(Kind::MessageReview));
        let Config { open_gifts, compat, shop, emotes, app_events_per_second, .. } = config;
        let rules = Rules {
            open_gifts,
            compat,
            shop,
            reviews,
            emotes,
            app_events_per_second,
            ..Rules::default()
        };
        let rules = watch::Sender::new(rules);
        let list_status = watch::Sender::new(match &config.filter {
            Some(_) => ListStatus::Unfiltered("room.filter has not been loaded yet".to_owned()),
            None => ListStatus::Current,
        });
        let follow = |file| {
            word_list::follow(file, rules.clone(), list_status.clone(), Arc::clone(&metrics))
        };
        let list = config.filter.map(|file| AbortOnDropHandle::new(tokio::spawn(follow(file))));
        Ok(Arc::new(Self {
            cluster,
            data: config.data,
            host,
            rooms: DashMap::new(),
            ledger: config.ledger,
            hooks,
            rules,
            metrics,
            next_edge: AtomicU64::new(core::API + 1),
            recent_erasures: erasure::RecentErasures::default(),
            tasks: TaskTracker::new(),
            list_status,
            _list: list,
        }))
    }

    /// Whether the words of `room.filter` are in force.
    pub fn list_status(&self) -> ListStatus {
        self.list_status.borrow().clone()
    }

    /// Sends a message to a room in the name of the application. The same `cid` again is the same message.
    ///
    /// # Errors
    /// [`ChatError`].
    pub async fn post(
        self: &Arc<Self>,
        room: &RoomId,
        cid: String,
        user: User,
        content: MessageContent,
    ) -> Result<Verdict, ChatError> {
        let address = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let user = user.encode_to_vec().into();
        let message = MemberMessage { request: 0, user, address, cid, content };
        self.call(room, |answer| Input::Post(Box::new(message), answer)).await
    }

    /// Moderates a room.
    ///
    /// # Errors
    /// [`ChatError`].
    pub async fn moderate(
        self: &Arc<Self>,
        room: &RoomId,
        by: &str,
        action: ModerationAction,
    ) -> Result<(), ChatError> {
        let by = by.to_owned();
        let done = self.call(room, |answer| Input::Moderate(by, action, answer)).await?;
        let stored = done.map_err(|undone| match undone {
            ModerationError::Invalid(why) => ChatError::Refused(why),
            ModerationError::Busy => ChatError::Unavailable,
        })?;
        match stored.await {
            Ok(Verdict::Done) => Ok(()),
            Ok(Verdict::Invalid { .. }) => Err(ChatError::Refused(STATE_FULL)),
            Ok(_) => Err(ChatError::NotStored),
            Err(_) => Err(ChatError::Unavailable),
        }
    }

    /// Activity in a room; none unless its interaction is ordered here.
    pub async fn activity(&self, room: &RoomId) -> Option<RoomActivity> {
        let (answer, activity) = oneshot::channel();
        self.inbox(room)?.send(Input::Activity(answer)).await.ok()?;
        tokio::time::timeout(ANSWER_TIMEOUT, activity).await.ok()?.ok()
    }

    async fn call<T>(
        self: &Arc<Self>,
        room: &RoomId,
        input: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Result<T, ChatError> {
        let inbox = match self.open(room, true).await {
            Ok(inbox) => inbox,
            Err(FromHome::NotHome { hint: Some(home) }) => return Err(ChatError::OtherHome(home)),
            Err(_) => return Err(ChatError::Unavailable),
        };
        let (answer, answered) = oneshot::channel();
        inbox.send(input(answer)).await.map_err(|_| ChatError::Unavailable)?;
        match tokio::time::timeout(ANSWER_TIMEOUT, answered).await {
            Ok(Ok(answer)) => Ok(answer),
            _ => Err(ChatError::Unavailable),
        }
    }

    fn inbox(&self, room: &RoomId) -> Option<mpsc::Sender<Input>> {
        self.rooms.get(room).map(|inbox| inbox.clone()).filter(|inbox| !inbox.is_closed())
    }

    /// The room's task, begun if it does not run; or what to answer instead.
    async fn open(
        self: &Arc<Self>,
        id: &RoomId,
        may_open: bool,
    ) -> Result<mpsc::Sender<Input>, FromHome> {
        if let Some(inbox) = self.inbox(id) {
            return Ok(inbox);
        }
        let placement = match self.host.get(id) {
            Some(room) => Placement::Here(room),
            None => self.host.open(id, may_open).await,
        };
        match placement {
            Placement::Here(room) => Ok(self.start_task(room)),
            Placement::Elsewhere(home) => Err(FromHome::NotHome { hint: Some(home) }),
            Placement::NotOpen => Err(FromHome::NoRoom),
            Placement::Unavailable => Err(FromHome::Busy),
        }
    }

    fn start_task(self: &Arc<Self>, room: Arc<dyn HomeRoom>) -> mpsc::Sender<Input> {
        let (inbox, taken) = mpsc::channel(INBOX);
        match self.rooms.entry(room.id().clone()) {
            Entry::Occupied(known) if !known.get().is_closed() => return known.get().clone(),
            Entry::Occupied(mut over) => drop(over.insert(inbox.clone())),
            Entry::Vacant(free) => drop(free.insert(inbox.clone())),
        }
        self.metrics.rooms.inc();
        self.tasks.spawn(Task::new(self, room, taken).run());
        inbox
    }

    /// The task of the room is over.
    fn remove(&self, room: &RoomId, inbox: &mut mpsc::Receiver<Input>) {
        self.metrics.rooms.dec();
        // Closed before, it would have a successor, whose channel is open.
        inbox.close();
        self.rooms.remove_if(room, |_, known| known.is_closed());
    }

    /// Serves one edge in one room until either side ends it.
    async fn serve_edge(
        self: Arc<Self>,
        peer: &Peer,
        mut sender: Sender,
        mut receiver: Receiver,
    ) -> Result<(), wire::Error> {
        let enter: EnterRoom = receiver.read_response(MAX_ENTER_BYTES, REQUEST_TIMEOUT).await?;
        let mut opened = self.open(&enter.room, enter.open).await;
        // The edge may know of a failover sooner than this node, and must not be sent back to the dead home.
        if matches!(opened, Err(FromHome::NotHome { .. })) {
            self.host.adopt(&enter.room).await;
            opened = self.open(&enter.room, enter.open).await;
        }
        let inbox = match opened {
            Ok(inbox) => inbox,
            Err(answer) => {
                sender.write_message(&answer).await?;
                sender.finish();
                return Ok(());
            }
        };
        let edge = self.next_edge.fetch_add(1, Ordering::Relaxed);
        let (queue, mut queued) = mpsc::channel(EDGE_QUEUE);
        let link =
            EdgeLink { queue, version: peer.version(), allowance: peer.patience(Duration::ZERO) };
        if inbox.send(Input::Enter(edge, enter, link)).await.is_err() {
            sender.write_message(&FromHome::Busy).await?;
            sender.finish();
            return Ok(());
        }
        let silence = Duration::from_millis(SILENCE_MS);
        let mut last_message = Instant::now();
        let ended = loop {
            tokio::select! {
                message = receiver.read_message::<ToHome>(MAX_MESSAGE_BYTES) => match message {
                    Ok(Some(message)) => {
                        last_message = Instant::now();
                        if inbox.send(Input::Message(edge, message)).await.is_err() {
                            break Ok(());
                        }
                    }
                    Ok(None) => break Ok(()),
                    Err(error) => break Err(error),
                },
                bytes = queued.recv() => match bytes {
                    Some(bytes) => if let Err(error) = sender.write_frame(bytes).await {
                        break Err(error);
                    },
                    None => {
                        sender.finish();
                        break Ok(());
                    }
                },
                () = sleep_until(last_message + silence) => break Ok(()),
            }
        };
        let _ = inbox.send(Input::Leave(edge)).await;
        ended
    }
}

impl Service for Sequencers {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::RoomEvents]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        let span = debug_span!("room_events", peer = %peer.node());
        Box::pin(
            async move {
                let served = match stream.both() {
                    Ok((sender, receiver)) => self.serve_edge(&peer, sender, receiver).await,
                    Err(error) => Err(error),
                };
                if let Err(error) = served {
                    debug!(%error, "chat stream of an edge ended");
                }
            }
            .instrument(span),
        )
    }
}
