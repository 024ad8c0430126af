//! Recording of broadcasts, and all that is made of it: DVR, replays, clips, files. Also thumbnails of live streams.
//!
//! Writing: [`recorder`] receives rooms as an edge does → each segment goes to the [`spool`] on the local disk →
//! [`upload`] joins them into [`pack`]s in the [`store`], and adds those to the recording's [`outline`].
//! Reading: [`library`] turns the outline and the [`index`] of the requested time into [`playlist`]s, segments,
//! [`download`]s and [`chat`]. Lists and due work come from the [`catalog`]; [`maintenance`] does that work.
//!
//! Packs and the objects that operators set are the truth. Outlines, indexes and the catalog are derived from them and
//! repaired by way of the [`journal`], so there are no locks and no conditional writes. Nothing live waits for this
//! crate.

pub mod audit;
pub mod cache;
pub mod catalog;
pub mod changes;
pub mod chat;
pub mod coverage;
pub mod deletion;
pub mod identity;
pub mod index;
pub mod indexing;
pub mod journal;
pub mod labels;
pub mod library;
mod listing;
pub mod maintenance;
mod messages;
mod metrics;
pub mod names;
pub mod outline;
pub mod pack;
pub mod pauses;
pub mod playlist;
pub mod reader;
pub mod recorder;
pub mod settings;
pub mod spool;
pub mod summary;
pub mod thumbnail;
pub mod upload;
pub mod visibility;

pub use library::download;
pub use metrics::Metrics;
pub use store::{self, Error, Result};
