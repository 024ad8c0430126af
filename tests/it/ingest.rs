//! Publishing, pulling and restreaming.

mod admissions;
mod forwarding;
mod hostile;
mod lifecycle;
mod pulling;
mod rtmp;
mod slate;
mod takeover;
