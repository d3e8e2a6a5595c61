//! Draws the calls about the cluster itself, and backups.
//!
//! Valid changes of nodes must keep within the fault budget, so the run's configuration plans them. These
//! calls name a node that does not exist.

use std::time::Duration;

use chronon_broker::api::internal::{
    AdvanceClock, Backup, BackupRecord, ChangeNodes, ChangePlacement, ClusterStatus, DescribePlacement,
    GetClock, NodeChange, Restore, RestoreProgress, TokenMark, TransferLeader,
};
use chronon_core::placement::Change;
use chronon_core::types::NodeId;

use super::super::names::MIX_TOPICS;
use super::scene::Scene;

pub(super) fn get_clock(_: &mut Scene<'_>) -> Option<GetClock> {
    Some(GetClock)
}

pub(super) fn advance_clock(scene: &mut Scene<'_>) -> Option<AdvanceClock> {
    Some(AdvanceClock { by: Duration::from_secs(scene.draw.below(3)) })
}

pub(super) fn status(_: &mut Scene<'_>) -> Option<ClusterStatus> {
    Some(ClusterStatus)
}

pub(super) fn transfer_leader(scene: &mut Scene<'_>) -> Option<TransferLeader> {
    let group = *scene.draw.pick(&scene.logs.groups());
    Some(TransferLeader { group, to: *scene.draw.pick(scene.nodes) })
}

pub(super) fn change_nodes(scene: &mut Scene<'_>) -> Option<ChangeNodes> {
    let timeout = Duration::from_secs(scene.draw.between(1, 3));
    Some(ChangeNodes { change: NodeChange::Leave { node: STRANGER }, timeout })
}

pub(super) fn describe_placement(_: &mut Scene<'_>) -> Option<DescribePlacement> {
    Some(DescribePlacement)
}

pub(super) fn change_placement(scene: &mut Scene<'_>) -> Option<ChangePlacement> {
    let change = scene.draw.pick(&[Change::Drain, Change::Resume, Change::Decommission])(STRANGER);
    Some(ChangePlacement { change })
}

pub(super) fn backup(scene: &mut Scene<'_>) -> Option<Backup> {
    let topics = match scene.draw.below(8) {
        0 => Vec::new(),
        1 => MIX_TOPICS.map(str::to_owned).into(),
        _ => vec![scene.topic()],
    };
    Some(Backup { topics })
}

pub(super) fn restore(scene: &mut Scene<'_>) -> Option<Restore> {
    let mut records = scene.memory.backups.get(scene.focus)?.clone();
    for record in &mut records {
        // The backup of a cluster whose clock is an hour ahead.
        if let BackupRecord::Topic { tokens: tokens @ None, .. } = record
            && scene.draw.below(3) == 0
        {
            let at_ms = scene.wall_ms + 3_600_000;
            *tokens = Some(TokenMark { highest: at_ms.unsigned_abs() * 1000, at_ms });
        }
    }
    Some(Restore { progress: RestoreProgress::default(), records, is_last: true })
}

const STRANGER: NodeId = NodeId::new(998);
