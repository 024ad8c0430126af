//! First messages between two nodes, and their common version.
//!
//! In: the peer's hello frame and its certificate's node id. Out: the wire version both know, or a refusal with a
//! close code and a sentence. Pure; [`crate::endpoint`] carries it.
//!
//! The hello is the one message every version must be able to read: its first field never changes, fields are only
//! appended, and bytes after the known fields are ignored.

use serde::{Deserialize, Serialize};

use crate::{ClusterId, Error, NodeId, Region, control::Roles, error::CloseCode, version};

/// The application protocol of the TLS handshake (RFC 7301). Its number changes only if the hello
/// itself has to; everything else is negotiated by [`WIRE_VERSIONS`].
pub const ALPN: &[u8] = b"tidewater/1";

/// The wire versions this build speaks. They include those of all releases, so that a
/// cluster can be upgraded node by node.
pub const WIRE_VERSIONS: VersionRange =
    VersionRange { oldest: version::FIRST, newest: version::CURRENT };

/// Longest hello frame, in bytes. Several times what this build sends, for later fields.
pub const MAX_HELLO_BYTES: usize = 2048;
/// Longest software version, in bytes.
pub const MAX_SOFTWARE_BYTES: usize = 64;

/// A node's description of itself at the start of every connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The wire versions it speaks. Always the first field, in every version.
    pub wire: VersionRange,
    /// Its node id; must be that of its certificate.
    pub node: NodeId,
    /// Its roles.
    pub roles: Roles,
    /// Its region.
    pub region: Region,
    /// Its build, for people: at most [`MAX_SOFTWARE_BYTES`].
    pub software: String,
    /// Its cluster, once it knows it. Two nodes that both know one must know the same.
    pub cluster: Option<ClusterId>,
    /// The render versions its build can produce.
    pub render: VersionRange,
}

impl Hello {
    /// Reads a hello frame and finds the wire version both sides speak: the highest common one.
    ///
    /// `ours` is what this side says; `certified` is the node id of the peer's certificate.
    ///
    /// # Errors
    /// [`Error::Refused`] with the code and sentence to close the connection with.
    pub fn negotiate(&self, frame: &[u8], certified: &NodeId) -> Result<(Self, u16), Error> {
        // The versions alone first: what follows them may be of a version not known here.
        let (wire, _) = postcard::take_from_bytes::<VersionRange>(frame)
            .map_err(|error| refused(CloseCode::BadHello, format!("no versions: {error:?}")))?;
        let common = self.wire.highest_common(wire);
        let Some(version) = common.filter(|common| !version::UNRELEASED.contains(common)) else {
            let why = format!("this node speaks wire versions {}, the peer {wire}", self.wire);
            return Err(refused(CloseCode::Incompatible, why));
        };
        let (theirs, _later_fields) = postcard::take_from_bytes::<Self>(frame)
            .map_err(|error| refused(CloseCode::BadHello, format!("{error:?}")))?;
        if theirs.software.len() > MAX_SOFTWARE_BYTES
            || theirs.software.chars().any(char::is_control)
        {
            let why = format!("software version is not {MAX_SOFTWARE_BYTES} plain bytes");
            return Err(refused(CloseCode::BadHello, why));
        }
        if theirs.node != *certified {
            let why =
                format!("the hello names node {}, the certificate is of {certified}", theirs.node);
            return Err(refused(CloseCode::WrongIdentity, why));
        }
        if let (Some(ours), Some(other)) = (self.cluster, theirs.cluster)
            && ours != other
        {
            let why = format!("this node is of cluster {ours}, {} of {other}", theirs.node);
            return Err(refused(CloseCode::WrongCluster, why));
        }
        Ok((theirs, version))
    }
}

/// An inclusive range of versions, `oldest ≤ newest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
pub struct VersionRange {
    /// The oldest version spoken.
    pub oldest: u16,
    /// The newest version spoken.
    pub newest: u16,
}

impl VersionRange {
    /// The newest version in both ranges.
    #[must_use]
    pub fn highest_common(self, other: Self) -> Option<u16> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

impl std::fmt::Display for VersionRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.oldest, self.newest)
    }
}

impl<'de> Deserialize<'de> for VersionRange {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (oldest, newest) = <(u16, u16)>::deserialize(deserializer)?;
        if oldest > newest {
            return Err(serde::de::Error::custom("version range is upside down"));
        }
        Ok(Self { oldest, newest })
    }
}

fn refused(code: CloseCode, reason: String) -> Error {
    Error::Refused { code, reason }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hello() -> Hello {
        Hello {
            wire: VersionRange { oldest: 1, newest: 2 },
            node: NodeId::new("e1").unwrap(),
            roles: Roles::EDGE,
            region: Region::new("eu").unwrap(),
            software: "0.1.0".to_owned(),
            cluster: Some(ClusterId::from_bits(0xff)),
            render: VersionRange { oldest: 1, newest: 1 },
        }
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn refusal(ours: &Hello, frame: &[u8], certified: &str) -> (CloseCode, String) {
        match ours.negotiate(frame, &NodeId::new(certified).unwrap()) {
            Err(Error::Refused { code, reason }) => (code, reason),
            other => panic!("should be refused: {other:?}"),
        }
    }

    #[test]
    fn hello_encoding_is_stable() {
        let expected = concat!(
            "0102",         // wire 1 to 2
            "026531",       // node "e1"
            "04",           // edge
            "026575",       // region "eu"
            "05302e312e30", // "0.1.0"
            "01",
            "20",                                                               // some cluster
            "3030303030303030303030303030303030303030303030303030303030306666", // its id
            "0101",                                                             // render 1 to 1
        );
        let bytes = postcard::to_vec(&hello()).unwrap();
        assert_eq!(hex(&bytes), expected);
        assert!(bytes.len() < MAX_HELLO_BYTES);
    }

    #[test]
    fn highest_common_version_is_chosen() {
        let range = |oldest, newest| VersionRange { oldest, newest };
        assert_eq!(range(1, 2).highest_common(range(2, 3)), Some(2));
        assert_eq!(range(1, 4).highest_common(range(2, 3)), Some(3));
        assert_eq!(range(1, 1).highest_common(range(2, 3)), None);
        assert_eq!(range(5, 6).highest_common(range(2, 3)), None);
    }

    #[test]
    fn only_versions_of_releases_are_spoken() {
        let ours = Hello { wire: WIRE_VERSIONS, ..hello() };
        let agrees = |&newest: &u16| {
            let theirs = Hello { wire: VersionRange { oldest: 1, newest }, ..hello() };
            ours.negotiate(&postcard::to_vec(&theirs).unwrap(), &ours.node).is_ok()
        };
        assert_eq!(Vec::from_iter((1..=version::CURRENT).filter(agrees)), [2, 3, 11, 12]);
    }

    #[test]
    fn fields_of_later_versions_are_ignored() {
        let mut bytes = postcard::to_vec(&hello()).unwrap();
        bytes.extend_from_slice(b"more to come");
        let (theirs, version) = hello().negotiate(&bytes, &NodeId::new("e1").unwrap()).unwrap();
        assert_eq!((theirs, version), (hello(), 2));
    }

    #[test]
    fn incompatible_hello_is_rejected_with_a_reason() {
        let ours = hello();
        let frame = |hello: &Hello| postcard::to_vec(hello).unwrap();

        // Only versions can be read of a hello from the far future.
        let (code, reason) = refusal(&ours, b"\x07\x09\xff\xff", "e1");
        assert_eq!(code, CloseCode::Incompatible);
        assert_eq!(reason, "this node speaks wire versions 1 to 2, the peer 7 to 9");

        let (code, reason) = refusal(&ours, &frame(&ours), "e2");
        assert_eq!(code, CloseCode::WrongIdentity);
        assert_eq!(reason, "the hello names node e1, the certificate is of e2");

        let other = Hello { cluster: Some(ClusterId::from_bits(1)), ..hello() };
        assert_eq!(refusal(&ours, &frame(&other), "e1").0, CloseCode::WrongCluster);
        let unborn = Hello { cluster: None, ..hello() };
        assert!(ours.negotiate(&frame(&unborn), &ours.node).is_ok(), "a node that knows none yet");
        assert!(unborn.negotiate(&frame(&other), &ours.node).is_ok());

        for bad in [&b""[..], b"\x01", b"\x02\x01\x02e1", b"\x01\x02\x02E1"] {
            assert_eq!(refusal(&ours, bad, "e1").0, CloseCode::BadHello, "{bad:?}");
        }
        for software in ["x".repeat(65), "0.1\n".to_owned()] {
            let chatty = Hello { software, ..hello() };
            assert_eq!(refusal(&ours, &frame(&chatty), "e1").0, CloseCode::BadHello);
        }
    }

    proptest! {
        #[test]
        fn hello_round_trips(
            oldest in 11u16..20, more in 0u16..9, bits in any::<u8>(), cluster in any::<Option<u128>>(),
            node in "[a-z][a-z0-9]{0,30}", region in "[A-Za-z0-9]{1,63}", software in "[ -~]{0,64}",
        ) {
            let wire = VersionRange { oldest, newest: oldest + more };
            let sent = Hello {
                wire,
                node: NodeId::new(&node).unwrap(),
                roles: Roles(bits),
                region: Region::new(&region).unwrap(),
                software,
                cluster: cluster.map(ClusterId::from_bits),
                render: wire,
            };
            let bytes = postcard::to_vec(&sent).unwrap();
            prop_assert!(bytes.len() <= MAX_HELLO_BYTES);
            let (read, version) = sent.negotiate(&bytes, &sent.node).unwrap();
            prop_assert_eq!(version, wire.newest);
            prop_assert_eq!(read, sent);
        }

        #[test]
        fn any_bytes_are_a_hello_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = hello().negotiate(&bytes, &hello().node);
        }
    }
}
