//! The options with which benchmarks and the crash test choose their cluster's consensus protocol.

use std::path::Path;

use anyhow::Context as _;
use chronon_core::types::Protocol;
use clap::Args;

use crate::local_cluster::LocalCluster;
use crate::report::Report;

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct ConsensusArgs {
    /// The consensus protocol of all groups: vsr or raft.
    #[arg(
        long = "consensus",
        value_name = "PROTOCOL",
        default_value_t,
        default_value_if("raft_service", "true", "raft")
    )]
    pub protocol: Protocol,
    /// Run Raft over the gRPC RaftService (`serve --raft-listen`) instead of the peer links.
    #[arg(long)]
    pub raft_service: bool,
}

impl ConsensusArgs {
    /// Fails if the options contradict each other.
    fn check(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.raft_service || self.protocol == Protocol::Raft,
            "--raft-service carries only Raft, but --consensus is {}; give --consensus raft",
            self.protocol
        );
        Ok(())
    }

    /// Returns a cluster of the running program, neither formatted nor started.
    pub(crate) fn cluster(self, folder: &Path, size: u16) -> anyhow::Result<LocalCluster> {
        let program = std::env::current_exe().context("cannot find the path of the running program")?;
        let cluster = LocalCluster::at(&program, folder, size)?.with_consensus(self.protocol);
        Ok(if self.raft_service { cluster.with_raft_service() } else { cluster })
    }

    /// Checks the options, calls `run`, and adds the options to its report.
    pub(crate) fn report(self, run: impl FnOnce() -> anyhow::Result<Report>) -> anyhow::Result<Report> {
        self.check()?;
        let mut report = run()?;
        if self.protocol != Protocol::default() {
            let over = if self.raft_service { ", over RaftService" } else { "" };
            report.text += &format!("\nconsensus: {}{over}", self.protocol);
        }
        report.json["consensus"] = self.protocol.name().into();
        report.json["raft_service"] = self.raft_service.into();
        Ok(report)
    }
}
