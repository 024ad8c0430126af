//! The JSON of reusable join tokens, and of targets for Prometheus.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The reusable join tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokens {
    /// The tokens, by ID.
    pub tokens: Vec<JoinTokenInfo>,
}

/// A reusable join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenInfo {
    /// Token ID.
    pub id: String,
    /// Roles that it permits.
    pub roles: Vec<String>,
    /// Expiry, in Unix seconds.
    pub expires_unix_s: u64,
    /// Number of nodes that it admits.
    pub uses: u32,
    /// Number of nodes that it has admitted.
    pub used: u32,
}

/// A node, in the format of Prometheus' HTTP service discovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScrapeTarget {
    /// The address to scrape: the one that this request was sent to.
    pub targets: Vec<String>,
    /// `instance`, `roles`, `__meta_tidewater_region` and `__metrics_path__`.
    pub labels: BTreeMap<String, String>,
}
