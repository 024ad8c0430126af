//! Messages of the session registry, in which control nodes join what several edges see of one viewer.
//!
//! Users, viewers and clients travel as hashes, and times as ages, so that no clocks are compared. Fields and variants
//! are encoded by position: append only.

use serde::{Deserialize, Serialize};

/// Most claims, and most spans, in one report. Both together fit a request.
pub const MAX_BATCH: usize = 1_500;

/// What an edge reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Sessions of users with a limit, and HLS viewers to be counted.
    pub claims: Vec<Claim>,
    /// Times in which HLS viewers were seen.
    pub spans: Vec<Span>,
}

/// The response to a [`Report`], in its order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdicts {
    /// Whether each claim is granted.
    pub granted: Vec<bool>,
    /// The part of each span that no edge has counted yet.
    pub credits: Vec<Credit>,
}

/// A session of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SessionId {
    /// The user.
    pub user: u64,
    /// The client's IPv4 address or IPv6 /64 network.
    pub network: u64,
    /// The client's user agent; below [`Self::PLAYER_IDS`], the ID that the player has chosen for itself.
    pub agent: u64,
    /// A random number for a connection; 0 for a client that polls.
    pub connection: u64,
}

impl SessionId {
    /// The number of values of `agent` that stand for a player's own ID. Release 0.2 takes them for user agents.
    pub const PLAYER_IDS: u64 = 1 << 32;

    /// Whether both are of one player: by its own ID in any network, or else by its user agent in one.
    #[must_use]
    pub fn is_same_player(&self, other: &Self) -> bool {
        self.agent == other.agent
            && (self.network == other.network || self.agent < Self::PLAYER_IDS)
    }
}

/// A request for one of a user's concurrent sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The session.
    pub session: SessionId,
    /// The user's limit, from the token.
    pub limit: u16,
    /// What the session does.
    pub step: Step,
}

/// Steps of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// It requests a playlist, which pages also do on behalf of their player.
    Look,
    /// It starts to receive media.
    Begin,
    /// It still receives media.
    Continue,
    /// Its connection has closed.
    End,
    /// It still requests playlists.
    LookAgain,
    /// Since 0.3. The playlist `agent` of an edge would count the HLS viewer `user` in its room's audience. Granted to one
    /// at a time.
    Count,
    /// Since 0.3. That viewer has left it.
    Uncount,
}

impl Step {
    /// Whether it is about a room's audience, and not about a limit.
    #[must_use]
    pub fn is_of_audience(self) -> bool {
        matches!(self, Self::Count | Self::Uncount)
    }
}

/// A time in which an edge has seen a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The viewer and its room.
    pub viewer: u64,
    /// Milliseconds since the start.
    pub from_age_ms: u32,
    /// Milliseconds since the end.
    pub until_age_ms: u32,
    /// Whether the viewer has left at its end, so that the time until the next span does not count.
    pub is_last: bool,
}

/// The watch time that a [`Span`] adds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    /// Milliseconds.
    pub ms: u32,
    /// Whether it is the first of the viewer's visit.
    pub is_first: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_api::{MAX_NODE_REQUEST_BYTES, NodeRequest};

    #[test]
    fn largest_report_fits_a_request() {
        let (id, age) = (u64::MAX, u32::MAX);
        let session = SessionId { user: id, network: id, agent: id, connection: id };
        let claims = vec![Claim { session, limit: u16::MAX, step: Step::End }; MAX_BATCH];
        let spans = vec![
            Span { viewer: id, from_age_ms: age, until_age_ms: age, is_last: true };
            MAX_BATCH
        ];
        let bytes = postcard::to_vec(&NodeRequest::Sessions(Report { claims, spans })).unwrap();
        assert!(bytes.len() <= MAX_NODE_REQUEST_BYTES, "{}", bytes.len());
    }
}
