//! Requests between nodes that serve the HTTP API: state that is not replicated, and operations on one node.
//!
//! The client opens a bidirectional stream (`StreamKind::NodeRequest`), sends one [`NodeRequest`] and reads one
//! [`NodeResponse`]. A backup follows its response as frames of at most [`BACKUP_FRAME_BYTES`], up to the end of the
//! stream. Variants and fields are encoded by position: append only.

mod report;
mod viewer_list;

use std::net::SocketAddr;

pub use base::text::{MAX_TEXT_BYTES, clip};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::report::{PositionalReport, PushReport, RoomReport, StandbyReport};
pub use self::viewer_list::{ListedViewer, MAX_LISTED_VIEWERS, ViewerList, ViewerQuery};
use crate::audience::Count;
use crate::control::RecordKind;
use crate::health::Uplink;
pub use crate::health::Warning;
use crate::room::model::Mode;
use crate::room::relay::{MessageContent, ModerationAction, Verdict};
use crate::{Epoch, Extensible, LinkStats, NodeId, Region, RoomId};

/// The caller of [`NodeRequest::Moderate`] whose name is not known.
pub const UNNAMED_CALLER: &str = "api";

/// Most rooms in one request: a page of the API.
pub const MAX_ROOMS: usize = crate::control::MAX_PAGE as usize;
/// Longest request: [`MAX_ROOMS`] of the longest names.
pub const MAX_NODE_REQUEST_BYTES: usize = 128 << 10;
/// Longest response: [`MAX_ROOMS`] reports in which every character is escaped.
pub const MAX_NODE_RESPONSE_BYTES: usize = 16 << 20;
/// Longest frame of a backup.
pub const BACKUP_FRAME_BYTES: usize = 1 << 20;
/// Most groups of viewers in one answer.
pub const MAX_GROUPS: usize = 2_000;
/// Most warnings in a [`RoomReport`]; further ones are left out.
pub const MAX_WARNINGS: usize = 8;
/// Most links in one response; better ones are left out.
pub const MAX_LISTED_LINKS: u16 = crate::control::MAX_PAGE;

/// A request to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeRequest {
    /// [`Self::RoomReports`] of earlier releases: only the state.
    Rooms {
        /// The rooms.
        rooms: Vec<RoomId>,
    },
    /// Ends this room's stream. Sent to its home.
    Kick {
        /// The room.
        room: RoomId,
    },
    /// Takes a backup of the replicated state. Sent to a control node.
    Backup,
    /// Ends this room's stream and tells its publisher the reason. Sent to its home, answered as a kick.
    Stop {
        /// The room.
        room: RoomId,
        /// The reason, in at most [`MAX_TEXT_BYTES`]; longer ones are cut.
        why: String,
    },
    /// Posts a message for the application, and opens the room if need be. Sent to its home, or to an origin. A repeated
    /// `cid` of the same user is the same message.
    PostMessage {
        /// The room.
        room: RoomId,
        /// The application's id of it.
        cid: String,
        /// The author: the Protobuf form of [`crate::room::User`].
        user: Bytes,
        /// The content.
        what: MessageContent,
    },
    /// Moderates the room, which is opened if need be. Sent to its home, or to an origin.
    Moderate {
        /// The room.
        room: RoomId,
        /// The name of the caller. Homes before 0.3.0 need [`UNNAMED_CALLER`], which they write into events.
        by: String,
        /// The action.
        act: ModerationAction,
    },
    /// Asks for the activity of the room's members. Sent to its home.
    ChatStats {
        /// The room.
        room: RoomId,
    },
    /// [`Self::RoomReports`] of ee0f98a.
    Streams {
        /// The rooms.
        rooms: Vec<RoomId>,
    },
    /// Asks for the viewers of a room. Sent to its home, which speaks wire version 2.
    Viewers {
        /// The room.
        room: RoomId,
    },
    /// Registers a call of the API with an idempotency key. Sent to the leader, which speaks wire version 2.
    BeginCall {
        /// Identifies the call: caller, operation and key.
        call: String,
        /// A digest of what it asks for.
        digest: u64,
    },
    /// Stores the response to a call; without one it has failed. As [`NodeRequest::BeginCall`].
    EndCall {
        /// Names the call.
        call: String,
        /// Status and body.
        answer: Option<(u16, Bytes)>,
    },
    /// [`Self::RoomReports`] of 0.1.0.
    Reports {
        /// The rooms.
        rooms: Vec<RoomId>,
    },
    /// Asks for the status of a room's tasks. Sent to its home, which speaks wire version 3.
    Tasks {
        /// The room.
        room: RoomId,
        /// The kind of record that controls them.
        kind: RecordKind,
    },
    /// Asks for the thumbnail of a room. Sent to its home, which speaks wire version 3.
    Thumbnail {
        /// The room.
        room: RoomId,
    },
    /// A viewer asks for a room that is pulled on demand. Sent to its home, which speaks wire version 3.
    Pull {
        /// The room.
        room: RoomId,
    },
    /// [`Self::LinkReports`] of 0.2.0.
    Links {
        /// Only the link to this node.
        to: Option<NodeId>,
        /// Most links in the response; at most [`MAX_LISTED_LINKS`] are returned.
        limit: u16,
    },
    /// Reports sessions of viewers. Sent to a control node that runs 0.2.0 or later.
    Sessions(crate::sessions::Report),
    /// Erases a user from the chat of an origin's rooms; the response is [`NodeResponse::Moderated`]. Of nodes that
    /// run 0.2.0 or later.
    EraseUser {
        /// The user.
        user: String,
    },
    /// [`Self::RoomReports`] of 0.2.0: only the state and the title.
    TitledRooms {
        /// At most [`MAX_ROOMS`].
        rooms: Vec<RoomId>,
    },
    /// Asks for the node's self-check. Of nodes that run 0.2.0 or later.
    Checkup {
        /// Key for the fingerprints of secrets.
        salt: u64,
    },
    /// [`Self::RoomReports`] of 0.2.0: all but the title.
    UplinkReports {
        /// At most [`MAX_ROOMS`].
        rooms: Vec<RoomId>,
    },
    /// Asks a home for all that it knows of these rooms. [`Self::reports`] chooses the form for its release.
    RoomReports {
        /// At most [`MAX_ROOMS`].
        rooms: Vec<RoomId>,
    },
    /// Asks for the node's worst links.
    LinkReports {
        /// Only the link to this node.
        to: Option<NodeId>,
        /// Most links in the response; at most [`MAX_LISTED_LINKS`] are returned.
        limit: u16,
    },
    /// Asks for the text of the node's `/metrics`. Since 0.3.0.
    Metrics,
    /// Has the node connect to the sender's advertised address. Since 0.3.0.
    DialBack,
    /// Has the node pass a request on to one that accepts no connections. Since 0.3.0.
    Relayed {
        /// The recipient.
        to: NodeId,
        /// The encoded request: a self-check, links, metrics or viewers.
        request: Bytes,
    },
    /// Asks for the address from which the request arrives. Since 0.3.0.
    SourceAddress,
    /// Lists or disconnects viewers. Sent to an edge, since 0.3.0.
    ViewerList(ViewerQuery),
    /// Has an origin send the webhook of a finished recording, if it admitted its publisher. Since 0.3.0.
    ReportRecording {
        /// Its room.
        room: RoomId,
        /// URL of its MP4.
        file: String,
        /// The `detail` of `on_recording`, as JSON.
        detail: String,
    },
}

impl NodeRequest {
    /// `request`, to be passed on to `to`.
    #[must_use]
    pub fn relayed(to: NodeId, request: &Self) -> Self {
        Self::Relayed { to, request: postcard::to_vec(request).unwrap_or_default().into() }
    }
}

/// The response to a [`NodeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeResponse {
    /// As asked: the facts of each room, none for one that is not at home here.
    Rooms {
        /// One for each room asked for.
        facts: Vec<Option<RoomInfo>>,
    },
    /// Whether the room was at home here, and its stream is ended.
    Stopped {
        /// Whether it had a stream.
        done: bool,
    },
    /// The bytes of a backup follow.
    Backup {
        /// The log index it is of.
        revision: u64,
        /// Its size in bytes.
        bytes: u64,
    },
    /// The request cannot be served.
    Refused {
        /// The reason.
        why: String,
    },
    /// Result of a message.
    Posted {
        /// Decision of the home.
        verdict: Verdict,
    },
    /// The room is moderated.
    Moderated,
    /// The request makes no sense, in these words; or the room is unavailable now.
    Failed {
        /// The reason.
        why: String,
        /// Whether a retry may succeed.
        later: bool,
    },
    /// Activity of the room's members; none in a room without members.
    ChatStats {
        /// The figures.
        figures: Option<ChatStats>,
    },
    /// The room's home is another node.
    OtherHome {
        /// Its id.
        home: NodeId,
    },
    /// As asked: of each room its facts and its stream, none for one that is not at home here.
    Streams {
        /// One for each room asked for.
        rooms: Vec<Option<(RoomInfo, Option<StreamInfo>)>>,
    },
    /// The viewers; none where the room is not at home here.
    Viewers {
        /// The viewers.
        viewers: Option<ViewerStats>,
    },
    /// State of a call.
    Call(CallState),
    /// The response is stored.
    CallEnded,
    /// As asked: a report of each room, none for one that is not at home here.
    Reports {
        /// One for each room asked for.
        rooms: Vec<Option<PositionalReport>>,
    },
    /// The tasks of a room, by id.
    Tasks {
        /// One for each task.
        tasks: Vec<TaskStatus>,
    },
    /// The thumbnail of a room.
    Thumbnail {
        /// The picture, if there is one.
        jpeg: Option<bytes::Bytes>,
    },
    /// The pull has begun, or failed.
    Pulled {
        /// Whether the room has a stream now.
        is_live: bool,
    },
    /// To [`NodeRequest::Links`].
    Links {
        /// Up to the requested limit.
        links: Vec<LinkStats>,
        /// Their number without the limit.
        total: u32,
    },
    /// Decisions on the reported sessions.
    Sessions(crate::sessions::Verdicts),
    /// To [`NodeRequest::TitledRooms`].
    TitledRooms {
        /// State and title of each room, in the order of the request.
        rooms: Vec<(Option<RoomInfo>, Option<String>)>,
    },
    /// To [`NodeRequest::Checkup`].
    Checkup {
        /// The `NodeCheckup` of the HTTP API.
        json: String,
    },
    /// To [`NodeRequest::UplinkReports`].
    UplinkReports {
        /// One for each room asked for.
        rooms: Vec<Option<(PositionalReport, Option<Uplink>)>>,
    },
    /// To [`NodeRequest::RoomReports`].
    RoomReports {
        /// One for each room asked for; none for a room whose home is elsewhere.
        rooms: Vec<Option<Extensible<RoomReport>>>,
    },
    /// Links from this node, one for each peer, the worst first.
    LinkReports {
        /// Up to the requested limit, each with its intermediary if this node uses a bypass for it.
        links: Vec<(LinkStats, Option<NodeId>)>,
        /// Their number without the limit.
        total: u32,
    },
    /// To [`NodeRequest::Metrics`].
    Metrics {
        /// In Prometheus' text format.
        text: String,
    },
    /// To [`NodeRequest::DialBack`].
    DialledBack {
        /// Why the sender could not be reached.
        error: Option<String>,
    },
    /// To [`NodeRequest::SourceAddress`].
    SourceAddress {
        /// None on a bypass.
        ip: Option<std::net::IpAddr>,
    },
    /// To [`NodeRequest::ViewerList`].
    ViewerList(ViewerList),
    /// To [`NodeRequest::ReportRecording`].
    RecordingReported {
        /// Whether the webhook is queued.
        done: bool,
    },
}

/// Status of a task of a room's home: a push to another server, a pull from one, or a transcoded rendition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// Its name among the tasks of its kind.
    pub id: String,
    /// Its state.
    pub state: TaskState,
    /// Why it failed last, until it is live again; at most [`MAX_TEXT_BYTES`].
    pub reason: Option<String>,
    /// Bytes of media that it has carried at this home.
    pub bytes: u64,
    /// Begin of its state, in milliseconds since 1970.
    pub since_unix_ms: u64,
    /// Failures in a row.
    pub failures: u32,
}

/// State of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskState {
    /// It has nothing to do.
    Idle,
    /// It is starting.
    Connecting,
    /// Media flows.
    Live,
    /// It failed and will be tried again.
    Failed,
}

/// Activity of a room's members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChatStats {
    /// Members on all edges.
    pub members: u64,
    /// Likes since the room was opened.
    pub likes: u64,
    /// Likes in the last second.
    pub likes_per_s: u64,
    /// Edges that carry the room.
    pub edges: u32,
    /// The newest offset.
    pub head: u64,
    /// Which members may send which messages.
    pub mode: Mode,
    /// Users and addresses that are silenced or banned.
    pub sanctions: u32,
    /// Members by name, as far as they are told: the Protobuf forms of [`crate::room::User`].
    pub users: Vec<Bytes>,
    /// Messages that wait for a moderator: the Protobuf forms of [`crate::room::Item`].
    pub held: Vec<Bytes>,
}

/// Facts about a room at its home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomInfo {
    /// The epoch it is held under.
    pub epoch: Epoch,
    /// Its state.
    pub state: RoomState,
    /// The node its publisher is connected to.
    pub ingest: Option<NodeId>,
    /// The publisher's address.
    pub source: Option<SocketAddr>,
    /// Name of its encoder.
    pub encoder: Option<String>,
    /// Time at which the present push was accepted, in milliseconds since 1970.
    pub since_unix_ms: Option<u64>,
    /// Advice for the streamer, when something is amiss.
    pub advice: Option<String>,
    /// Viewers on all edges, as these last said.
    pub viewers: u64,
    /// Edges subscribed to it.
    pub subscribers: u64,
}

/// State of a call of the API that names itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallState {
    /// It is new: go on, and say how it was answered.
    New,
    /// It is being answered.
    Busy,
    /// The same name was given to another call.
    Other,
    /// It was answered.
    Answered {
        /// The status.
        status: u16,
        /// The body, JSON.
        body: Bytes,
    },
}

/// Properties of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamInfo {
    /// Its picture.
    pub video: Option<VideoInfo>,
    /// Its sound.
    pub audio: Option<AudioInfo>,
}

/// The picture of a stream; what is measured is absent until there is enough of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VideoInfo {
    /// The codec, as in `h264`.
    pub codec: String,
    /// The same as RFC 6381 has it.
    pub profile: String,
    /// Width in pixels.
    pub width: u16,
    /// Height in pixels.
    pub height: u16,
    /// Frames in 1000 seconds.
    pub fps_milli: Option<u32>,
    /// Bits per second over the last seconds.
    pub bitrate_bps: Option<u64>,
    /// The longest time from one key frame to the next over the last seconds.
    pub key_interval_ms: Option<u32>,
}

/// The sound of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AudioInfo {
    /// The codec, as in `aac`.
    pub codec: String,
    /// The same as RFC 6381 has it.
    pub profile: String,
    /// Samples per second.
    pub sample_rate: u32,
    /// Channels.
    pub channels: u8,
    /// Bits per second over the last seconds.
    pub bitrate_bps: Option<u64>,
}

/// Viewers of a room.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewerStats {
    /// By region, protocol and kind of program; at most [`MAX_GROUPS`], the largest.
    pub groups: Vec<(Region, Count)>,
    /// Number of viewers in all.
    pub viewers: u64,
    /// Begin of the broadcast at this home, in milliseconds since 1970, if one is on.
    pub since_unix_ms: Option<u64>,
    /// The most viewers it has had at a time.
    pub peak: u64,
    /// Seconds it has been watched, by all viewers together.
    pub watched_s: u64,
}

/// State of a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoomState {
    /// The room has no publisher.
    Idle,
    /// The room has a publisher.
    Live,
    /// The publisher has gone and its grace time runs.
    Grace,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audience::Protocol;
    use crate::contribute::Admission;
    use crate::control::KeyId;
    use crate::events::ClientKind;
    use crate::health::Severity;

    fn hex<T: Serialize>(message: &T) -> String {
        let bytes = postcard::to_vec(message).unwrap();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn longest() -> RoomInfo {
        RoomInfo {
            epoch: Epoch(u64::MAX),
            state: RoomState::Grace,
            ingest: Some(NodeId::new(&"a".repeat(63)).unwrap()),
            source: Some("[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535".parse().unwrap()),
            encoder: Some(clip(&"é".repeat(MAX_TEXT_BYTES))),
            since_unix_ms: Some(u64::MAX),
            advice: Some(clip(&"x".repeat(MAX_TEXT_BYTES + 1))),
            viewers: u64::MAX,
            subscribers: u64::MAX,
        }
    }

    #[test]
    fn message_encoding_is_stable() {
        let room = RoomId::new("live", "a").unwrap();
        assert_eq!(hex(&NodeRequest::Rooms { rooms: vec![room.clone()] }), "0001066c6976652f61");
        assert_eq!(hex(&NodeRequest::Kick { room: room.clone() }), "01066c6976652f61");
        assert_eq!(hex(&NodeRequest::Stop { room, why: "x".into() }), "03066c6976652f610178");
        assert_eq!(hex(&NodeRequest::Backup), "02");
        let facts = RoomInfo {
            epoch: Epoch(9),
            state: RoomState::Live,
            ingest: Some(NodeId::new("o2").unwrap()),
            source: None,
            encoder: Some("OBS".to_owned()),
            since_unix_ms: None,
            advice: None,
            viewers: 3,
            subscribers: 1,
        };
        let rooms = NodeResponse::Rooms { facts: vec![Some(facts), None] };
        assert_eq!(hex(&rooms), "000201090101026f32000103".to_owned() + "4f42530000030100");
        assert_eq!(hex(&NodeResponse::Stopped { done: true }), "0101");
        assert_eq!(hex(&NodeResponse::Backup { revision: 5, bytes: 300 }), "0205ac02");
        assert_eq!(hex(&NodeResponse::Refused { why: "no".to_owned() }), "03026e6f");
    }

    fn stream(bitrate_bps: u64) -> StreamInfo {
        let (codec, profile) = ("h264".to_owned(), "avc1.64001f".to_owned());
        let video = VideoInfo {
            codec,
            profile,
            width: 640,
            height: 360,
            fps_milli: Some(30_000),
            bitrate_bps: Some(bitrate_bps),
            key_interval_ms: None,
        };
        let audio = AudioInfo {
            codec: "aac".to_owned(),
            profile: String::new(),
            sample_rate: 48_000,
            channels: 2,
            bitrate_bps: None,
        };
        StreamInfo { video: Some(video), audio: Some(audio) }
    }

    #[test]
    fn stream_message_encoding_is_stable() {
        let room = RoomId::new("live", "a").unwrap();
        let rooms = vec![room.clone()];
        assert_eq!(hex(&NodeRequest::Streams { rooms }), "0701066c6976652f61");
        assert_eq!(hex(&NodeRequest::Viewers { room }), "08066c6976652f61");
        let call = || "c".to_owned();
        assert_eq!(hex(&NodeRequest::BeginCall { call: call(), digest: 300 }), "090163ac02");
        let answer = Some((201, Bytes::from_static(&[9])));
        assert_eq!(hex(&NodeRequest::EndCall { call: call(), answer }), "0a016301c9010109");
        assert_eq!(hex(&NodeResponse::Call(CallState::Busy)), "0b01");
        assert_eq!(hex(&NodeResponse::CallEnded), "0c");
        assert_eq!(hex(&NodeResponse::Streams { rooms: vec![None] }), "090100");
        assert_eq!(
            hex(&stream(1)),
            "010468323634 0b617663312e363430303166 8005 e802 01b0ea01 0101 00 01036161630080f7020200"
                .replace(' ', "")
        );
        let count = Count { protocol: Protocol::FLV, client: ClientKind::WEB, viewers: 3 };
        let groups = vec![(Region::new("eu").unwrap(), count)];
        let (viewers, since_unix_ms) = (3, Some(5));
        let facts = ViewerStats { groups, viewers, since_unix_ms, peak: 7, watched_s: 8 };
        let found = NodeResponse::Viewers { viewers: Some(facts) };
        assert_eq!(hex(&found), "0a010102657502010303 01050708".replace(' ', ""));
    }

    #[test]
    fn report_encoding_is_stable() {
        let room = RoomId::new("live", "a").unwrap();
        assert_eq!(hex(&NodeRequest::Reports { rooms: vec![room] }), "0b01066c6976652f61");
        let facts = RoomInfo {
            epoch: Epoch(9),
            state: RoomState::Live,
            ingest: None,
            source: None,
            encoder: None,
            since_unix_ms: None,
            advice: None,
            viewers: 3,
            subscribers: 1,
        };
        let warnings = vec![Warning {
            code: "c".to_owned(),
            text: "do".to_owned(),
            severity: Severity::Error,
        }];
        let admission = Admission { key: Some(KeyId(5)), user: None };
        let lag_ms = Some(300);
        let report = PositionalReport { facts, stream: None, warnings, lag_ms, admission };
        let found = NodeResponse::Reports { rooms: vec![Some(report), None] };
        assert_eq!(
            hex(&found),
            "0d02 01 0901000000000003 01 00 01 0163 02646f 02 01ac02 010500 00".replace(' ', "")
        );
    }

    #[test]
    fn target_encoding_is_stable() {
        let room = RoomId::new("live", "a").unwrap();
        assert_eq!(
            hex(&NodeRequest::Tasks { room, kind: RecordKind::TARGET }),
            "0c066c6976652f6101"
        );
        let status = TaskStatus {
            id: "t".to_owned(),
            state: TaskState::Failed,
            reason: Some("no".to_owned()),
            bytes: 300,
            since_unix_ms: 5,
            failures: 6,
        };
        let found = NodeResponse::Tasks { tasks: vec![status] };
        assert_eq!(hex(&found), "0e01 0174 03 01026e6f ac02 05 06".replace(' ', ""));
    }

    #[test]
    fn link_encoding_is_stable() {
        let node = NodeId::new("e1").unwrap();
        assert_eq!(
            hex(&NodeRequest::Links { to: Some(node.clone()), limit: 300 }),
            "0f01026531ac02"
        );
        let link = LinkStats {
            node,
            region: Region::new("eu").unwrap(),
            address: "10.0.0.1:7".parse().unwrap(),
            is_dialled: true,
            version: 4,
            rtt_us: 5,
            min_rtt_us: 6,
            queue_delay_us: 7,
            loss_ppm: 8,
            send_bps: 9,
            window_bytes: 10,
            sent_bytes: 11,
            lost_bytes: 12,
            rooms: 13,
            suspended_rooms: 14,
            skipped_ms: 15,
        };
        assert_eq!(
            hex(&NodeResponse::Links { links: vec![link], total: 2 }),
            "1101 026531 026575 000a00000107 01 0405060708090a0b0c0d0e0f 02".replace(' ', "")
        );
    }

    #[test]
    fn chat_message_encoding_is_stable() {
        let room = RoomId::new("live", "a").unwrap();
        let what = MessageContent::Chat { text: "hi".into(), pts: None };
        let (cid, user) = ("c".to_owned(), Bytes::from_static(&[9]));
        let post = NodeRequest::PostMessage { room: room.clone(), cid, user: user.clone(), what };
        assert_eq!(hex(&post), "04066c6976652f6101630109000268 6900".replace(' ', ""));
        let act = ModerationAction::Clear("u".into());
        let moderate = NodeRequest::Moderate { room: room.clone(), by: "b".into(), act };
        assert_eq!(hex(&moderate), "05066c6976652f610162010175");
        assert_eq!(hex(&NodeRequest::ChatStats { room }), "06066c6976652f61");
        assert_eq!(hex(&NodeResponse::Posted { verdict: Verdict::Held }), "0402");
        assert_eq!(hex(&NodeResponse::Moderated), "05");
        assert_eq!(hex(&NodeResponse::Failed { why: "no".into(), later: true }), "06026e6f01");
        assert_eq!(hex(&NodeResponse::ChatStats { figures: None }), "0700");
        let figures = ChatStats {
            members: 1,
            likes: 2,
            likes_per_s: 3,
            edges: 4,
            head: 5,
            mode: Mode { slow_s: 6, ..Mode::default() },
            sanctions: 7,
            users: vec![user],
            held: Vec::new(),
        };
        let talk = NodeResponse::ChatStats { figures: Some(figures) };
        assert_eq!(hex(&talk), "070101020304050600000000070101 0900".replace(' ', ""));
        let home = NodeId::new("o2").unwrap();
        assert_eq!(hex(&NodeResponse::OtherHome { home }), "08026f32");
    }

    #[test]
    fn largest_messages_fit_their_limits() {
        let room = RoomId::new(&"a".repeat(64), &"b".repeat(64)).unwrap();
        let rooms = NodeRequest::Rooms { rooms: vec![room; MAX_ROOMS] };
        assert!(postcard::to_vec(&rooms).unwrap().len() <= MAX_NODE_REQUEST_BYTES);
        let facts = NodeResponse::Rooms { facts: vec![Some(longest()); MAX_ROOMS] };
        assert!(postcard::to_vec(&facts).unwrap().len() <= MAX_NODE_RESPONSE_BYTES);
        let rooms = vec![Some((longest(), Some(stream(u64::MAX)))); MAX_ROOMS];
        let streams = NodeResponse::Streams { rooms };
        assert!(postcard::to_vec(&streams).unwrap().len() <= MAX_NODE_RESPONSE_BYTES);
        let text = clip(&"\u{1}".repeat(MAX_TEXT_BYTES));
        let admission = Admission { key: Some(KeyId(u64::MAX)), user: Some(text.clone()) };
        let (code, title) = ("c".repeat(32), Some(text.clone()));
        let warnings = vec![Warning { code, text, severity: Severity::Error }; MAX_WARNINGS];
        let (facts, stream, lag_ms) = (longest(), Some(stream(u64::MAX)), Some(u64::MAX));
        let report = RoomReport {
            facts,
            stream,
            warnings,
            lag_ms,
            admission,
            uplink: None,
            title,
            push: None,
        };
        let reports =
            NodeResponse::RoomReports { rooms: vec![Some(Extensible(report)); MAX_ROOMS] };
        assert!(postcard::to_vec(&reports).unwrap().len() <= MAX_NODE_RESPONSE_BYTES);
        let count = Count { protocol: Protocol(9), client: ClientKind(9), viewers: u32::MAX };
        let region = Region::new(&"r".repeat(63)).unwrap();
        let groups = vec![(region, count); MAX_GROUPS];
        let viewers = Some(ViewerStats { groups, ..ViewerStats::default() });
        let viewers = NodeResponse::Viewers { viewers };
        assert!(postcard::to_vec(&viewers).unwrap().len() <= MAX_NODE_RESPONSE_BYTES);
    }

    #[test]
    fn text_is_cut_at_a_character() {
        assert_eq!(clip("short"), "short");
        assert_eq!(clip(&format!("x{}", "é".repeat(MAX_TEXT_BYTES))).len(), MAX_TEXT_BYTES - 1);
    }
}
