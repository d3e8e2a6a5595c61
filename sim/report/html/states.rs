//! Translates the states of Chronon's nodes and disks for the page.

use chronon_core::engine::DiskOp;
use chronon_core::node::{GroupStatus, Phase, Role};
use chronon_testbed::page::bands::{BandKind, Bands};
use chronon_testbed::page::tape::Replica;

pub(super) fn replica(status: &GroupStatus) -> Replica {
    let role = match status.role {
        Role::Primary => BandKind::Primary,
        Role::Backup => BandKind::Backup,
        Role::Learner => BandKind::Learner,
        Role::Outside => BandKind::Outside,
        Role::ViewChange => BandKind::ViewChange,
    };
    Replica {
        group: status.group.get(),
        role,
        view: status.view.get(),
        head: status.head.get(),
        commit: status.commit.op_or_genesis().get(),
        applied: status.applied.get(),
        saved: status.saved.get(),
    }
}

/// Records a step, with the replicas whose status changed.
pub(super) fn record_step(bands: &mut Bands, at: u64, lane: u32, phase: Phase, changed: &[GroupStatus]) {
    match phase {
        Phase::Recovering => {}
        Phase::Running => bands.end(at, (lane, 0)),
        Phase::Halted => bands.enter_state(at, (lane, 0), BandKind::Halted, 0),
    }
    for Replica { group, role, view, .. } in changed.iter().map(replica) {
        bands.enter_state(at, (lane, group), role, view);
    }
}

/// Records the submission of a disk operation.
pub(super) fn record_submission(bands: &mut Bands, at: u64, lane: u32, op: &DiskOp) {
    match op {
        DiskOp::Write { .. } => bands.wrote(at, lane),
        DiskOp::Barrier { id } => bands.barrier(lane, id.0),
        DiskOp::Allocate { .. } | DiskOp::Put { .. } | DiskOp::Read { .. } => {}
    }
}
