//! One chat room of an edge, as its shards, its task and its joining members share it.
//!
//! In: messages of members. Out: the decision about each: rejected or answered here, or forwarded to the room's home.
//! The state behind it is in [`Core`].

pub(super) mod member;
pub(super) mod shard;
pub(super) mod task;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use auth::{Claims, ViewerGrant};
use parking_lot::{Mutex, RwLock};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use wire::RoomId;
use wire::events::EventKind;
use wire::room::model::{
    Accepted, Emit, History, Moderate, NewReport, Position, Refused, Say, Welcome, Who,
};
use wire::room::relay::{AppEvent, FrameId, MessageContent, ModerationAction};
use wire::room::{Client, Code, Role, Server, User, text};
use wire::version::V0_1;

use self::shard::{ShardMessage, Shards};
use super::core::Core;
use super::identity::{Known, MemberCredentials, Permissions, identify};
use super::message_limits::{MessageLimits, MessageRejected};
use super::tick::Window;
use super::{ChatRooms, ClientSource, moderation};

/// Requests of members that wait for the room's task; beyond, they are answered `unavailable`.
const REQUEST_QUEUE: usize = 1024;
/// The longest client id, in bytes.
const MAX_CID: usize = 64;
/// Items on a page of history; a member that asks for more gets these.
const MAX_HISTORY: u16 = 50;

/// Requests of members to their room's task.
pub(crate) enum RoomRequest {
    /// To send or moderate something.
    Forward { reply_to: ReplyTo, user: User, source: ClientSource, cid: String, action: RoomAction },
    /// A member joined.
    MemberJoined(User),
    /// A member joined that may open the room, which was found closed.
    OpenRoom,
}

/// Recipient of the answer to a request.
pub(crate) enum ReplyTo {
    /// A member on a shard.
    Member { shard: mpsc::Sender<ShardMessage>, slot: usize, generation: u64 },
    /// A request of its own.
    Once(oneshot::Sender<Server>),
}

/// A member's request to the room's home.
#[derive(Debug, Clone)]
pub(crate) enum RoomAction {
    /// To send something, or to read history.
    Send(MessageContent),
    /// To moderate.
    Moderate(FrameId, ModerationAction),
}

impl RoomAction {
    /// The same for a home of this wire version; none if it has no such thing.
    pub(super) fn for_version(self, version: u16) -> Option<Self> {
        match self {
            Self::Send(content) if version < V0_1 => content.for_version_2().map(Self::Send),
            Self::Moderate(_, action) if !action.is_known_to(version) => None,
            known => Some(known),
        }
    }
}

/// The decision about a member's message.
pub(super) enum Decision {
    /// To be forwarded to the home, under this client id.
    Forward(String, RoomAction),
    /// Rejected here.
    Reject(String, Code, Option<u32>),
    /// Answered here.
    Reply(Server),
    /// Under this client id, a newer token.
    RenewToken(String, String),
    /// Handled without an answer.
    Handled,
    /// Not allowed at this point of the protocol.
    Misplaced,
}

/// State of a room's link to its home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Its home is being looked for.
    Connecting,
    /// Members can join.
    Connected,
    /// The room is not open.
    NotOpen,
    /// Its task has ended before a home was found: this says nothing about the room.
    Closed,
}

/// One chat room of this edge.
pub(crate) struct ChatRoom {
    pub(super) id: RoomId,
    pub(super) shared: Arc<ChatRooms>,
    pub(super) core: Mutex<Core>,
    pub(super) window: RwLock<Window>,
    /// The number of the tick after the newest.
    pub(super) changes: watch::Sender<u64>,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) requests: mpsc::Sender<RoomRequest>,
    pub(super) shards: Shards,
    /// Address of the first client that asked for the room.
    pub(super) opener: IpAddr,
    /// Whether a member is present whose token names the room: it may open the room.
    pub(super) is_named: AtomicBool,
    pub(super) started: Instant,
}

impl ChatRoom {
    /// A room, and the requests for its task.
    pub(super) fn new(
        shared: &Arc<ChatRooms>,
        id: &RoomId,
        opener: IpAddr,
    ) -> (Arc<Self>, mpsc::Receiver<RoomRequest>) {
        let (requests, received) = mpsc::channel(REQUEST_QUEUE);
        let rng = SmallRng::from_rng(&mut rand::rng());
        let room = Self {
            id: id.clone(),
            shared: Arc::clone(shared),
            core: Mutex::new(Core::new(rng, shared.pace)),
            window: RwLock::default(),
            changes: watch::Sender::new(0),
            phase: watch::Sender::new(Phase::Connecting),
            requests,
            shards: Shards::new(shared.max_shards),
            opener,
            is_named: AtomicBool::new(false),
            started: Instant::now(),
        };
        (Arc::new(room), received)
    }

    /// Milliseconds since the room was first asked for.
    pub(super) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) fn is_empty(&self) -> bool {
        // Members without a WebSocket are on no shard.
        self.shards.members() == 0 && !self.core.lock().has_connections()
    }

    /// The answer to a hello, and the number of the first tick after it.
    pub(super) fn welcome(
        &self,
        sid: &str,
        user: &User,
        permissions: Permissions,
        from: Option<&Position>,
    ) -> (Welcome, u64) {
        let edges = self.shared.homes.other_edges();
        let core = self.core.lock();
        let (now_ms, now_unix_ms) = (self.now_ms(), self.shared.now_unix_ms());
        let (mut welcome, outcome) =
            core.welcome(now_ms, now_unix_ms, sid.to_owned(), user, from, edges);
        welcome.may = permissions.names();
        if permissions.moderate {
            welcome.m.extend(core.pending_review());
        }
        welcome.until = permissions.until_s.map(|until| until.saturating_mul(1000));
        self.shared.metrics.resumed(outcome);
        // No tick is made while the core is held.
        (welcome, self.window.read().next())
    }

    /// The start of a connection, in milliseconds of the room. Closes it if a ban has arrived since its admission.
    pub(super) fn connected(&self, user: &User, source: ClientSource) -> u64 {
        let mut core = self.core.lock();
        let now_ms = self.now_ms();
        core.enforce_ban(now_ms, self.shared.now_unix_ms(), user, source.address);
        now_ms
    }

    /// The decision about a member's message.
    pub(super) fn decide(
        &self,
        user: &User,
        address: IpAddr,
        permissions: Permissions,
        message: Client,
    ) -> Decision {
        let decision = match message {
            Client::Pong(_) => return Decision::Handled,
            Client::Hello(_) => return Decision::Misplaced,
            Client::Like(like) => {
                let now_ms = self.now_ms();
                let mut core = self.core.lock();
                let limits = core.message_limits(&user.id);
                let counted = limits.map_or(0, |limits| limits.likes(now_ms, like.n));
                // Likes of members that may not chat do not count.
                let counted = if permissions.chat { counted } else { 0 };
                core.add_likes(counted);
                drop(core);
                if let Some(log) = &self.shared.presence_log {
                    log.count_likes(&self.id, counted);
                }
                return Decision::Handled;
            }
            Client::Chat(chat) if !permissions.chat => unauthorised(chat.c),
            Client::Chat(chat) => self.decide_chat(user, chat),
            Client::Gift(gift) if !permissions.gift => unauthorised(gift.c),
            Client::Gift(gift) => match self.charge(user, MessageLimits::gift) {
                Ok(()) => {
                    let content =
                        MessageContent::Gift { gift: gift.g, count: gift.n, order: gift.auth };
                    Decision::Forward(gift.c, RoomAction::Send(content))
                }
                Err(ms) => Decision::Reject(gift.c, Code::RateLimited, Some(ms)),
            },
            Client::Mod(request) if !permissions.moderate => unauthorised(request.c),
            Client::Mod(request) => match self.charge(user, MessageLimits::moderation) {
                Ok(()) => self.decide_moderation(user, request),
                Err(ms) => Decision::Reject(request.c, Code::RateLimited, Some(ms)),
            },
            Client::Who(request) => self.decide_who(user, address, request),
            Client::App(event) if !permissions.chat => unauthorised(event.c),
            Client::App(Emit { c, k, d, ttl, to }) => {
                let event = AppEvent { kind: k, data: d, ttl_s: ttl, to, ..AppEvent::default() };
                self.forward(user, c, MessageContent::App(event))
            }
            Client::Count(count) if !permissions.chat => unauthorised(count.c),
            Client::Count(count) => {
                let (option, amount) = (count.opt.unwrap_or_default(), count.n.unwrap_or(1).into());
                self.forward(user, count.c, MessageContent::Count { name: count.k, option, amount })
            }
            Client::Report(NewReport { c, reason, note, message }) => {
                self.forward(user, c, MessageContent::Report { reason, note, message })
            }
            Client::History(request) => self.decide_history(user, request),
            Client::Token(renewal) => Decision::RenewToken(renewal.c, renewal.token),
        };
        match decision {
            Decision::Forward(cid, _) | Decision::RenewToken(cid, _)
                if cid.is_empty() || cid.len() > MAX_CID =>
            {
                Decision::Reject(cid, Code::BadRequest, None)
            }
            decision => decision,
        }
    }

    fn forward(&self, user: &User, cid: String, content: MessageContent) -> Decision {
        match self.charge(user, MessageLimits::request) {
            Ok(()) => Decision::Forward(cid, RoomAction::Send(content)),
            Err(ms) => Decision::Reject(cid, Code::RateLimited, Some(ms)),
        }
    }

    fn decide_who(&self, user: &User, address: IpAddr, Who { c, me }: Who) -> Decision {
        let limit = if me { MessageLimits::request } else { MessageLimits::member_list };
        if let Err(ms) = self.charge(user, limit) {
            return Decision::Reject(c, Code::RateLimited, Some(ms));
        }
        let (now_unix_ms, core) = (self.shared.now_unix_ms(), self.core.lock());
        let people =
            if me { core.own_entry(c, user, address, now_unix_ms) } else { core.member_list(c) };
        Decision::Reply(Server::Who(people))
    }

    fn decide_moderation(&self, user: &User, request: Moderate) -> Decision {
        let (c, now_unix_ms) = (request.c.clone(), self.shared.now_unix_ms());
        if request.a == "list" {
            let after = request.uid.unwrap_or_default();
            let page = moderation::list(&self.core.lock().sanctions, &after, now_unix_ms);
            return Decision::Reply(Server::Ok(Accepted {
                c,
                sanctions: Some(page),
                ..Accepted::default()
            }));
        }
        if request.a == "poll" {
            return match moderation::poll(request) {
                _ if user.r() != Role::Host => Decision::Reject(c, Code::Forbidden, None),
                Some(change) => Decision::Forward(c, RoomAction::Send(change)),
                None => self.bad_request(c, "v must be close, remove, or open with 2 or more ids"),
            };
        }
        let frame = moderation::frame_id(&user.id, &request);
        match moderation::parse(request, now_unix_ms) {
            Some(action) => Decision::Forward(c, RoomAction::Moderate(frame, action)),
            None => Decision::Reject(c, Code::BadRequest, None),
        }
    }

    fn decide_history(&self, user: &User, request: History) -> Decision {
        let wanted = request.n.and_then(|n| u16::try_from(n).ok());
        let limit = wanted.unwrap_or(MAX_HISTORY).clamp(1, MAX_HISTORY);
        match request.before.as_deref().map(str::parse).transpose() {
            Ok(before) => self.forward(user, request.c, MessageContent::History { before, limit }),
            Err(why) => self.bad_request(request.c, why),
        }
    }

    fn bad_request(&self, cid: String, why: &str) -> Decision {
        self.shared.metrics.refuse(Code::BadRequest);
        Decision::Reply(explained_refusal(cid, Code::BadRequest, why))
    }

    fn decide_chat(&self, user: &User, chat: Say) -> Decision {
        if chat.re.as_deref().is_some_and(|id| !text::is_identifier(id)) {
            return self.bad_request(chat.c, "re must be a message id");
        }
        let text = match text::message(&chat.x) {
            Ok(text) => text,
            Err(code) => {
                return match text::normalise(&chat.x) {
                    Ok(_) => Decision::Reject(chat.c, code, None),
                    Err(why) => self.bad_request(chat.c, &why.to_string()),
                };
            }
        };
        let (now_ms, trusted) = (self.now_ms(), user.r() >= Role::Mod);
        let mut core = self.core.lock();
        let limits = core.message_limits(&user.id);
        match limits.map_or(Ok(()), |limits| limits.chat(now_ms, trusted, &chat.c, &text)) {
            Ok(()) => {
                let content = MessageContent::chat(text, chat.pts, chat.re);
                Decision::Forward(chat.c, RoomAction::Send(content))
            }
            Err(MessageRejected::TooFrequent(ms)) => {
                Decision::Reject(chat.c, Code::RateLimited, Some(ms))
            }
            Err(MessageRejected::Repeated(ms)) => {
                Decision::Reject(chat.c, Code::Duplicate, Some(ms))
            }
        }
    }

    /// Charges a user's rate limit by `take`. The error is the time until it is allowed again, in milliseconds.
    fn charge(
        &self,
        user: &User,
        take: impl FnOnce(&mut MessageLimits, u64) -> Result<(), MessageRejected>,
    ) -> Result<(), u32> {
        let now_ms = self.now_ms();
        let mut core = self.core.lock();
        let limits = core.message_limits(&user.id);
        limits.map_or(Ok(()), |limits| take(limits, now_ms)).map_err(|rejected| match rejected {
            MessageRejected::TooFrequent(ms) | MessageRejected::Repeated(ms) => ms,
        })
    }

    /// The identity by a newer token of the same member; none if the token is another member's.
    pub(super) fn renew(&self, user: &User, token: &str, source: ClientSource) -> Option<Known> {
        let policy = &self.shared.policy;
        let from = Some(source.address);
        let credentials = MemberCredentials { token: Some(token), from, ..Default::default() };
        let now_s = self.shared.now_unix_ms() / 1000;
        let known =
            identify(&policy.access, policy.admits_guests(&self.id), &self.id, credentials, now_s);
        let known = known.ok().filter(|known| known.user.id == user.id)?;
        self.core.lock().update_user(&known.user);
        Some(known)
    }

    /// The grant of a member, checked for as long as it is connected.
    pub(super) fn grant(&self, claims: Option<Claims>) -> Box<ViewerGrant> {
        let policy = &self.shared.policy;
        let grant = ViewerGrant::new(&policy.access, &policy.allow_guests, claims, self.id.clone());
        Box::new(grant.for_member())
    }

    /// Announces and records that a member joined.
    pub(super) fn announce_join(&self, user: &User, source: ClientSource) {
        self.shared.record_presence(&self.id, EventKind::JOIN, user, source);
        // The home is told if its task has time for that.
        let _ = self.requests.try_send(RoomRequest::MemberJoined(user.clone()));
    }
}

fn unauthorised(cid: String) -> Decision {
    Decision::Reject(cid, Code::Unauthorised, None)
}

/// A refusal as members read it.
pub(super) fn refusal(cid: String, code: Code, retry_ms: Option<u32>) -> Server {
    Server::Err(Refused { c: Some(cid), code: code.label().to_owned(), retry_ms, why: None })
}

/// A refusal with its cause.
fn explained_refusal(cid: String, code: Code, why: &str) -> Server {
    let (code, why) = (code.label().to_owned(), Some(why.to_owned()));
    Server::Err(Refused { c: Some(cid), code, retry_ms: None, why })
}
