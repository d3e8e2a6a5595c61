//! The size and the consensus protocol of the cluster under test.

use std::path::Path;

use chronon_core::types::Protocol;
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct SetupArgs {
    /// The number of nodes, up to 7. All are killed together, and then only a majority is restarted
    /// to read the writes back [default: 1, or 3 with --raft-service].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(REPLICAS_MAX)))]
    replicas: Option<u16>,
    #[command(flatten)]
    pub consensus: ConsensusArgs,
}

/// The options of `clean`, which are stored for the later steps.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Setup {
    pub replicas: u16,
    raft: bool,
    raft_service: bool,
}

impl SetupArgs {
    pub(super) fn resolve(self) -> anyhow::Result<Setup> {
        let ConsensusArgs { protocol, raft_service } = self.consensus;
        let replicas = self.replicas.unwrap_or(if raft_service { 3 } else { 1 });
        anyhow::ensure!(
            replicas > 1 || !raft_service,
            "a single node sends nothing over --raft-service; give --replicas 3"
        );
        Ok(Setup { replicas, raft: protocol == Protocol::Raft, raft_service })
    }
}

impl Default for Setup {
    fn default() -> Self {
        Self { replicas: 1, raft: false, raft_service: false }
    }
}

impl Setup {
    /// Returns the cluster in `dir`, without formatting or starting it.
    pub(super) fn cluster(self, dir: &Path) -> anyhow::Result<LocalCluster> {
        anyhow::ensure!(
            (1..=REPLICAS_MAX).contains(&self.replicas),
            "{}: a test cannot have {} nodes; create it again with `chronon crash-test clean`",
            dir.display(),
            self.replicas
        );
        let protocol = if self.raft { Protocol::Raft } else { Protocol::Vsr };
        ConsensusArgs { protocol, raft_service: self.raft_service }.cluster(dir, self.replicas)
    }

    /// Returns the indexes of a smallest majority. It rotates with the round, so that a write which
    /// was acknowledged before a quorum had it goes missing.
    pub(super) fn majority(self, round: u64) -> impl Iterator<Item = usize> {
        let size = usize::from(self.replicas);
        (0..size).cycle().skip(round as usize % size).take(size / 2 + 1)
    }
}

const REPLICAS_MAX: u16 = chronon_core::types::VOTERS_MAX as u16;
