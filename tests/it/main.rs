//! Black-box tests: one promise a test, real processes, real sockets.

mod access;
mod analytics;
mod api;
mod chaos;
mod chat;
mod cluster;
mod compatibility;
mod fixtures;
mod ingest;
mod migration;
mod playback;
mod realtime;
mod recordings;
mod repo;
mod setup;
mod state;
