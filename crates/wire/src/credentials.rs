//! Requests of a node for certificates and settings, sent to a control node.
//!
//! A stream of `StreamKind::Credentials` carries one [`Request`] and its [`Response`]. The requester is the node that
//! TLS has authenticated.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Longest message.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// Longest message with settings, which contain files.
pub const MAX_SETTINGS_BYTES: usize = 16 << 20;

/// A request to a control node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// A new node certificate for the requester. The response is [`Response::Pem`].
    Renew(Renewal),
    /// The certificate and key for public names, as [`Response::Pem`].
    PublicCertificate {
        /// Its names and CA.
        subject: Subject,
        /// Whether to order one if the control node has none, or one that is due for renewal.
        order: bool,
    },
    /// The key authorization of an HTTP challenge of an order under way (RFC 8555 section 8.3).
    Challenge {
        /// The token in the URL.
        token: String,
    },
    /// The distributed settings for the requester's roles, as [`Response::Settings`]. Since 0.3.0.
    Settings {
        /// Their version.
        version: u64,
    },
    /// Stores settings that are about to be announced. The response is [`Response::Stored`]. Since 0.3.0.
    StoreSettings {
        /// Their version.
        version: u64,
        /// The values, by key.
        values: BTreeMap<String, SettingValue>,
    },
}

/// The content of a renewed node certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// PKCS #10 in DER; only its key is used.
    pub csr: Vec<u8>,
    /// Names and addresses besides the node id.
    pub hosts: Vec<String>,
    /// Requested lifetime, in seconds.
    pub lifetime_s: u64,
}

/// What identifies a certificate of an ACME CA. Nodes with equal subjects share one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subject {
    /// URL of the CA's directory.
    pub directory: String,
    /// The DNS names, sorted.
    pub domains: Vec<String>,
}

/// The response to a [`Request`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// A certificate chain, and for a public certificate its key.
    Pem(String),
    /// To [`Request::Challenge`].
    KeyAuthorization(String),
    /// An order is under way.
    Ordering,
    /// The node has nothing for this request.
    Absent,
    /// The reason for a failure, for the operator.
    Failed(String),
    /// Values by key.
    Settings(BTreeMap<String, SettingValue>),
    /// The settings are on the node's disk.
    Stored,
}

impl std::fmt::Debug for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Response").field(&std::mem::discriminant(self)).finish()
    }
}

/// The value of a configuration key, apart from the machine that it was written on.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingValue {
    /// A TOML value.
    Toml(String),
    /// A secret, which is kept in a file of its own.
    Secret(String),
    /// The content of the file that the key names.
    File(Vec<u8>),
}

impl std::fmt::Debug for SettingValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Toml(text) => f.write_str(text),
            Self::Secret(_) | Self::File(_) => f.write_str("(hidden)"),
        }
    }
}
