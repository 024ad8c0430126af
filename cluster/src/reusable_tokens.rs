//! Join tokens for many nodes, as the launch template of an autoscaling group needs. Pure.
//!
//! Each is a setting of the replicated state, so that log and state keep their formats. The leader checks a use and
//! writes the new count.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wire::NodeId;
use wire::control::{JoinTokenError, KeyId, Refusal, Roles, SecretHash};

use crate::command::Command;
use crate::state::State;

const PREFIX: &str = "join-token.";

/// A reusable join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReusableToken {
    pub(crate) hash: SecretHash,
    /// The roles that it permits.
    pub roles: Roles,
    /// Its end, in seconds since 1970.
    pub expires_unix_s: u64,
    /// The number of nodes that it admits.
    pub uses: u32,
    /// The number that it has admitted.
    pub used: u32,
}

impl ReusableToken {
    /// The name of the setting for a token.
    pub(crate) fn name(id: KeyId) -> String {
        format!("{PREFIX}{id}")
    }

    /// The token in a setting, if it is one.
    pub(crate) fn read(name: &str, value: &str) -> Option<(KeyId, Self)> {
        Some((name.strip_prefix(PREFIX)?.parse().ok()?, serde_json::from_str(value).ok()?))
    }

    pub(crate) fn value(&self) -> String {
        serde_json::to_string(self).expect("plain data")
    }
}

/// What this leader has proposed for each token, which the state may lack yet: its count, or none if it is revoked.
#[derive(Debug, Default)]
pub(crate) struct Redemptions(BTreeMap<String, Option<u32>>);

impl Redemptions {
    /// Notes the removal of a setting, so that a concurrent use does not write a revoked token again.
    pub(crate) fn note_removal(&mut self, state: &State, name: &str) {
        // A token that has left the state never returns.
        self.0.retain(|known, _| state.settings().contains_key(known));
        if name.starts_with(PREFIX) {
            self.0.insert(name.to_owned(), None);
        }
    }

    /// The entry that counts a use by `node`; none if no reusable token has this ID.
    pub(crate) fn redeem(
        &mut self,
        state: &State,
        (id, hash): (KeyId, &SecretHash),
        node: &NodeId,
        now_s: u64,
    ) -> Result<Option<Command>, Refusal> {
        let name = ReusableToken::name(id);
        let found = state.settings().get(&name).and_then(|value| ReusableToken::read(&name, value));
        let Some((_, token)) = found else { return Ok(None) };
        let proposed = self.0.entry(name.clone()).or_insert(Some(0));
        let used = proposed.filter(|_| token.hash == *hash).ok_or(JoinTokenError::Unknown)?;
        let used = used.max(token.used);
        if state.is_removed(node) {
            return Err(Refusal::Removed(node.clone()));
        }
        if state.node(node).is_some() || state.members().values().any(|it| it.node == *node) {
            return Err(JoinTokenError::NodeExists { node: node.clone() }.into());
        }
        if token.expires_unix_s <= now_s {
            return Err(JoinTokenError::Expired.into());
        }
        if used >= token.uses {
            return Err(Refusal::Conflict(format!(
                "the join token has admitted all of its {used} nodes; create another with: \
                 tidewater cluster token --uses N"
            )));
        }
        *proposed = Some(used + 1);
        let value = Some(ReusableToken { used: used + 1, ..token }.value());
        Ok(Some(Command::Set { name, value }))
    }
}
