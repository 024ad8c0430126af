//! The roles that may send each request between nodes. Pure.
//!
//! A receiver applies these rules with [`Peer::authorize`](crate::Peer::authorize). Each list expands to an exhaustive
//! `match`, so a request without a rule does not compile. The first rule that matches applies. A control node may send
//! everything: it holds every secret.

use crate::control::{self, RecordKind, Roles, WatchRequest};
use crate::events::{self, EventKind, LogRequest};
use crate::node_api::NodeRequest;
use crate::{NodeId, StreamKind, credentials};

const CONTROL: Roles = Roles::CONTROL;
const ORIGIN: Roles = Roles::ORIGIN;
const EDGE: Roles = Roles::EDGE;
const MEDIA: Roles = ORIGIN.with(EDGE);
/// Origins and edges of a cluster that records.
const RECORDING: Roles = Roles::RECORDER;
const ANY: Roles = MEDIA.with(Roles::TRANSCODE);

/// The setting that holds the identity of the recording store.
pub const RECORDING_STORE_SETTING: &str = "fact.recordings";
/// The name under which the catalog of recordings saves its state in the ledger.
pub const CATALOG_STATE: &str = "recording-catalog";

/// The sender of a request.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    /// Its ID, by its certificate.
    pub node: &'a NodeId,
    /// The roles that it is permitted, whatever it claims.
    pub roles: Roles,
}

/// The roles that may send a kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// The name of the request.
    pub request: &'static str,
    roles: Roles,
}

impl Rule {
    /// Whether a node with these roles may send it.
    #[must_use]
    pub const fn permits(self, roles: Roles) -> bool {
        roles.0 & self.roles.with(CONTROL).0 != 0
    }
}

/// Requests that have rules.
pub trait Guarded {
    /// All their rules.
    const RULES: &'static [Rule];

    /// The rule for this one.
    fn rule(&self, sender: Requester<'_>) -> Rule;
}

/// Reasons why a request is not served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The sender is no longer a member.
    #[error("node {0} was removed from the cluster")]
    Removed(NodeId),
    /// None of its roles needs the request.
    #[error(
        "the roles of {node} do not permit the request {request} (cluster.role_limits); use a \
         control node, or its admin token"
    )]
    Role {
        /// The sender.
        node: NodeId,
        /// See [`Rule::request`].
        request: &'static str,
    },
}

macro_rules! rule {
    ($variant:ident $($case:literal)?, $roles:expr) => {
        Rule { request: concat!(stringify!($variant) $(, " (", $case, ")")?), roles: $roles }
    };
}

macro_rules! rules {
    ($type:ty, |$sender:ident| {$(
        $variant:ident $($case:literal { $($fields:tt)* } if $guard:expr)? => $roles:expr,
    )*}) => {
        impl Guarded for $type {
            const RULES: &'static [Rule] = &[$(rule!($variant $($case)?, $roles)),*];

            fn rule(&self, $sender: Requester<'_>) -> Rule {
                match self {$(
                    Self::$variant { $($($fields)*,)? .. } $(if $guard)? => {
                        rule!($variant $($case)?, $roles)
                    }
                )*}
            }
        }
    };
}

rules!(StreamKind, |_sender| {
    Hello => ANY,
    Control => ANY,
    Watch => ANY,
    Events => ANY,
    NodeRequest => ANY,
    Credentials => ANY,
    Api => ANY,
    Bypass => ANY,
    Padding => ANY,
    // An origin subscribes to offer a room to its next home.
    Subscribe => MEDIA,
    Segment => MEDIA,
    Fetch => EDGE,
    Relay => EDGE,
    Opus => EDGE,
    RoomEvents => EDGE,
    Signal => EDGE,
    Gauge => EDGE,
    Contribute => ORIGIN,
    Donate => ORIGIN,
    Transcode => ORIGIN,
    ConvertAudio => ORIGIN,
    EncodeOpus => ORIGIN,
    Raft => CONTROL,
    LedgerCopy => CONTROL,
    LedgerBackup => CONTROL,
});

rules!(control::Request, |sender| {
    Register "with its own roles" { spec } if sender.roles.with(RECORDING).has(spec.roles) => ANY,
    Register => CONTROL,
    Drain "itself" { node } if node == sender.node => ANY,
    Drain => CONTROL,
    RemoveNode "itself" { node } if node == sender.node => ANY,
    RemoveNode => CONTROL,
    Heartbeat => ANY,
    Conditions => ANY,
    Facts => ANY,
    Clock => ANY,
    Subscribers => ANY,
    Probe => ANY,
    Status => ANY,
    Clocks => ANY,
    Loads => ANY,
    Reports => ANY,
    Settings => ANY,
    Locate => ANY,
    Rooms => ANY,
    Sources => ANY,
    Denylist => ANY,
    Records => MEDIA,
    // An edge opens a room that is pulled on demand.
    Claim => MEDIA,
    Confirm => ORIGIN,
    Release => ORIGIN,
    Transcoders => ORIGIN,
    CheckKey => ORIGIN,
    UseKey => ORIGIN,
    FindKey => ORIGIN,
    KeyDetails => ORIGIN,
    SetRecord "chat" { kind } if [RecordKind::CHAT, RecordKind::LIKES].contains(kind) => ORIGIN,
    SetRecord "backup encoder" { kind } if *kind == RecordKind::BACKUP => ORIGIN,
    SetRecord "stream end" { kind } if *kind == RecordKind::STREAM_END => ORIGIN,
    SetRecord => CONTROL,
    Swap "recording store" { name } if name == RECORDING_STORE_SETTING => RECORDING,
    Swap => CONTROL,
    Set => CONTROL,
    CreateKey => CONTROL,
    StoreKey => CONTROL,
    ListKeys => CONTROL,
    RevokeKey => CONTROL,
    SetDenial => CONTROL,
    ChangeDenial => CONTROL,
    Place => CONTROL,
    Move => CONTROL,
    Remove => CONTROL,
    RecordUsage => CONTROL,
    AddMember => CONTROL,
    Recall => CONTROL,
    Adopt => CONTROL,
    TransferLeader => CONTROL,
    CreateJoinToken => CONTROL,
    RedeemJoinToken => CONTROL,
});

rules!(WatchRequest, |_sender| {
    Subscribe => MEDIA,
    SubscribeWithRecords => MEDIA,
    Unsubscribe => MEDIA,
});

rules!(NodeRequest, |_sender| {
    Rooms => ANY,
    Links => ANY,
    LinkReports => ANY,
    Checkup => ANY,
    DialBack => ANY,
    SourceAddress => ANY,
    // The rule for its content applies too.
    Relayed => ANY,
    Streams => MEDIA,
    Reports => MEDIA,
    TitledRooms => MEDIA,
    UplinkReports => MEDIA,
    RoomReports => MEDIA,
    Thumbnail => EDGE,
    Pull => EDGE,
    Sessions => EDGE,
    ReportRecording => RECORDING,
    Viewers => CONTROL,
    ViewerList => CONTROL,
    Tasks => CONTROL,
    ChatStats => CONTROL,
    Kick => CONTROL,
    Stop => CONTROL,
    PostMessage => CONTROL,
    Moderate => CONTROL,
    EraseUser => CONTROL,
    BeginCall => CONTROL,
    EndCall => CONTROL,
    Backup => CONTROL,
    Metrics => CONTROL,
});

rules!(events::Request, |_sender| {
    // Exports delete a user when they read such an event.
    StoreEvents "an erasure" { 0: all } if all.iter().any(is_erasure) => CONTROL,
    StoreEvents => ANY,
    Commit => ORIGIN,
    Find => ORIGIN,
    SetPositions => ORIGIN,
    TakeOver => ORIGIN,
    Counters => ORIGIN,
    History => ORIGIN,
    // The chat of a replay.
    Export "one room" { filter } if filter.room.is_some() => RECORDING,
    Export => CONTROL,
    ReadCatalog => RECORDING,
    ChangeCatalog => RECORDING,
    Log "state of the catalog" { 0: request } if is_of_catalog(request) => RECORDING,
    Log => CONTROL,
    Totals => CONTROL,
    Broadcasts => CONTROL,
    CounterEntries => CONTROL,
    Order => CONTROL,
    Stats => CONTROL,
    StatsByProtocol => CONTROL,
    Reports => CONTROL,
    Attendance => CONTROL,
    Erase => CONTROL,
});

rules!(credentials::Request, |_sender| {
    Renew => ANY,
    PublicCertificate => MEDIA,
    Challenge => MEDIA,
    Settings => ANY,
    StoreSettings => CONTROL,
});

fn is_erasure(event: &events::Event) -> bool {
    event.kind == EventKind::ERASURE
}

fn is_of_catalog(request: &LogRequest) -> bool {
    matches!(request, LogRequest::Load(name) | LogRequest::Save { name, .. } if name.as_str() == CATALOG_STATE)
}

/// The rules for each kind of stream, and for the requests on those that carry several kinds.
pub const ALL: [(&str, &[Rule]); 6] = [
    ("streams", StreamKind::RULES),
    ("Control", control::Request::RULES),
    ("Watch", WatchRequest::RULES),
    ("NodeRequest", NodeRequest::RULES),
    ("Events", events::Request::RULES),
    ("Credentials", credentials::Request::RULES),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{Capacity, NodeSpec, Versions};
    use crate::events::{EventFilter, Name};
    use crate::{Region, RoomId};

    fn id(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    fn permits(request: &impl Guarded, roles: Roles) -> bool {
        request.rule(Requester { node: &id("n1"), roles }).permits(roles)
    }

    #[test]
    fn node_cannot_register_with_a_further_role() {
        let register = |roles| control::Request::Register {
            spec: NodeSpec {
                id: id("n1"),
                incarnation: 1,
                roles,
                region: Region::default(),
                capacity: Capacity::default(),
                addr: ([192, 0, 2, 1], 7400).into(),
                viewer_urls: Vec::new(),
                versions: Versions::default(),
            },
        };
        assert!(permits(&register(EDGE.with(RECORDING)), EDGE));
        assert!(permits(&register(EDGE), MEDIA));
        assert!(!permits(&register(MEDIA), EDGE));
        assert!(!permits(&register(CONTROL), MEDIA));
    }

    #[test]
    fn node_drains_and_removes_only_itself() {
        for (node, is_permitted) in [("n1", true), ("n2", false)] {
            let drain = control::Request::Drain { node: id(node), draining: true };
            assert_eq!(permits(&drain, ANY), is_permitted);
            assert_eq!(
                permits(&control::Request::RemoveNode { node: id(node) }, ANY),
                is_permitted
            );
        }
    }

    #[test]
    fn recording_opens_only_its_own_data() {
        let swap = |name: &str| control::Request::Swap {
            name: name.to_owned(),
            seen: None,
            value: String::new(),
        };
        let export = |room: Option<&str>| events::Request::Export {
            filter: EventFilter {
                room: room.map(|room| RoomId::parse(room).unwrap()),
                ..EventFilter::default()
            },
            after: None,
            limit: 1,
        };
        let load = |name| events::Request::Log(LogRequest::Load(Name::clip(name)));
        for (roles, records) in [(EDGE.with(RECORDING), true), (EDGE, false)] {
            assert_eq!(permits(&swap(RECORDING_STORE_SETTING), roles), records);
            assert_eq!(permits(&export(Some("live/a")), roles), records);
            assert_eq!(permits(&load(CATALOG_STATE), roles), records);
            assert!(!permits(&swap("fact.config.auth.publish"), roles));
            assert!(!permits(&export(None), roles) && !permits(&load("parquet"), roles));
        }
    }
}
