//! Vocabulary and small tools that all crates share. Opens no socket and spawns no task.
//!
//! | Modules | Subject |
//! | --- | --- |
//! | [`id`], [`FeedId`], [`Protocol`], [`Network`], [`authority`] | values that are valid by construction |
//! | [`ClientRequest`], [`stream_name`], [`Scope`] | how a client names its stream, and the rules that apply to it |
//! | [`Refusal`] | why a publisher is refused, in any protocol |
//! | [`Release`], [`Compat`] | the release whose behaviour a node keeps |
//! | [`text`], [`text_file`], [`file_version`], [`system_certificates`] | text, and files that operators edit |
//! | [`clock`], [`Backoff`], [`trace`] | Unix time; pauses between attempts; spans, and the trace ids that nodes agree on |

pub mod authority;
mod backoff;
mod client_request;
pub mod clock;
mod feed_id;
pub mod file_version;
pub mod id;
mod network;
pub mod private_file;
mod protocol;
pub mod range;
mod refusal;
mod release;
mod scope;
pub mod stream_name;
pub mod system_certificates;
pub mod text;
pub mod text_file;
pub mod trace;

pub use backoff::Backoff;
pub use client_request::ClientRequest;
pub use feed_id::{FeedId, MAX_RENDITION_BYTES, Rendition};
pub use id::{ClusterId, Epoch, Generation, IdError, NodeId, Region, RoomId};
pub use network::Network;
pub use protocol::Protocol;
pub use refusal::{Reason, Refusal};
pub use release::{Compat, Release};
pub use scope::Scope;
