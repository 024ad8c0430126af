//! The keys that let publishers and viewers in, out of the configuration, and the denylist that keeps them out,
//! from the control plane.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use auth::{Access, Denylist, Keyring, Requirements};
use prometheus::Registry;
use tokio_util::task::AbortOnDropHandle;

use crate::config::Config;
use credentials::issuer::{self, Source};

/// Reads the keys, and follows those of an issuer for as long as the handle lives. `data` is the node's
/// folder.
///
/// # Errors
/// When one cannot be used, naming its configuration key.
pub(super) fn access(
    config: &Config,
    denylist: Arc<Denylist>,
    data: &Path,
    registry: &Registry,
) -> anyhow::Result<(Arc<Access>, Option<AbortOnDropHandle<()>>)> {
    let auth = &config.auth;
    let requirements =
        Requirements { issuer: auth.issuer.clone(), audience: auth.audience.clone() };
    let keyring = Keyring::new(requirements);
    keyring.set_secrets(auth.token_secrets()).context("auth.token_secret")?;
    let (push, play) = (auth.tx_push().keys(*auth.tx_grace), auth.tx_play().keys(*auth.tx_grace));
    let access = Arc::new(Access { keyring, push, play, signs_app: auth.tx_signs_app, denylist });
    let source = match (&auth.jwks, &auth.jwks_url) {
        (Some(file), _) => Source::File(file.clone()),
        (None, Some(url)) => Source::Url {
            url: url.to_string(),
            documents: auth.jwks_documents(),
            refresh: *auth.jwks_refresh,
            kept: data.join(issuer::KEPT),
        },
        (None, None) => return Ok((access, None)),
    };
    let follower = issuer::follow(source, Arc::clone(&access), registry)?;
    Ok((access, Some(follower)))
}
