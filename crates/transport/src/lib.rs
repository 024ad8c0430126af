//! Sockets of viewers and members, and outbound connections.
//!
//! In: connections that an HTTP server has admitted. Out: [`socket`] reads and writes them whether or not they use
//! TLS, whose [`certificate`] is renewed while it is in use; [`websocket`] is the server side of RFC 6455, [`workers`]
//! spreads the clients of a room over a few tasks, and a [`signal`] tells a busy connection of rare events.
//!
//! [`outbound`] connects to other servers after an address check; [`http_client`] and [`documents`] speak HTTP over it.
//! Knows neither media nor chat.

pub mod certificate;
pub mod congestion;
pub mod documents;
pub mod http_client;
pub mod http_url;
pub mod listen;
pub mod outbound;
pub mod proxy_header;
pub mod signal;
pub mod socket;
pub mod websocket;
pub mod workers;
