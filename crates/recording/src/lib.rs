//! Recording of broadcasts, and all that is made of it: DVR, replays, clips. Also thumbnails of live streams.
//!
//! Writing: [`recorder`] receives rooms as an edge does → each segment goes to the [`spool`] on the local disk →
//! [`upload`] joins them into [`pack`]s in the [`store`]. Reading: a listing and the packs' headers make an [`index`]
//! → [`library`] caches it and answers with [`playlist`]s, segments, [`mp4`] files and [`chat`]. [`deletion`] removes.
//!
//! Objects are immutable or can be rebuilt, so there are no locks and no conditional writes. Nothing live waits for
//! this crate.

pub mod cache;
pub mod chat;
pub mod deletion;
pub mod identity;
pub mod index;
pub mod library;
mod metrics;
pub mod mp4;
pub mod names;
pub mod pack;
pub mod playlist;
pub mod recorder;
pub mod settings;
pub mod spool;
pub mod thumbnail;
pub mod upload;

pub use metrics::Metrics;
pub use store::{self, Error, Result};
