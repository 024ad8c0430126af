//! Refusals of publishers: one reason for the encoder, the log and the metrics.

use crate::RoomId;

/// A publish that is refused or ended by the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason.
    pub reason: Reason,
    /// Problem and remedy, for the person at the encoder. Without secrets.
    pub description: String,
}

/// Reasons of refusals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Another encoder has the room.
    Busy,
    /// A newer encoder took the room over.
    Replaced,
    /// The names in the URL are not those of a room.
    BadName,
    /// The encoder has no right to publish here.
    Denied,
    /// Publishing to the room is forbidden for a time.
    Forbidden,
    /// The encoder's address has all the connections it may have.
    TooManyConnections,
    /// A rate limit was reached: the configuration key of the limit.
    RateLimited(&'static str),
    /// No home can be had for the room at present; trying again later may help.
    Unavailable,
    /// The node is short of CPU, memory or file descriptors.
    Overloaded,
    /// An operator or the application ended the publish.
    Kicked,
    /// The stream cannot be carried.
    BadMedia,
    /// The node is shutting down.
    ShuttingDown,
    /// A player is not served.
    Playback,
    /// The room that a player wants has no stream.
    NoStream,
    /// The node takes no publishers.
    PlayersOnly,
    /// The connection failed: a label of the protocol.
    Connection(&'static str),
}

impl Reason {
    /// The label of `tidewater_refused_total`, from a closed set.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Busy => "busy",
            Self::Replaced => "replaced",
            Self::BadName => "bad_name",
            Self::Denied => "denied",
            Self::Forbidden => "forbidden",
            Self::TooManyConnections => "too_many_connections",
            Self::RateLimited(limit) => limit,
            Self::Unavailable => "unavailable",
            Self::Overloaded => "overloaded",
            Self::Kicked => "kicked",
            Self::BadMedia => "bad_media",
            Self::ShuttingDown => "shutting_down",
            Self::Playback => "playback",
            Self::NoStream => "unknown_room",
            Self::PlayersOnly => "players_only",
            Self::Connection(label) => label,
        }
    }
}

impl Refusal {
    /// A refusal for `reason`; `description` names problem and remedy.
    #[must_use]
    pub fn new(reason: Reason, description: impl Into<String>) -> Self {
        Self { reason, description: description.into() }
    }

    /// Another encoder is sending media to the room.
    #[must_use]
    pub fn busy(room: &RoomId) -> Self {
        let description =
            format!("{room} is being published by another encoder; stop that encoder first");
        Self::new(Reason::Busy, description)
    }

    /// An encoder with a newer key has taken the room over, and its stream lives.
    #[must_use]
    pub fn outranked(room: &RoomId) -> Self {
        let description = format!(
            "an encoder with a newer key has taken over {room}; publish again after its stream \
             has ended"
        );
        Self::new(Reason::Busy, description)
    }

    /// A newer encoder took the room over.
    #[must_use]
    pub fn replaced(room: &RoomId) -> Self {
        Self::new(Reason::Replaced, format!("another encoder has taken over {room}"))
    }

    /// The encoder has no right to publish here: no token, a wrong or an expired one, or a ban.
    #[must_use]
    pub fn denied(description: impl Into<String>) -> Self {
        Self::new(Reason::Denied, description)
    }

    /// No home can be had for the room at present.
    #[must_use]
    pub fn unavailable(description: impl Into<String>) -> Self {
        Self::new(Reason::Unavailable, description)
    }

    /// The stream cannot be carried: no usable codec configuration, for example.
    #[must_use]
    pub fn bad_media(description: impl Into<String>) -> Self {
        Self::new(Reason::BadMedia, description)
    }

    /// The node is shutting down; the encoder should connect again.
    #[must_use]
    pub fn shutting_down() -> Self {
        Self::new(Reason::ShuttingDown, "the server is shutting down; reconnect")
    }
}
