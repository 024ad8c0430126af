//! The test stream of `tidewater doctor`. Its other checks are those of [`api::doctor`].

mod media_ports;
pub(crate) mod stream;
