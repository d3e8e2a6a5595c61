//! Decides when `chronon crash-test` kills the node, and runs the simulated power cuts or shell
//! commands around each kill.

use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;

use super::draw::Draw;
use crate::loop_disk::LoopDisk;

/// The actions before and after a kill.
#[derive(Debug)]
pub(super) enum Kill<'a> {
    /// Optional shell commands.
    Shell { before: Option<&'a str>, after: Option<&'a str> },
    /// A power cut of the node's disk before the kill. The power is restored afterwards.
    PowerCut(&'a LoopDisk),
}

/// The time at which a node is killed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    /// This long after the process starts, while it recovers or creates its first files.
    DuringStartup(Duration),
    /// This long after the first reply, while writes are in flight.
    DuringWrites(Duration),
}

impl Kill<'_> {
    /// A kill without any other action.
    pub(super) const PLAIN: Self = Self::Shell { before: None, after: None };

    /// Draws the time of the next kill.
    pub(super) fn moment(&self, draw: &mut Draw) -> Moment {
        let is_power_cut = matches!(self, Self::PowerCut(_));
        if is_power_cut && draw.below(STARTS_CUT_ONE_IN) == 0 {
            return Moment::DuringStartup(Duration::from_millis(5 + draw.below(150)));
        }
        Moment::DuringWrites(Duration::from_millis(20 + draw.below(180)))
    }

    /// Returns true if replies still count as acknowledgements after [`Kill::before`] has begun. A
    /// filesystem that is shut down fails every write. After a user's command, the disk might
    /// confirm writes that it does not keep.
    pub(super) fn leaves_answers_true(&self) -> bool {
        !matches!(self, Self::Shell { before: Some(_), .. })
    }

    /// Runs the action before the kill.
    pub(super) fn before(&self) -> anyhow::Result<()> {
        match self {
            Self::Shell { before, .. } => before.map_or(Ok(()), shell),
            Self::PowerCut(disk) => Ok(disk.cut()?),
        }
    }

    /// Runs the action after the kill.
    pub(super) fn after(&self) -> anyhow::Result<()> {
        match self {
            Self::Shell { after, .. } => after.map_or(Ok(()), shell),
            Self::PowerCut(disk) => Ok(disk.restore()?),
        }
    }
}

fn shell(command: &str) -> anyhow::Result<()> {
    let output = Command::new("sh")
        .args(["-c", command])
        .output()
        .context("cannot run the shell that kills the node under test")?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "`{command}` failed: {}", said.trim());
    Ok(())
}

/// One in this many power cuts happens during startup.
const STARTS_CUT_ONE_IN: u64 = 4;
