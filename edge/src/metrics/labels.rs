//! The values that labels of this crate's metrics take: closed sets, each value with its meaning.

/// Content of a response; the label `resource`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Resource {
    Multivariant,
    Playlist,
    Init,
    Segment,
    Part,
}

impl Resource {
    pub(super) const ALL: [Self; 5] =
        [Self::Multivariant, Self::Playlist, Self::Init, Self::Segment, Self::Part];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Multivariant => "multivariant",
            Self::Playlist => "playlist",
            Self::Init => "init",
            Self::Segment => "segment",
            Self::Part => "part",
        }
    }
}

/// Kind of a request that was answered with a 5xx status; the label `kind`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum RequestKind {
    /// A playlist of HLS.
    Playlist,
    /// A segment, or an init segment.
    Segment,
    /// A part of a segment.
    Part,
    /// FLV over HTTP or WebSocket.
    Flv,
    /// The messages of a room: `/ws` and `/sse`.
    Chat,
    /// Pages, their files, the room list and `/route`.
    Page,
    /// `/healthz` and `/readyz`, where 503 is an answer and no fault.
    Health,
    /// WHIP and WHEP.
    WebRtc,
    /// The pushed stream.
    Stream,
}

impl RequestKind {
    pub(super) const ALL: [Self; 9] = [
        Self::Playlist,
        Self::Segment,
        Self::Part,
        Self::Flv,
        Self::Chat,
        Self::Page,
        Self::Health,
        Self::WebRtc,
        Self::Stream,
    ];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Playlist => "playlist",
            Self::Segment => "segment",
            Self::Part => "part",
            Self::Flv => "flv",
            Self::Chat => "chat",
            Self::Page => "page",
            Self::Health => "health",
            Self::WebRtc => "webrtc",
            Self::Stream => "stream",
        }
    }
}

/// Reason for the end of an FLV response or a pushed stream; the label `reason`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Close {
    /// The stream is over.
    Ended,
    /// The track set or a codec changed, or the timeline began anew: the player must reconnect.
    Changed,
    /// The viewer left.
    Left,
    /// The viewer took no byte for too long.
    Stuck,
    /// The viewer lagged behind again and again.
    Lagging,
    /// The viewer broke the WebSocket protocol or sent more than a viewer has to say.
    Protocol,
    /// This node is shutting down.
    Shutdown,
    /// The stream cannot be written as FLV, or the room was given up.
    Failed,
    /// The viewer's right to watch has ended.
    Revoked,
    /// The viewer was shed by an overloaded node.
    Overloaded,
}

impl Close {
    pub(super) const ALL: [Self; 10] = [
        Self::Ended,
        Self::Changed,
        Self::Left,
        Self::Stuck,
        Self::Lagging,
        Self::Protocol,
        Self::Shutdown,
        Self::Failed,
        Self::Revoked,
        Self::Overloaded,
    ];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Ended => "ended",
            Self::Changed => "changed",
            Self::Left => "left",
            Self::Stuck => "stuck",
            Self::Lagging => "lagging",
            Self::Protocol => "protocol",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Revoked => "revoked",
            Self::Overloaded => "overloaded",
        }
    }
}

/// Reason for refusing a connection or request; the label `reason` of `tidewater_refused_total`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Refusal {
    /// Too many connections from one address.
    Address,
    /// The TLS handshake failed or took too long.
    Tls,
    /// Bytes that are not HTTP, or HTTP over the limits.
    Malformed,
    /// A request head or an upgrade that did not come in time.
    SlowRequest,
    /// A response that was not taken in time.
    SlowReader,
    /// No token where one is needed.
    Unauthorized,
    /// The application does not let this viewer watch.
    Denied,
    /// The user has all the sessions that its token allows.
    SessionLimit,
    /// A room that placement does not know.
    UnknownRoom,
    /// A room that could not be had in time.
    Unavailable,
    /// A method other than GET, HEAD and OPTIONS.
    Method,
    /// A request that contradicts the rules of HLS or of WebSocket.
    BadRequest,
    /// A balancer's connection without a valid PROXY header.
    ProxyHeader,
    /// The node is short of CPU, memory or file descriptors.
    Overloaded,
    /// The link to this edge has no capacity for the room.
    Starved,
    /// A stream that WebRTC cannot carry.
    Unplayable,
    /// A WebRTC viewer whose packets did not arrive.
    Ice,
    /// A WebRTC viewer whose handshake failed.
    Dtls,
}

impl Refusal {
    pub(super) const ALL: [Self; 18] = [
        Self::Address,
        Self::Tls,
        Self::Malformed,
        Self::SlowRequest,
        Self::SlowReader,
        Self::Unauthorized,
        Self::Denied,
        Self::SessionLimit,
        Self::UnknownRoom,
        Self::Unavailable,
        Self::Method,
        Self::BadRequest,
        Self::ProxyHeader,
        Self::Overloaded,
        Self::Starved,
        Self::Unplayable,
        Self::Ice,
        Self::Dtls,
    ];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Address => "address_limit",
            Self::Tls => "tls",
            Self::Malformed => "malformed",
            Self::SlowRequest => "slow_request",
            Self::SlowReader => "slow_reader",
            Self::Unauthorized => "unauthorized",
            Self::Denied => "denied",
            Self::SessionLimit => "session_limit",
            Self::UnknownRoom => "unknown_room",
            Self::Unavailable => "unavailable",
            Self::Method => "method",
            Self::BadRequest => "bad_request",
            Self::ProxyHeader => "proxy_header",
            Self::Overloaded => "overloaded",
            Self::Starved => "starved",
            Self::Unplayable => "unplayable",
            Self::Ice => "ice",
            Self::Dtls => "dtls",
        }
    }
}
