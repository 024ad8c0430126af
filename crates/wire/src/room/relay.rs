//! Messages between an edge and a room's home about its interaction.
//!
//! An edge with members opens one bidirectional stream (`StreamKind::RoomEvents`) per room, sends [`EnterRoom`] and
//! then [`ToHome`]; it reads [`FromHome`]. Items are opaque here: the Protobuf form of [`super::model::Item`], so
//! that a node passes on fields it does not know. They come in the order of their offsets, and an answer comes
//! after the item it is about.
//!
//! Encoded by position: a new variant goes to the end of its enum, a field is never added or moved. `compat` has what
//! nodes of the release before are sent in place of new variants.

mod compat;
mod moderation;

use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::compat::OLDER_HOME;
pub use self::moderation::{FrameId, Penalty, PenaltyKind, Rank, Receipt};
use super::census::Census;
use super::model::{Code, Mode, Set};
use crate::events::{ClientInfo, Counter, CounterRules, CounterUpdate, HistoryCursor};
use crate::{Epoch, NodeId, RoomId};

/// The longest message either way: a whole ring.
pub const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The longest [`EnterRoom`]: it has the room's state.
pub const MAX_ENTER_BYTES: usize = MAX_MESSAGE_BYTES;
/// Most edges whose likes are told apart; those beyond are added up under 0.
pub const MAX_TALLY: usize = 1024;
/// Old epochs whose positions can be resumed.
pub const MAX_LINEAGE: usize = 16;
/// Members told by name; of more only a part is.
pub const MAX_LISTED: usize = 500;
/// Most bytes of a list of members, so that it fits a frame of theirs.
pub const MAX_LISTED_BYTES: usize = 40 << 10;
/// Silence after which either side gives the stream up, in milliseconds; each speaks at least every
/// third of it.
pub const SILENCE_MS: u64 = 6_000;

/// An edge with members asks to enter the room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnterRoom {
    /// The room.
    pub room: RoomId,
    /// Drawn at each start of the edge: its likes are counted under it.
    pub incarnation: u64,
    /// Whether its members may open a room that is not open.
    pub open: bool,
    /// The edge's part of the room's past.
    pub past: Option<EdgePast>,
}

/// Position of an edge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgePast {
    /// The epoch it heard last.
    pub epoch: Epoch,
    /// The newest offset it has.
    pub head: u64,
    /// Nothing after this offset is missing.
    pub floor: u64,
    /// Earlier epochs and the last offset of each that holds.
    pub lineage: Vec<(Epoch, u64)>,
    /// Likes, by the incarnations of edges.
    pub tally: Vec<(u64, u64)>,
    /// The room's state as last heard.
    pub state: RoomState,
}

/// State of a room that is not in its order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomState {
    /// Keys with their versions, `mode` and `pin` among them.
    pub keys: Vec<(String, String, u64)>,
    /// The strongest mute or ban of each target; [`FromHome::Penalties`] has the details.
    pub sanctions: Vec<Sanction>,
    /// Whether the room has a publisher.
    pub live: bool,
}

impl RoomState {
    /// Sets a key, unless what is known is as new.
    pub fn set(&mut self, set: &Set) -> bool {
        match self.keys.iter_mut().find(|(key, ..)| *key == set.k) {
            Some((_, _, version)) if *version >= set.ver => return false,
            Some(known) => *known = (set.k.clone(), set.v.clone(), set.ver),
            None => self.keys.push((set.k.clone(), set.v.clone(), set.ver)),
        }
        true
    }

    /// The value of a key; empty if it has none.
    #[must_use]
    pub fn get(&self, key: &str) -> &str {
        self.keys.iter().find(|(known, ..)| known == key).map_or("", |(_, value, _)| value)
    }
}

/// A mute or ban of a user or address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sanction {
    /// The target.
    pub target: ModerationTarget,
    /// Not only silenced, but kept out.
    pub ban: bool,
    /// Until when, in milliseconds since 1970; none is for ever.
    pub until_unix_ms: Option<u64>,
}

/// The target of a sanction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ModerationTarget {
    /// A user.
    User(String),
    /// An address.
    Address(IpAddr),
}

impl ModerationTarget {
    /// Whether it is this member.
    #[must_use]
    pub fn is(&self, uid: &str, address: IpAddr) -> bool {
        match self {
            Self::User(user) => user == uid,
            Self::Address(known) => *known == address.to_canonical(),
        }
    }
}

/// Messages of an edge after [`EnterRoom`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToHome {
    /// A message or gift of a member.
    Message(MemberMessage),
    /// All likes of this edge since its start. Said again until [`Counters::tally`] has it.
    Likes {
        /// Ever growing.
        total: u64,
    },
    /// The members present, every two seconds; also a sign of life.
    Presence {
        /// Distinct members.
        census: Census,
        /// Their connections.
        sockets: u32,
    },
    /// A member joined: the Protobuf form of [`super::model::User`].
    MemberJoined {
        /// The member.
        user: Bytes,
    },
    /// The answer to [`FromHome::RequestHistory`]: the edge's ring, in one message.
    History {
        /// The items.
        items: Vec<Bytes>,
    },
    /// As [`Self::Message`], with where the member comes from.
    MessageFrom(MemberMessage, ClientInfo),
    /// An act of a member that may moderate. The edge has checked that it may.
    Moderate {
        /// The edge's number of it, for the answer.
        request: u64,
        /// The user: the Protobuf form of [`super::model::User`].
        user: Bytes,
        /// The action.
        action: ModerationAction,
    },
    /// The members by name, when they have changed: all of at most [`MAX_LISTED`] members, a part of more.
    Members {
        /// The Protobuf forms of [`super::model::User`].
        users: Vec<Bytes>,
    },
    /// The edge's items for new members; sent before [`Self::History`].
    Backlog(Vec<Bytes>),
    /// As [`Self::Moderate`], without effect if the frame is a repetition.
    ModerateOnce {
        /// The edge's number of it, for the answer.
        request: u64,
        /// The user: the Protobuf form of [`super::model::User`].
        user: Bytes,
        /// The member's address.
        address: IpAddr,
        /// The frame that requests the action.
        frame: FrameId,
        /// The action.
        action: ModerationAction,
    },
    /// The receipts of earlier homes; sent before [`Self::History`].
    Receipts(Vec<Receipt>),
}

/// Acts of a moderator, or of the application behind the API, upon a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModerationAction {
    /// Takes items back.
    Delete(Vec<String>),
    /// Takes back everything a user said.
    Clear(String),
    /// Silences or bans, until a time or for ever.
    Sanction(Sanction),
    /// Lifts the sanctions on a user or address; of a user also those on the address it used.
    Pardon(ModerationTarget),
    /// Ends a user's connections.
    Kick(ModerationTarget),
    /// Sets which members may send which messages.
    Mode(Mode),
    /// Sets a key of the state.
    Set(String, String),
    /// As [`Self::Sanction`] of a user, and of the address it spoke from last, if that is known.
    SanctionWithAddress(Sanction),
    /// Lets held messages through, by their ids.
    Approve(Vec<String>),
    /// Throws held messages away, by their ids.
    Reject(Vec<String>),
    /// Sets a key of the state for a time.
    SetFor {
        /// The key.
        key: String,
        /// Its value.
        value: String,
        /// Seconds until it is removed.
        ttl_s: u32,
    },
    /// As [`Self::Pardon`], for one kind of penalty.
    Lift(ModerationTarget, PenaltyKind),
}

impl ModerationAction {
    /// Sets a key, for a time or until it is removed.
    #[must_use]
    pub fn set(key: String, value: String, ttl_s: Option<u32>) -> Self {
        match ttl_s {
            Some(ttl_s) => Self::SetFor { key, value, ttl_s },
            None => Self::Set(key, value),
        }
    }
}

/// A message or gift of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberMessage {
    /// The edge's number of it, for the answer.
    pub request: u64,
    /// The user: the Protobuf form of [`super::model::User`].
    pub user: Bytes,
    /// The member's address.
    pub address: IpAddr,
    /// The client's id of it.
    pub cid: String,
    /// Its content.
    pub content: MessageContent,
}

/// Content of a request to the home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageContent {
    /// A message.
    Chat {
        /// Plain text, checked by the edge.
        text: String,
        /// Stream time, in milliseconds.
        pts: Option<u64>,
    },
    /// A gift.
    Gift {
        /// The gift.
        gift: String,
        /// Their number.
        count: u32,
        /// The shop's order.
        order: Option<String>,
    },
    /// A message that replies to another.
    Reply {
        /// Plain text, checked by the edge.
        text: String,
        /// Stream time, in milliseconds.
        pts: Option<u64>,
        /// Id of the other message.
        to: String,
    },
    /// An application event.
    App(AppEvent),
    /// An addition to a named counter.
    Count {
        /// The counter.
        name: String,
        /// The option, or empty.
        option: String,
        /// The amount.
        amount: i64,
    },
    /// Creates, changes or, without rules, removes a named counter. Of the API alone.
    SetCounter {
        /// The counter.
        name: String,
        /// Its rules.
        rules: Option<CounterRules>,
    },
    /// A request for older messages.
    History {
        /// End of the page; none for the newest.
        before: Option<HistoryCursor>,
        /// Most items.
        limit: u16,
    },
    /// A report of the room or of a message.
    Report {
        /// The reason.
        reason: String,
        /// The viewer's own words.
        note: Option<String>,
        /// Id of the message.
        message: Option<String>,
    },
    /// A gift with its payment. Of the API alone.
    Sale {
        /// The gift.
        gift: String,
        /// Their number.
        count: u32,
        /// What was paid.
        payment: Payment,
    },
    /// Changes some rules of a named counter. Of the API alone.
    UpdateCounter(CounterUpdate),
}

/// The payment for a gift that the application's back-end has sold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payment {
    /// As the back-end states it.
    Stated {
        /// Id of the order.
        order: Option<String>,
        /// Price paid, in the smallest unit of the shop's currency.
        value: u64,
    },
    /// A signed order, which the home verifies.
    Signed(String),
}

impl MessageContent {
    /// A message, which may reply to another.
    #[must_use]
    pub fn chat(text: String, pts: Option<u64>, reply_to: Option<String>) -> Self {
        match reply_to {
            Some(to) => Self::Reply { text, pts, to },
            None => Self::Chat { text, pts },
        }
    }
}

/// An application event as it is sent; the home checks it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppEvent {
    /// Its kind.
    pub kind: String,
    /// Its data: JSON, or empty.
    pub data: String,
    /// The number of its lane; that of a member's event follows from its role.
    pub lane: u32,
    /// Seconds for which new members receive it, too.
    pub ttl_s: Option<u32>,
    /// The only user that receives it.
    pub to: Option<String>,
}

/// Messages of a home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromHome {
    /// The edge carries the room now; said again when the home's epoch changes. The items the edge lacks
    /// follow.
    Entered {
        /// The epoch the home orders under.
        epoch: Epoch,
        /// The newest offset.
        head: u64,
        /// Nothing after this offset will be missing on the edge; higher than its head, what it has
        /// is not continued.
        floor: u64,
        /// Earlier epochs and the last offset of each that holds.
        lineage: Vec<(Epoch, u64)>,
        /// The room's state.
        state: RoomState,
    },
    /// This node is not the room's home.
    NotHome {
        /// The node to ask instead, when known.
        hint: Option<NodeId>,
    },
    /// The room is not open, and the edge may not open it.
    NoRoom,
    /// Too many edges or rooms.
    Busy,
    /// Send what you have of the past.
    RequestHistory,
    /// Items in their order.
    Items(Vec<Bytes>),
    /// Items outside of the order: arrivals.
    Ambient(Vec<Bytes>),
    /// The answer to [`MemberMessage`].
    Result {
        /// The edge's number.
        request: u64,
        /// The result.
        verdict: Verdict,
    },
    /// The room's state has changed.
    State(RoomState),
    /// Counters; also a sign of life.
    Counters(Counters),
    /// Users or addresses are banned or kicked: their connections end.
    Remove(Vec<ModerationTarget>),
    /// The members by name, when they have changed, host and moderators first.
    Members {
        /// The Protobuf forms of [`super::model::User`].
        users: Vec<Bytes>,
    },
    /// Items for new members: the last messages, and events within their time to live.
    Backlog(Vec<Bytes>),
    /// All named counters.
    NamedCounters(Vec<Counter>),
    /// All penalties of these targets; an empty list removes them.
    Penalties(Vec<(ModerationTarget, Vec<Penalty>)>),
    /// Moderation frames whose effect is stored.
    Receipts(Vec<Receipt>),
}

/// Result of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It has its place.
    Placed {
        /// The item's id.
        id: String,
        /// Its offset.
        offset: u64,
    },
    /// The room takes no more now: show it to some of those on this edge.
    Local {
        /// The item, for them.
        item: Bytes,
    },
    /// It waits for a moderator.
    Held,
    /// It was refused.
    Refused {
        /// Why.
        code: Code,
        /// Time until the next attempt, in milliseconds.
        retry_ms: Option<u32>,
    },
    /// It is done, and is no item.
    Done,
    /// It was refused, with a cause.
    Invalid {
        /// The kind of refusal.
        code: Code,
        /// The cause, for developers.
        why: String,
    },
    /// The addition is stored.
    Counted {
        /// The counter's value right after it.
        value: u64,
    },
    /// A page of history.
    History {
        /// The items, oldest first.
        items: Vec<Bytes>,
        /// End of the next page, if there may be one.
        next: Option<HistoryCursor>,
    },
}

impl Verdict {
    /// A refusal with its cause.
    #[must_use]
    pub fn invalid(code: Code, why: impl Into<String>) -> Self {
        Self::Invalid { code, why: why.into() }
    }

    /// The code, if it is a refusal.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Refused { code, .. } | Self::Invalid { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// A room's counters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Members.
    pub on: u64,
    /// Likes.
    pub like: u64,
    /// Likes per second.
    pub lps: u64,
    /// Version.
    pub v: u64,
    /// Likes by the incarnations of edges, when they changed.
    pub tally: Vec<(u64, u64)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex<T: Serialize>(message: &T) -> String {
        let bytes = postcard::to_vec(message).unwrap();
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    #[test]
    fn messages_have_these_bytes() {
        let room = RoomId::new("live", "a").unwrap();
        let sanction = Sanction {
            target: ModerationTarget::User("u".into()),
            ban: true,
            until_unix_ms: Some(300),
        };
        let state = RoomState {
            keys: vec![("pin".into(), "x".into(), 2)],
            sanctions: vec![sanction],
            live: true,
        };
        let lineage = vec![(Epoch(3), 9)];
        let past = EdgePast {
            epoch: Epoch(4),
            head: 300,
            floor: 1,
            lineage: lineage.clone(),
            tally: vec![(7, 8)],
            state: state.clone(),
        };
        let state_hex = "010370696e01780201000175010 1ac0201".replace(' ', "");
        let enter = EnterRoom { room, incarnation: 5, open: true, past: Some(past) };
        assert_eq!(
            hex(&enter),
            format!("066c6976652f61050101 04ac0201 010309 010708 {state_hex}").replace(' ', "")
        );
        let address = IpAddr::from([127, 0, 0, 1]);
        let chat = MessageContent::Chat { text: "hi".into(), pts: Some(1) };
        let user = Bytes::from_static(&[9]);
        let say = MemberMessage {
            request: 2,
            user: user.clone(),
            address,
            cid: "c".into(),
            content: chat,
        };
        assert_eq!(hex(&ToHome::Message(say)), "00020109007f0000010163000268690101");
        assert_eq!(hex(&ToHome::Likes { total: 300 }), "01ac02");
        let present = ToHome::Presence { census: Census::default(), sockets: 2 };
        assert_eq!(hex(&present), "02000002");
        assert_eq!(hex(&ToHome::MemberJoined { user: user.clone() }), "030109");
        assert_eq!(hex(&ToHome::History { items: vec![user.clone()] }), "04010109");
        let entered =
            FromHome::Entered { epoch: Epoch(4), head: 9, floor: 8, lineage, state: state.clone() };
        assert_eq!(hex(&entered), format!("00040908010309{state_hex}"));
        assert_eq!(hex(&FromHome::NotHome { hint: None }), "0100");
        assert_eq!(hex(&FromHome::NoRoom), "02");
        assert_eq!(hex(&FromHome::Busy), "03");
        assert_eq!(hex(&FromHome::RequestHistory), "04");
        assert_eq!(hex(&FromHome::Items(vec![user.clone()])), "05010109");
        assert_eq!(hex(&FromHome::Ambient(vec![])), "0600");
        let said = |verdict| hex(&FromHome::Result { request: 1, verdict });
        assert_eq!(said(Verdict::Placed { id: "i".into(), offset: 9 }), "070100016909");
        assert_eq!(said(Verdict::Local { item: user }), "0701010109");
        assert_eq!(said(Verdict::Held), "070102");
        assert_eq!(said(Verdict::Done), "070104");
        assert_eq!(
            said(Verdict::Refused { code: Code::SlowMode, retry_ms: Some(3) }),
            "070103040103"
        );
        assert_eq!(hex(&FromHome::State(state)), format!("08{state_hex}"));
        let counters = Counters { on: 1, like: 2, lps: 3, v: 4, tally: vec![(5, 6)] };
        assert_eq!(hex(&FromHome::Counters(counters)), "0901020304010506");
        assert_eq!(
            hex(&FromHome::Remove(vec![ModerationTarget::Address(address)])),
            "0a0101007f000001"
        );
    }

    #[test]
    fn messages_of_members_by_name_have_these_bytes() {
        let (user, address) = (Bytes::from_static(&[9]), IpAddr::from([127, 0, 0, 1]));
        let chat = MessageContent::Chat { text: "hi".into(), pts: None };
        let say = MemberMessage {
            request: 2,
            user: user.clone(),
            address,
            cid: "c".into(),
            content: chat,
        };
        let client_info =
            ClientInfo::new(crate::Region::default(), crate::events::ClientKind::WEB, address);
        let from = format!("05020109007f00000101630002686900{}0101", "0764656661756c74");
        assert_eq!(hex(&ToHome::MessageFrom(say, client_info)), from);
        let act = |action| hex(&ToHome::Moderate { request: 2, user: user.clone(), action });
        assert_eq!(act(ModerationAction::Delete(vec!["i".into()])), "0602010900010169");
        assert_eq!(act(ModerationAction::Clear("u".into())), "06020109010175");
        let mute = Sanction {
            target: ModerationTarget::User("u".into()),
            ban: false,
            until_unix_ms: None,
        };
        assert_eq!(
            act(ModerationAction::Sanction(mute.clone())),
            "0602010902000175 0000".replace(' ', "")
        );
        assert_eq!(act(ModerationAction::Pardon(mute.target.clone())), "0602010903000175");
        assert_eq!(act(ModerationAction::Kick(mute.target.clone())), "0602010904000175");
        assert_eq!(
            act(ModerationAction::Mode(Mode { slow_s: 3, ..Mode::default() })),
            "06020109050300000000"
        );
        assert_eq!(act(ModerationAction::Set("k".into(), "v".into())), "0602010906016b0176");
        assert_eq!(act(ModerationAction::SanctionWithAddress(mute)), "06020109070001750000");
        assert_eq!(act(ModerationAction::Approve(vec![])), "060201090800");
        assert_eq!(act(ModerationAction::Reject(vec![])), "060201090900");
        assert_eq!(hex(&ToHome::Members { users: vec![user.clone()] }), "07010109");
        assert_eq!(hex(&FromHome::Members { users: vec![user.clone()] }), "0b010109");
    }

    #[test]
    fn messages_of_applications_have_these_bytes() {
        let event =
            AppEvent { kind: "k".into(), data: "1".into(), lane: 2, ttl_s: Some(3), to: None };
        assert_eq!(hex(&MessageContent::chat("x".into(), None, Some("i".into()))), "020178000169");
        assert_eq!(hex(&MessageContent::App(event)), "03016b013102010300");
        let count = MessageContent::Count { name: "k".into(), option: String::new(), amount: -1 };
        assert_eq!(hex(&count), "04016b0001");
        let payment = Payment::Stated { order: None, value: 5 };
        let sale = MessageContent::Sale { gift: "g".into(), count: 2, payment };
        assert_eq!(hex(&sale), "08016702000005");
        let update = CounterUpdate { name: "k".into(), open_to: None, max: Some(3), ttl_s: None };
        assert_eq!(hex(&MessageContent::UpdateCounter(update)), "09016b00010300");
        assert_eq!(hex(&MessageContent::History { before: None, limit: 9 }), "060009");
        assert_eq!(hex(&ModerationAction::set("k".into(), "v".into(), Some(3))), "0a016b017603");
        assert_eq!(hex(&Verdict::invalid(Code::Exhausted, "x")), "050e0178");
        assert_eq!(hex(&Verdict::Counted { value: 7 }), "0607");
        assert_eq!(hex(&ToHome::Backlog(vec![])), "0800");
        assert_eq!(hex(&FromHome::Backlog(vec![])), "0c00");
        assert_eq!(hex(&FromHome::NamedCounters(vec![])), "0d00");
    }

    #[test]
    fn the_newest_value_of_a_key_holds() {
        let set = |v: &str, ver| Set { k: "goal".into(), v: v.into(), ver };
        let mut state = RoomState::default();
        assert!(state.set(&set("a", 2)) && !state.set(&set("b", 2)) && !state.set(&set("c", 1)));
        assert_eq!(state.get("goal"), "a");
        assert!(state.set(&set("", 3)));
        assert_eq!((state.get("goal"), state.get("none")), ("", ""));
    }
}
