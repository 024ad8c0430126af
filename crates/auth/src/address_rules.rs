//! Rules that allow or deny publishers and viewers by their address, beside any credentials. Pure.

use std::net::IpAddr;
use std::str::FromStr;

use base::{Network, RoomId, Scope};

/// The room of `tidewater doctor`. The rules do not apply to its viewers, or to a publisher with a key.
pub const TEST_ROOM: &str = "doctor/test";

/// What a client wants to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Send a stream.
    Publish,
    /// Watch, or join the chat.
    Play,
}

/// `SCOPE allow|deny publish|play NETWORK|all`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressRule {
    scope: Scope,
    allows: bool,
    action: Action,
    /// None for all addresses.
    network: Option<Network>,
}

/// Whether the first rule that matches allows the client. Without one, it is allowed.
#[must_use]
pub fn allow(
    rules: &[AddressRule],
    action: Action,
    room: &RoomId,
    protocol: &str,
    address: IpAddr,
) -> bool {
    let matches = |rule: &&AddressRule| rule.network.is_none_or(|it| it.contains(address));
    applying(rules, action, room, protocol).find(matches).is_none_or(|rule| rule.allows)
}

/// Whether the rules allow viewers of this protocol from every address.
#[must_use]
pub fn allow_all_viewers(rules: &[AddressRule], room: &RoomId, protocol: &str) -> bool {
    let decides = |rule: &&AddressRule| !rule.allows || rule.network.is_none();
    applying(rules, Action::Play, room, protocol).find(decides).is_none_or(|rule| rule.allows)
}

fn applying<'a>(
    rules: &'a [AddressRule],
    action: Action,
    room: &'a RoomId,
    protocol: &'a str,
) -> impl Iterator<Item = &'a AddressRule> {
    let rules = if action == Action::Play && room.as_str() == TEST_ROOM { &[] } else { rules };
    rules.iter().filter(move |it| it.action == action && it.scope.covers(room.app(), protocol))
}

impl AddressRule {
    /// The app that it names.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        self.scope.app()
    }
}

impl FromStr for AddressRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words = Vec::from_iter(text.split_whitespace());
        let [scope, verdict @ ("allow" | "deny"), action @ ("publish" | "play"), from] = words[..]
        else {
            return Err(format!(
                "{text:?}; expected APP allow|deny publish|play NETWORK|all, such as \"live deny publish all\""
            ));
        };
        let network = (from != "all").then(|| from.parse()).transpose();
        Ok(Self {
            scope: scope.parse()?,
            allows: verdict == "allow",
            action: if action == "play" { Action::Play } else { Action::Publish },
            network: network.map_err(|error| format!("{text:?}: {error}"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_rule_decides() {
        let rules = [
            "live allow publish 10.0.0.0/8",
            "live:rtmp deny play all",
            "live allow play all",
            "staff:other allow play ::1",
            "* deny publish all",
            "* deny play all",
        ];
        let rules = rules.map(|rule| rule.parse().unwrap());
        for (action, room, protocol, address, is_allowed) in [
            (Action::Publish, "live/a", "srt", "::ffff:10.1.2.3", true),
            (Action::Publish, "live/a", "rtmp", "192.0.2.1", false),
            (Action::Publish, TEST_ROOM, "rtmp", "10.1.2.3", false),
            (Action::Play, TEST_ROOM, "hls", "192.0.2.1", true),
            (Action::Play, "live/a", "rtmp", "10.1.2.3", false),
            (Action::Play, "live/a", "hls", "192.0.2.1", true),
            (Action::Play, "staff/a", "chat", "::1", true),
            (Action::Play, "staff/a", "rtmp", "::1", false),
        ] {
            let (room, from) = (RoomId::parse(room).unwrap(), address.parse().unwrap());
            assert_eq!(
                allow(&rules, action, &room, protocol, from),
                is_allowed,
                "{room} {protocol}"
            );
        }
        let is_open = |room| allow_all_viewers(&rules, &RoomId::parse(room).unwrap(), "hls");
        assert_eq!(["live/a", "staff/a", "other/a"].map(is_open), [true, false, false]);
        for wrong in
            ["allow publish all", "a/b deny play all", "a:hls deny play all", "a deny play x"]
        {
            assert!(wrong.parse::<AddressRule>().is_err(), "{wrong}");
        }
    }
}
