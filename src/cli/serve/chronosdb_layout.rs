//! Formats and checks the data directory of a node that serves ChronosDB's clients.

use std::path::Path;

use anyhow::Context as _;
use chronon_core::engine::Identity;
use chronon_core::types::{GroupInit, Protocol};
use chronon_server::bootstrap::{is_for_chronosdb, lone_chronosdb_node};

use crate::args::Groups;

/// Opens the data directory of a single node, or formats it with one events group per partition.
pub(crate) fn open_or_format(
    data_dir: &Path,
    groups: Groups,
    partitions: Option<u32>,
    protocol: Option<Protocol>,
) -> anyhow::Result<Identity> {
    anyhow::ensure!(
        !data_dir.join("partitions").is_dir() || data_dir.join("manifest").exists(),
        "data directory {}: it holds ChronosDB's files, which Chronon cannot read; give an empty directory and \
         publish the pending events again",
        data_dir.display()
    );
    let (events, mut all): (Vec<_>, Vec<_>) = groups.iter().partition(|(_, kind)| *kind == EVENTS);
    if !events.is_empty() {
        let first = all.iter().map(|(group, _)| group + 1).max().unwrap_or_default();
        all.extend((first..first + partitions.unwrap_or(1)).map(|group| (group, EVENTS)));
    }
    Ok(lone_chronosdb_node(data_dir, &all, protocol)?)
}

/// Checks that a formatted directory has the groups that ChronosDB's clients and flags expect.
pub(super) fn check(groups: &[GroupInit], partitions: Option<u32>, is_alone: bool) -> anyhow::Result<()> {
    let events: Vec<&GroupInit> = groups.iter().filter(|init| init.kind == EVENTS).collect();
    let first = events.first().context("--chronosdb needs a group of kind `events`, and there is none")?;
    anyhow::ensure!(
        !is_alone || first.voters.len() == 1,
        "it belongs to a cluster of {} nodes; start it with `chronon serve --chronosdb` and its --cluster, --node \
         and --peers",
        first.voters.len()
    );
    let count = events.len();
    if let Some(wanted) = partitions.filter(|wanted| *wanted as usize != count) {
        tracing::warn!("-partition-count={wanted} has no effect: the directory was formatted with {count}");
    }
    if count > 1 && !is_for_chronosdb(first.cluster) {
        tracing::warn!(
            "this cluster was not formatted for ChronosDB and hashes keys differently: the Go client's PartitionForKey \
             does not predict an event's partition; subscribe to partition -1 \
             (see docs/clients/from-chronosdb.md)"
        );
    }
    Ok(())
}

const EVENTS: &str = "events";
