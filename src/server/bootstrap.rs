//! Cluster bootstrap: builds the identity (cluster id, node id and groups) that is written to a new
//! data directory.

use std::path::Path;

use chronon_core::engine::Identity;
use chronon_core::types::{Archiving, ClusterId, GroupId, GroupInit, NodeId, Protocol};

use super::disk::{self, DataDirectory, InspectError};
use crate::disk::sync_disk::{self, FormatError};

/// The default limit on client sessions per group.
pub const SESSIONS_MAX: u32 = 4096;
/// The default archive of an `events` group, which retains the last 1 GiB of published events.
const EVENTS_ARCHIVE: Archiving = Archiving { chunk_bytes: 4 << 20, chunks_max: 256 };

/// Returns the identity of a node that holds a replica of every group.
pub fn identity(
    cluster: ClusterId,
    node: NodeId,
    voters: &[NodeId],
    groups: &[(GroupId, String)],
    sessions_max: u32,
    archive: Option<Archiving>,
) -> Identity {
    let mut voters = voters.to_vec();
    voters.sort_unstable();
    let mut groups = groups.to_vec();
    groups.sort_unstable();
    let found = |(group, kind): (GroupId, String)| {
        let archive = archive.or_else(|| (kind == "events").then_some(EVENTS_ARCHIVE));
        GroupInit { cluster, group, kind, voters: voters.clone(), sessions_max, archive }
    };
    Identity { cluster, node, groups: groups.into_iter().map(found).collect() }
}

/// An error in opening or creating a single-node cluster.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The data directory cannot be read.
    #[error(transparent)]
    Inspect(#[from] InspectError),
    /// The data directory cannot be formatted.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The operating system provided no random bytes for the cluster id.
    #[error("cannot get random bytes from the operating system: {0}")]
    Entropy(getrandom::Error),
}

/// Returns the identity of the single-node cluster in `data_dir`. On first use, formats the
/// directory with `groups`, given as pairs of id and kind.
///
/// # Errors
///
/// [`FoundingError`].
pub fn lone_node(data_dir: &Path, groups: &[(u32, &str)]) -> Result<Identity, FoundingError> {
    lone_node_with(data_dir, groups, None)
}

/// Like [`lone_node`], with a consensus protocol for all groups. `None` formats for VSR, and opens
/// a directory with any protocols.
///
/// # Errors
///
/// [`FoundingError`], also if the directory was formatted for another protocol.
pub fn lone_node_with(
    data_dir: &Path,
    groups: &[(u32, &str)],
    protocol: Option<Protocol>,
) -> Result<Identity, FoundingError> {
    lone_node_named(data_dir, groups, protocol, ClusterId::new)
}

/// Like [`lone_node_with`], but a new cluster gets an id that passes [`is_for_chronosdb`].
pub fn lone_chronosdb_node(
    data_dir: &Path,
    groups: &[(u32, &str)],
    protocol: Option<Protocol>,
) -> Result<Identity, FoundingError> {
    lone_node_named(data_dir, groups, protocol, |random| {
        ClusterId::new(CHRONOSDB_PREFIX << 64 | random >> 64)
    })
}

/// Returns true if the cluster hashes keys to partitions as ChronosDB does.
///
/// Deduplication and look-ups depend on the hash, so it must be the same on every node and at every
/// boot. It therefore follows from the cluster id and not from a flag.
pub fn is_for_chronosdb(cluster: ClusterId) -> bool {
    cluster.get() >> 64 == CHRONOSDB_PREFIX
}

/// The upper half of the id of a cluster created for ChronosDB clients: "cronosdb" in ASCII.
const CHRONOSDB_PREFIX: u128 = 0x6372_6f6e_6f73_6462;

fn lone_node_named(
    data_dir: &Path,
    groups: &[(u32, &str)],
    protocol: Option<Protocol>,
    name: impl FnOnce(u128) -> ClusterId,
) -> Result<Identity, FoundingError> {
    let holds_anything = disk::contents(data_dir).is_ok_and(|mut entries| entries.next().is_some());
    if holds_anything {
        if let Some(protocol) = protocol {
            require_protocol(data_dir, protocol)?;
        }
        return Ok(disk::DataDirectory::open(data_dir).map_err(disk::InspectError::from)?.identity()?);
    }
    // A random cluster id keeps the side-effect ids of different clusters distinct.
    let mut drawn = [0; 16];
    getrandom::fill(&mut drawn).map_err(FoundingError::Entropy)?;
    let cluster = name(u128::from_le_bytes(drawn));
    let node = NodeId::new(1);
    let groups: Vec<_> =
        groups.iter().map(|(group, kind)| (GroupId::new(*group), (*kind).to_owned())).collect();
    let identity = identity(cluster, node, &[node], &groups, SESSIONS_MAX, None);
    let protocols = groups.iter().map(|(group, _)| (*group, protocol.unwrap_or_default())).collect();
    sync_disk::format_with(data_dir, &identity, &protocols)?;
    Ok(identity)
}

/// Checks that every group of a formatted directory runs `wanted`.
///
/// # Errors
///
/// [`InspectError`] if a group runs another protocol, or the directory cannot be read.
pub fn require_protocol(data_dir: &Path, wanted: Protocol) -> Result<(), InspectError> {
    let directory = DataDirectory::open(data_dir)?;
    let protocols = directory.protocols()?;
    let mut groups = directory.identity()?.groups.into_iter().map(|init| init.group);
    let Some(group) = groups.find(|group| protocols.of(*group) != wanted) else { return Ok(()) };
    let what = format!(
        "group {group} was formatted for {}, and cannot change to {wanted}; leave the consensus option out, or \
         restore a backup into a new directory",
        protocols.of(group)
    );
    Err(InspectError::Storage { path: data_dir.to_owned(), what })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Protocol, is_for_chronosdb, lone_chronosdb_node, lone_node, lone_node_with};

    const GROUPS: [(u32, &str); 2] = [(0, "catalog"), (1, "events")];

    #[test]
    fn a_fresh_volume_is_formatted_and_keeps_its_lost_and_found() {
        let volume = tempfile::tempdir().unwrap();
        fs::create_dir(volume.path().join("lost+found")).unwrap();
        let founded = lone_node(volume.path(), &GROUPS).unwrap();
        assert!(volume.path().join("lost+found").is_dir());
        assert!(!is_for_chronosdb(founded.cluster));
        let again = lone_chronosdb_node(volume.path(), &GROUPS, None).unwrap();
        assert_eq!(again.cluster, founded.cluster, "a second start formats nothing");
    }

    #[test]
    fn a_directory_keeps_its_protocol() {
        for (first, other) in [(Protocol::Raft, Protocol::Vsr), (Protocol::Vsr, Protocol::Raft)] {
            let folder = tempfile::tempdir().unwrap();
            let open = |protocol| lone_node_with(folder.path(), &GROUPS, protocol);
            let cluster = open(Some(first)).unwrap().cluster;
            let refused = open(Some(other)).unwrap_err().to_string();
            assert!(refused.contains(&format!("for {first}, and cannot change to {other}")), "{refused}");
            assert_eq!(open(None).unwrap().cluster, cluster);
            assert_eq!(open(Some(first)).unwrap().cluster, cluster);
        }
    }

    #[test]
    fn a_directory_with_a_file_of_that_name_is_not_formatted() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("lost+found"), "mine").unwrap();
        assert!(lone_node(folder.path(), &GROUPS).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
