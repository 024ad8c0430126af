//! Events, as the roles fill them in. They are the same in every format.

use std::net::SocketAddr;
use std::sync::Arc;

use base::ClientRequest;

/// Kinds of events, by their names in requests. A closed set: it is a label of metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A client asks to publish: a decision.
    Publish,
    /// A push has ended.
    Unpublish,
    /// A client asks to watch: a decision.
    Play,
    /// A viewer has left.
    Stop,
    /// A room has its home.
    RoomStart,
    /// A room is gone.
    RoomEnd,
    /// A member sends a message: a decision.
    MessageReview,
    /// A picture of a live stream.
    Snapshot,
    /// A gift is in the ledger.
    Gift,
    /// A moderator or the application has moderated a room.
    Moderation,
    /// The health of a stream has changed.
    Health,
    /// A viewer has reported a room or a message.
    Report,
    /// A member has sent an event that is for the back-end only.
    PrivateEvent,
    /// A recording is ready, incomplete or deleted.
    Recording,
    /// A session has lasted another interval: a decision.
    Update,
    /// A publisher is admitted, and the back-end may name restream targets: a decision.
    Forward,
    /// Precedes [`Self::Publish`] and [`Self::Play`]: a decision.
    Connect,
    /// Follows [`Self::Unpublish`] and [`Self::Stop`].
    Done,
    /// Follows [`Self::Done`].
    Disconnect,
    /// A room has changed between its main and its backup encoder.
    Switch,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 20] = [
        Self::Publish,
        Self::Unpublish,
        Self::Play,
        Self::Stop,
        Self::RoomStart,
        Self::RoomEnd,
        Self::MessageReview,
        Self::Snapshot,
        Self::Gift,
        Self::Moderation,
        Self::Health,
        Self::Report,
        Self::PrivateEvent,
        Self::Recording,
        Self::Update,
        Self::Forward,
        Self::Connect,
        Self::Done,
        Self::Disconnect,
        Self::Switch,
    ];

    /// The name, as in requests and in the configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish => "on_publish",
            Self::Unpublish => "on_unpublish",
            Self::Play => "on_play",
            Self::Stop => "on_stop",
            Self::RoomStart => "on_room_start",
            Self::RoomEnd => "on_room_end",
            Self::MessageReview => "on_message_review",
            Self::Snapshot => "on_snapshot",
            Self::Gift => "on_gift",
            Self::Moderation => "on_moderation",
            Self::Health => "on_health",
            Self::Report => "on_report",
            Self::PrivateEvent => "on_private_event",
            Self::Recording => "on_recording",
            Self::Update => "on_update",
            Self::Forward => "on_forward",
            Self::Connect => "on_connect",
            Self::Done => "on_done",
            Self::Disconnect => "on_disconnect",
            Self::Switch => "on_switch",
        }
    }

    /// The kind of this name.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// Something that happens, or is about to.
#[derive(Clone, PartialEq, Eq)]
pub struct Event {
    /// The kind of event.
    pub kind: Kind,
    /// The app of the room.
    pub app: String,
    /// The name of the room in its app.
    pub name: String,
    /// Address of the client, if one is concerned.
    pub address: Option<SocketAddr>,
    /// The user, as tokens name users; empty for none.
    pub user: String,
    /// Protocol of the client: `rtmp`, `srt`, `webrtc`, `hls`, `flv`, `wsflv`, `chat`; empty for none.
    pub protocol: &'static str,
    /// Names the session, so that its beginning and end belong together; empty for none.
    pub session: String,
    /// Text of the message, for a review; URL of the file, for a recording; else empty.
    pub text: String,
    /// JPEG in base64, for a snapshot; else empty.
    pub image: String,
    /// The query the client brought, with what may be secret in it. The native format omits it. Never logged.
    pub query: String,
    /// The rest of the client's request.
    pub client: Option<Arc<ClientRequest>>,
    /// Facts that only this kind of event has.
    pub detail: Option<serde_json::Value>,
}

impl std::fmt::Debug for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Neither the query nor what is said.
        f.debug_struct("Event")
            .field("kind", &self.kind)
            .field("app", &self.app)
            .field("name", &self.name)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

impl Event {
    /// Of this kind, about this room; the rest is empty.
    #[must_use]
    pub fn new(kind: Kind, app: &str, name: &str) -> Self {
        Self {
            kind,
            app: app.to_owned(),
            name: name.to_owned(),
            address: None,
            user: String::new(),
            protocol: "",
            session: String::new(),
            text: String::new(),
            image: String::new(),
            query: String::new(),
            client: None,
            detail: None,
        }
    }

    /// The app and the stream name as the client has sent them.
    pub(crate) fn client_path(&self) -> (&str, &str) {
        let sent = self.client.as_ref().and_then(|client| client.path.as_ref());
        sent.map_or((&self.app, &self.name), |(app, name)| (app, name))
    }

    /// The client's IP address; empty without one.
    pub(crate) fn ip(&self) -> String {
        self.address.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default()
    }
}
