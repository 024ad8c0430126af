//! Backups of the replicated state, and the two ways back from disaster.
//!
//! In: the state of a running member, a backup file, the store of a lone survivor. Out: backups, and stores from
//! which a control node starts as the only member of a new cluster; the remaining nodes are then wiped and added to
//! it.
//!
//! Both ways may bring back an old state: whatever the former cluster granted after it is forgotten. So epochs
//! jump, past anything it can have granted, and the cluster gets a new id: a member of the former one that turns
//! out to be alive is refused instead of being believed.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use ring::digest::{SHA256, digest};
use wire::{ClusterId, NodeId};

use crate::command::{CLOCK_START_UNIX_S, Stamped};
use crate::driver::bootstrap_batch;
use crate::facts::{self, RESTORE, Restore};
use crate::raft::ready::Fault;
use crate::state::{Changes, State};
use crate::storage::STORE_FILE;
use crate::storage::redb::RedbDisk;
use crate::storage::{Disk as _, Image, StorageError};
use crate::{Error, Memory};

/// Least distance by which epochs jump when a cluster is founded anew from an old state: more entries than a cluster
/// writes between two backups, at a thousand a second for a month.
pub const EPOCH_JUMP: u64 = 1 << 32;

/// Begin of a backup: a name, and the version of what follows (1: SHA-256, then the state).
const HEADER: &[u8] = b"tidewater backup 1\n";
const HASH_BYTES: usize = 32;

/// A cluster founded anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoredCluster {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The log index of the state it was founded from.
    pub from_revision: u64,
    /// The log index it begins with; every epoch to come is higher.
    pub revision: u64,
    /// Rooms in the state.
    pub rooms: usize,
}

/// A backup of an encoded state.
pub(crate) fn encode(state: Vec<u8>) -> Vec<u8> {
    [HEADER, digest(&SHA256, &state).as_ref(), &state].concat()
}

fn decode(backup: &[u8]) -> Result<State, Error> {
    let damaged = |what: &str| Error::Backup(what.to_owned());
    let rest = backup.strip_prefix(HEADER).ok_or_else(|| damaged("not a Tidewater backup"))?;
    let (hash, state) = rest.split_at_checked(HASH_BYTES).ok_or_else(|| damaged("truncated"))?;
    if digest(&SHA256, state).as_ref() != hash {
        return Err(damaged("damaged: checksum mismatch"));
    }
    State::decode(state).map_err(|error| Error::Backup(error.to_string()))
}

/// Founds a cluster from a backup, in the data folder of a control node that is not running and has
/// no control store yet.
///
/// # Errors
/// [`Error::Backup`] if the backup cannot be read or there is a store already,
/// [`Error::Storage`] if the store cannot be written.
pub fn restore(
    backup: &[u8],
    data: &Path,
    node: &NodeId,
    addr: SocketAddr,
) -> Result<RestoredCluster, Error> {
    let mut state = decode(backup)?;
    let (revision, rooms) = (state.revision(), state.room_count());
    // They may have ended since, and a later push must not continue their recordings.
    state.end_broadcasts();
    Ok(RestoredCluster { rooms, ..create(state, revision, data, node, addr)? })
}

/// Founds an empty cluster in place of the one with this lineage, whose state is lost. Its nodes join the new one.
///
/// # Errors
/// As [`restore`].
pub fn replace(
    lineage: ClusterId,
    data: &Path,
    node: &NodeId,
    addr: SocketAddr,
) -> Result<RestoredCluster, Error> {
    create(after_unknown(lineage), 0, data, node, addr)
}

/// Founds a new cluster of this release, whose broadcasts are numbered after those of any earlier one.
///
/// # Errors
/// As [`restore`].
pub fn found_after_others(
    lineage: ClusterId,
    data: &Path,
    node: &NodeId,
    addr: SocketAddr,
) -> Result<RestoredCluster, Error> {
    let mut state = after_unknown(lineage);
    state.preset([facts::baseline(base::Release::CURRENT)]);
    create(state, 0, data, node, addr)
}

/// An empty state after a cluster whose epochs are unknown. That wrote fewer entries than there were milliseconds.
fn after_unknown(lineage: ClusterId) -> State {
    let mut state = State::blank(lineage);
    state.skip(base::clock::unix_ms());
    state.preset([facts::upgraded()]);
    state
}

fn create(
    mut state: State,
    revision: u64,
    data: &Path,
    node: &NodeId,
    addr: SocketAddr,
) -> Result<RestoredCluster, Error> {
    let store = data.join(STORE_FILE);
    if store.exists() {
        let why = format!("{} exists; move only this file to another location", store.display());
        return Err(Error::Backup(why));
    }
    keep_remembered(&mut state, revision, data)?;
    write(&store, state, 1, node, addr)
}

/// Replaces the facts of `state` by those that the node remembers from after `revision`: outdated ones would name a
/// former ledger, or delete by a former retention.
fn keep_remembered(state: &mut State, revision: u64, data: &Path) -> Result<(), Error> {
    let memory = Memory::of(data);
    match memory.load().ok().flatten().filter(|facts| facts.lineage == state.lineage()) {
        Some(remembered) if remembered.revision > revision => state.preset(remembered.values),
        Some(_) => {}
        None => {
            memory.forget().map_err(|error| Error::Backup(error.to_string()))?;
            if state.settings().keys().any(|name| name.starts_with(&facts::setting_name("config.")))
            {
                let unconfirmed = facts::encode(&Restore { is_confirmed: false });
                state.preset([(facts::setting_name(RESTORE), unconfirmed)]);
            }
        }
    }
    Ok(())
}

/// Founds a cluster from the store of the last control node, when a majority of the voters is lost
/// for good. The node must not be running. Takes over everything in its log, also what it does not
/// know to be committed: some of it may have been acknowledged. The former store stays beside the
/// new one, as `control.redb.before-recovery`.
///
/// # Errors
/// [`Error::Storage`] if the store cannot be read or written, or belongs to no cluster;
/// [`Error::Fault`] if it holds what this build cannot read.
pub fn recover(data: &Path, node: &NodeId, addr: SocketAddr) -> Result<RestoredCluster, Error> {
    let store = data.join(STORE_FILE);
    if !store.exists() {
        let why = format!("{} does not exist; there is nothing to recover", store.display());
        return Err(Error::Backup(why));
    }
    let image = disk(&store)?.load()?;
    let (mut state, term) = replay(image)?;
    let revision = state.revision();
    if Memory::of(data).load().is_ok_and(|facts| facts.is_some()) {
        keep_remembered(&mut state, revision, data)?;
    }
    let fresh = data.join(format!("{STORE_FILE}.recovered"));
    // Left behind by a recovery that did not end.
    let _ = fs::remove_file(&fresh);
    let restored = write(&fresh, state, term + 1, node, addr)?;
    let before = data.join(format!("{STORE_FILE}.before-recovery"));
    let moved = fs::rename(&store, before).and_then(|()| fs::rename(&fresh, &store));
    moved.map_err(|error| StorageError::Database(Box::new(::redb::Error::Io(error))))?;
    Ok(restored)
}

/// The state after all entries of a log, and the highest term in it.
fn replay(image: Image) -> Result<(State, u64), Error> {
    let identity = image.identity.ok_or(StorageError::Damaged { what: "identity" })?;
    let mut state = if image.snapshot.is_empty() {
        State::blank(identity.cluster)
    } else {
        State::decode(image.snapshot.get_data()).map_err(Fault::from)?
    };
    let mut term = image.hard_state.term;
    for entry in image.entries {
        term = term.max(entry.term);
        let index = entry.index;
        if index <= state.revision() {
            continue;
        }
        if crate::raft::is_command(&entry) {
            let (stamped, time) =
                Stamped::decode_at(&entry.data).map_err(|error| Fault::Entry { index, error })?;
            // The refusal was answered when the command was proposed.
            let _ = state.apply_at(index, stamped, time, &mut Changes::default());
        } else {
            state.skip(index);
        }
    }
    Ok((state, term))
}

fn write(
    store: &Path,
    mut state: State,
    term: u64,
    node: &NodeId,
    addr: SocketAddr,
) -> Result<RestoredCluster, Error> {
    let cluster = ClusterId::random().map_err(|_| Error::NoRandomness)?;
    let mut disk = disk(store)?;
    let name = disk.load()?.disk;
    let from_revision = state.revision();
    // The same backup may have been restored before.
    let remembered = store.parent().and_then(|data| Memory::of(data).load().ok()?);
    let jumps = remembered
        .map_or(0, |facts| facts.revision.saturating_sub(from_revision) / (EPOCH_JUMP / 2));
    // And by a node that remembers nothing. That cluster wrote fewer entries than there have been milliseconds since.
    let elapsed_ms = base::clock::unix_ms().saturating_sub(CLOCK_START_UNIX_S * 1000);
    let jump = EPOCH_JUMP * (1 + jumps) + elapsed_ms;
    let raft_id = state.start_new_cluster(cluster, (node.clone(), addr), name, jump);
    disk.write(&bootstrap_batch(&state, raft_id, term)?)?;
    let (revision, rooms) = (state.revision(), state.room_count());
    Ok(RestoredCluster { cluster, from_revision, revision, rooms })
}

fn disk(store: &Path) -> Result<RedbDisk, StorageError> {
    RedbDisk::open(store, rand::random(), crate::metrics::unregistered_histogram())
}

#[cfg(test)]
mod tests {
    use wire::RoomId;
    use wire::control::KeyId;

    use super::*;
    use crate::command::Command;

    fn state() -> State {
        let founder = (NodeId::new("o1").unwrap(), "127.0.0.1:1".parse().unwrap());
        let mut state = State::bootstrap(ClusterId::from_bits(1), &[founder], 7);
        let room = RoomId::new("live", "a").unwrap();
        let hash = wire::control::SecretHash([1; 32]);
        let command = Command::CreateKey { id: KeyId(1), room, hash };
        state.apply(5, Stamped { at_s: 1, command }, &mut Changes::default()).unwrap();
        state
    }

    #[test]
    fn restored_cluster_has_higher_epochs() {
        let folder = tempfile::tempdir().unwrap();
        let backup = encode(state().encode().unwrap());
        let node = NodeId::new("o9").unwrap();
        let addr = "127.0.0.1:9".parse().unwrap();
        let restored = restore(&backup, folder.path(), &node, addr).unwrap();
        assert!(restored.from_revision == 5 && restored.revision >= 5 + EPOCH_JUMP);
        let later_ms = base::clock::unix_ms() + 2;
        while base::clock::unix_ms() < later_ms {}
        let again = restore(&backup, tempfile::tempdir().unwrap().path(), &node, addr).unwrap();
        assert!(again.revision >= restored.revision + 2, "a later restore reuses no number");
        let image = disk(&folder.path().join(STORE_FILE)).unwrap().load().unwrap();
        let (restored, _) = replay(image.clone()).unwrap();
        assert_eq!(restored.keys(None, None, 9), state().keys(None, None, 9));
        assert_ne!(restored.cluster(), state().cluster());
        assert_eq!(restored.lineage(), state().lineage());
        let member = restored.members().iter().next().unwrap();
        assert_eq!((*member.0, &member.1.node), (2, &node), "raft ids go on");
        assert_eq!(member.1.disk, Some(image.disk));
        let again = restore(&backup, folder.path(), &node, addr).unwrap_err().to_string();
        assert!(again.contains("exists"), "{again}");
    }

    #[test]
    fn damaged_backups_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let node = NodeId::new("o9").unwrap();
        let says = |backup: &[u8]| {
            restore(backup, folder.path(), &node, ([127, 0, 0, 1], 1).into())
                .unwrap_err()
                .to_string()
        };
        let mut backup = encode(state().encode().unwrap());
        assert_eq!(says(b"x"), "backup: not a Tidewater backup");
        assert_eq!(says(&backup[..HEADER.len() + 3]), "backup: truncated");
        *backup.last_mut().unwrap() ^= 1;
        assert_eq!(says(&backup), "backup: damaged: checksum mismatch");
        assert!(recover(folder.path(), &node, ([127, 0, 0, 1], 1).into()).is_err());
    }
}
