//! Ingest protocols. Each one demultiplexes its input and delivers it through [`crate::ingest`].

pub(crate) mod entrance;
pub(crate) mod pull;
pub mod rtmp;
pub mod srt;
pub(crate) mod whip;
