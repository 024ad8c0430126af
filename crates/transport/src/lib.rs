//! Sockets of viewers and members, and what is written to many of them.
//!
//! In: connections that an HTTP server has admitted. Out: [`socket`] reads and writes them whether or not they use
//! TLS, whose [`certificate`] is renewed while it is in use; [`websocket`] is the server side of RFC 6455, [`workers`]
//! spreads the clients of a room over a few tasks, and a [`signal`] tells a busy connection of rare events.
//! Knows neither media nor chat.

pub mod certificate;
pub mod proxy_header;
pub mod signal;
pub mod socket;
pub mod websocket;
pub mod workers;
