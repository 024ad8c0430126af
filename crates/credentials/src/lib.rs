//! Credentials that a node obtains over the network: its first certificate ([`enrol`]) and later ones ([`renewal`]), the
//! certificate for viewers and publishers ([`acme`]), the cluster's secrets and other [`settings`], and the keys of a
//! token issuer ([`issuer`]). The crate `auth` verifies tokens with those keys.

pub mod acme;
pub mod control_nodes;
pub mod enrol;
pub mod issuer;
pub mod renewal;
pub mod service;
pub mod settings;

/// Runs work on files, which may hang, off the runtime's threads.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
