//! Credentials that a node obtains over the network: its certificate ([`enrol`]) and the keys of a token issuer
//! ([`issuer`]). The crate `auth` verifies tokens with those keys.

pub mod enrol;
pub mod issuer;
