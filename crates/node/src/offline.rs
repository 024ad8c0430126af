//! Work on a control node's data while the node is stopped: restore, recover, reset, forget.
//!
//! In: the node's configuration, a backup. Out: a data folder from which the node starts as the only voter of a new
//! cluster. The lock of the folder is held meanwhile, so that a node that runs is refused and not damaged.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use cluster::{Memory, RestoredCluster};
use wire::{ClusterId, NodeId};

use crate::{
    assemble,
    config::{Config, Role},
};

/// Founds a cluster from a backup, on this node, which has no control store.
///
/// # Errors
/// What the configuration lacks, the process that uses the folder, or what is wrong with the backup.
pub(crate) fn restore(config: &Config, file: &Path) -> anyhow::Result<(NodeId, RestoredCluster)> {
    let backup = std::fs::read(file)
        .with_context(|| format!("cannot read the backup {}", file.display()))?;
    let (node, address) = member(config)?;
    let _lock = assemble::lock(&config.node.data)?;
    let restored = cluster::restore(&backup, &config.node.data, &node, address)?;
    Ok((node, restored))
}

/// Founds an empty cluster in place of the lost cluster `id`, or of the one that this node remembers.
///
/// # Errors
/// As [`restore`].
pub(crate) fn reset(
    config: &Config,
    id: Option<ClusterId>,
) -> anyhow::Result<(NodeId, RestoredCluster)> {
    let (node, address) = member(config)?;
    let (_lock, memory) = (assemble::lock(&config.node.data)?, Memory::of(&config.node.data));
    let id =
        match id {
            Some(id) => id,
            None => memory
                .load()?
                .context(
                    "this node has no record of a cluster; pass the --id that its /readyz reports",
                )?
                .lineage,
        };
    let founded = cluster::replace(id, &config.node.data, &node, address)?;
    Ok((node, founded))
}

/// Has this node forget its cluster. Returns whether it remembered one.
///
/// # Errors
/// The process that uses the folder, or why the file cannot be removed.
pub(crate) fn forget(config: &Config) -> anyhow::Result<bool> {
    let data = &config.node.data;
    ensure!(data.is_dir(), "node.data: {} is not a folder; nothing to forget", data.display());
    let _lock = assemble::lock(data)?;
    Ok(Memory::of(data).forget()?)
}

/// Founds a cluster from this node's own store, the other ones being lost for good.
///
/// # Errors
/// What the configuration lacks, the process that uses the folder, or what is wrong with the store.
pub(crate) fn recover(config: &Config) -> anyhow::Result<(NodeId, RestoredCluster)> {
    let (node, address) = member(config)?;
    let data = &config.node.data;
    ensure!(data.is_dir(), "node.data: {} is not a folder; nothing to recover", data.display());
    let _lock = assemble::lock(data)?;
    let restored = cluster::recover(data, &node, address)?;
    Ok((node, restored))
}

/// This node's id and address.
fn member(config: &Config) -> anyhow::Result<(NodeId, SocketAddr)> {
    let Some(id) = config.node.id.clone() else {
        bail!("node.id is not set; specify the node's configuration with --config FILE");
    };
    ensure!(config.has(Role::Control), "node.roles: {id} has no control role");
    let cluster = &config.cluster;
    let own = cluster.control.iter().find(|listed| listed.id == id).map(|own| &*own.address);
    let name = cluster.advertise.as_ref().map(|address| address.as_str()).or(own);
    // The name of a stopped pod does not resolve. The node registers its address when it starts.
    let address = match name.and_then(|name| name.to_socket_addrs().ok()?.next()) {
        Some(address) => address,
        None if !cluster.listen.ip().is_unspecified() => *cluster.listen,
        // Alone, as it would start: no other node needs to reach it.
        None => SocketAddr::from(([127, 0, 0, 1], cluster.listen.port())),
    };
    Ok((id, address))
}
