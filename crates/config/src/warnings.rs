//! Valid configurations that probably do not do what the operator wants. Pure.

use std::net::SocketAddr;

use super::{Config, Role};

impl Config {
    /// The warnings, each with its remedy.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.admits_no_viewer().into_iter().chain(self.unreachable_family()).collect()
    }

    fn admits_no_viewer(&self) -> Option<String> {
        let auth = &self.auth;
        let admits = auth.allow_guests
            || auth.token_secret.is_some()
            || auth.jwks.is_some()
            || auth.jwks_url.is_some()
            || auth.tx_play_key.is_some();
        (self.has(Role::Edge) && !admits).then(|| {
            "viewers receive 401, except in rooms that a visibility rule makes public; set \
             auth.allow_guests, auth.token_secret, auth.jwks or auth.jwks_url"
                .to_owned()
        })
    }

    fn unreachable_family(&self) -> Option<String> {
        let listen = *self.cluster.listen;
        let is_ipv6 = |address: &str| address.parse().is_ok_and(|it: SocketAddr| it.is_ipv6());
        let node = self.cluster.control.iter().find(|node| is_ipv6(&node.address))?;
        listen.is_ipv4().then(|| {
            format!(
                "cluster.listen is {listen}, which cannot reach {} at {}; set it to [::]:{}",
                node.id,
                node.address,
                listen.port()
            )
        })
    }
}
