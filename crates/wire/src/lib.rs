//! Protocols between nodes: messages, framing, and the QUIC endpoint that carries them. Media is opaque
//! bytes here.
//!
//! ```text
//!  dialler                                                        acceptor
//!  Links ── Endpoint::connect ── QUIC, TLS 1.3, certificates both ways ── Endpoint::serve
//!                │                                                     │
//!                └── stream of kind Hello: versions, node, cluster ────┘
//!                          │ both are each other's Peer now │
//!   Peer::open_bi(kind) ───┴──── kind byte, frames … ───────┴──▶ Service of that kind
//!   Service of that kind ◀────── kind byte, frames … ─────────── Peer::open_uni(kind)
//! ```
//!
//! | Modules | Subject |
//! | --- | --- |
//! | [`identity`], [`hello`], [`version`] | certificates, agreement on a version |
//! | [`frame`], [`stream`], [`service`] | messages in streams, their transfer, kinds of streams |
//! | [`endpoint`], [`links`] | accepting, dialling and dispatching; one connection per node |
//! | [`envelope`] | datagrams on their way through a third node |
//! | [`egress`] | congestion control, and the order in which a connection sends |
//! | [`gauge`] | the spare capacity of the path from a peer |
//! | [`control`] | requests to the control plane |
//! | [`contribute`], [`replica`] | media from the ingest node to a room's home, and from there to its subscribers |
//! | [`room`], [`events`] | chat, likes and gifts; the ledger of gifts |
//! | [`node_api`], [`api_call`] | requests between nodes for the HTTP API; forwarded calls of it |
//! | [`permissions`] | the roles that may send each request |
//!
//! Only `stream`, `egress`, `endpoint` and `links` use sockets and tasks; only these read clocks.

pub mod api_call;
pub mod audience;
pub mod contribute;
pub mod control;
pub mod credentials;
mod crypto;
pub mod egress;
pub mod endpoint;
pub mod envelope;
pub mod error;
pub mod events;
mod extensible;
pub mod frame;
pub mod health;
pub mod hello;
pub mod identity;
mod link_stats;
pub mod links;
pub mod node_api;
pub mod permissions;
pub mod replica;
pub mod room;
pub mod sessions;
pub mod stream;
mod stream_kind;
pub mod transcode;
pub mod version;
pub mod webrtc;

pub use base::{
    ClusterId, Epoch, FeedId, Generation, IdError, MAX_RENDITION_BYTES, NodeId, Region, Rendition,
    RoomId, file_version, id, system_certificates, text_file, trace,
};
pub use crypto::crypto_provider;
pub use endpoint::{Endpoint, Limits, Peer, gauge, metrics, service};
pub use error::Error;
pub use extensible::Extensible;
pub use hello::Hello;
pub use identity::{Identity, IdentityFiles};
pub use link_stats::LinkStats;
pub use links::Links;
pub use metrics::Metrics;
pub use service::{Service, Stream};
pub use stream::{Receiver, Sender};
pub use stream_kind::StreamKind;
