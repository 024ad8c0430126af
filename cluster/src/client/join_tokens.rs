//! Join tokens: their creation, use and revocation. A secret exists only in the result of its creation.

use std::time::Duration;

use wire::NodeId;
use wire::control::{KeyId, Refusal, Request, Roles};
use wire::identity::enrol::key_of;

use super::{Client, NewKey, keys};
use crate::{Error, ReusableToken};

/// Most reusable tokens; a further one is refused. With the API's tokens and the facts, they fit into the settings.
const MAX_REUSABLE: usize = 16;

impl Client {
    /// Creates a token with which one node gets its certificate within `ttl`: `node` alone, or without it any that the
    /// cluster does not know.
    ///
    /// # Errors
    /// [`Error::Refused`] if `ttl` is out of range or there are too many; [`Error::TimedOut`].
    pub async fn create_join_token(
        &self,
        node: Option<&NodeId>,
        roles: Option<Roles>,
        ttl: Duration,
    ) -> Result<NewKey, Error> {
        let token = NewKey::random()?;
        let (id, hash) = (token.id, keys::hash(key_of(&token.key, roles)));
        let ttl_s = u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX);
        let request = Request::CreateJoinToken { id, hash, node: node.cloned(), ttl_s };
        self.request_done(request, "create join token").await?;
        Ok(token)
    }

    /// Creates a token for `uses` new nodes, and removes those that are spent.
    ///
    /// # Errors
    /// [`Error::Refused`] if there are too many; [`Error::TimedOut`].
    pub async fn create_reusable_token(
        &self,
        roles: Roles,
        uses: u32,
        ttl: Duration,
    ) -> Result<NewKey, Error> {
        let (now_s, mut valid) = (base::clock::unix_s(), 0);
        for (id, known) in self.reusable_tokens().await? {
            match known.expires_unix_s <= now_s || known.used >= known.uses {
                true => self.set(&ReusableToken::name(id), None).await?,
                false => valid += 1,
            }
        }
        if valid >= MAX_REUSABLE {
            let why = format!("the limit is {MAX_REUSABLE} reusable join tokens; revoke one");
            return Err(Refusal::Conflict(why).into());
        }
        let token = NewKey::random()?;
        let (hash, expires_unix_s) =
            (keys::hash(key_of(&token.key, Some(roles))), now_s + ttl.as_secs());
        let stored = ReusableToken { hash, roles, expires_unix_s, uses, used: 0 };
        self.set(&ReusableToken::name(token.id), Some(&stored.value())).await?;
        Ok(token)
    }

    /// The reusable tokens, by ID.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn reusable_tokens(&self) -> Result<Vec<(KeyId, ReusableToken)>, Error> {
        let settings = self.settings().await?;
        Ok(settings.iter().filter_map(|(name, value)| ReusableToken::read(name, value)).collect())
    }

    /// Revokes a reusable token. Returns whether there was one.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub async fn revoke_reusable_token(&self, id: KeyId) -> Result<bool, Error> {
        if self.reusable_tokens().await?.iter().all(|(known, _)| *known != id) {
            return Ok(false);
        }
        self.set(&ReusableToken::name(id), None).await.map(|()| true)
    }

    /// Uses a join token of either kind for `node` and its public key (DER).
    ///
    /// # Errors
    /// [`Error::Refused`] if it does not admit the node; [`Error::TimedOut`].
    pub async fn redeem_join_token(
        &self,
        token: &NewKey,
        node: &NodeId,
        public_key: &[u8],
    ) -> Result<(), Error> {
        let (id, hash, key) = (token.id, keys::hash(&token.key), keys::hash(public_key));
        let request = Request::RedeemJoinToken { id, hash, node: node.clone(), key };
        self.request_done(request, "redeem join token").await
    }
}
