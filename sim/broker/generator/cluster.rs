//! Draws the calls about the cluster itself, and backups.
//!
//! Valid changes of nodes must keep within the fault budget, so the run's configuration plans them. These
//! calls name a node that does not exist.

use std::time::Duration;

use chronon_broker::api::{
    AdvanceClock, Backup, BackupRecord, ChangeNodes, ChangePlacement, ClusterStatus, Coverage, CreateGroup,
    DescribePlacement, GetClock, KafkaRecord, NodeChange, Restore, RestoreProgress, SavedAck, TokenMark,
    TransactionRecord, TransferLeader,
};
use chronon_core::types::{NodeId, Protocol};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{EventData, Mode};
use chronon_db::placement::Change;

use super::super::names::{MIX_PREFIX, MIX_TOPICS, NEVER_MS};
use super::access;
use super::scene::Scene;

pub(super) fn get_clock(_: &mut Scene<'_>) -> Option<GetClock> {
    Some(GetClock)
}

pub(super) fn advance_clock(scene: &mut Scene<'_>) -> Option<AdvanceClock> {
    Some(AdvanceClock { by: Duration::from_secs(scene.draw.below(3)), patience: None })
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
    // A drill judges partial backups. The oracle of cuts needs every partition.
    Some(Backup { topics, coverage: Coverage::Safe })
}

pub(super) fn restore(scene: &mut Scene<'_>) -> Option<Restore> {
    if let Some((_, whole)) = scene.memory.unfinished_restore.take_if(|(topic, _)| *topic == scene.focus) {
        return Some(whole);
    }
    let whole = whole_restore(scene)?;
    if !scene.is_steady || scene.memory.unfinished_restore.is_some() || scene.draw.coin() {
        return Some(whole);
    }
    // Its client dies after the first records, and the operator runs it again.
    let count = scene.draw.between(1, whole.records.len() as u64) as usize;
    let first = Restore { records: whole.records[..count].to_vec(), is_last: false, ..whole.clone() };
    scene.memory.unfinished_restore = Some((scene.focus, whole));
    Some(first)
}

fn whole_restore(scene: &mut Scene<'_>) -> Option<Restore> {
    let mut records = scene.memory.backups.get(scene.focus)?.clone();
    // The backup of a log that is about to fill a page of the time index.
    let skipped = *scene.draw.pick(&[0, 1022]);
    for record in &mut records {
        if let BackupRecord::Topic { backup, dedicated, .. } = record {
            // The changes below make it another backup. Only a retry of this call may resume it.
            *backup = Some(scene.serial().into());
            *dedicated = dedicated.or(scene.maybe(10, &[Protocol::Vsr, Protocol::Raft]));
        }
        match record {
            // The backup of a cluster whose clock is an hour ahead.
            BackupRecord::Topic { tokens: tokens @ None, .. } if scene.one_in(3) => {
                let at_ms = scene.wall_ms + 3_600_000;
                *tokens = Some(TokenMark { highest: at_ms.unsigned_abs() * 1000, at_ms });
            }
            // The backup of a topic whose limit has just been lowered.
            BackupRecord::Limits(limits) if scene.one_in(6) => limits.pending_max = Some(1),
            BackupRecord::Limits(limits) if scene.one_in(6) => limits.payload_bytes_max = Some(1),
            // The backup of a schedule whose key has just been changed.
            BackupRecord::Schedule(schedule) if scene.one_in(3) => {
                schedule.event.ordering_key = scene.text(&["k0", "k1", "k2"])
            }
            BackupRecord::Event(saved) => {
                saved.kafka_offset = saved.kafka_offset.map(|offset| offset + skipped);
                // The backup of an event that has fallen due since, and may have expired.
                if saved.due_ms >= NEVER_MS && saved.planned_by.is_empty() && scene.draw.coin() {
                    saved.due_ms = scene.recent_ms();
                    saved.ttl_ms = Some(2500);
                    saved.expires_ms = Some(saved.due_ms + 2500);
                }
            }
            BackupRecord::Kafka(KafkaRecord::Bounds { start, end, .. }) => {
                *start += skipped;
                *end += skipped;
            }
            _ => {}
        }
    }
    if scene.memory.has_jobs {
        rename_transactions(scene, &mut records);
    }
    let acks = if scene.memory.has_jobs { open_deliveries(scene, &records) } else { Vec::new() };
    if scene.one_in(3) || !acks.is_empty() {
        records.extend(prepared_transaction(scene, acks).into_iter().map(BackupRecord::Transaction));
    }
    records.extend(access::saved(scene).into_iter().map(BackupRecord::Access));
    Some(Restore { progress: RestoreProgress::default(), records, is_last: true })
}

/// The transactions of a backup are still prepared in this cluster, so a restore would leave them out.
fn rename_transactions(scene: &mut Scene<'_>, records: &mut [BackupRecord]) {
    let serial = scene.serial();
    for record in records {
        // The model tells two restores of one backup apart by the payloads of their transactions.
        if let BackupRecord::Transaction(TransactionRecord::Event { event, .. }) = record {
            event.payload = scene.payload();
            // With another payload it is another event, whose delivery key must differ too.
            event.fields_mut().origin.iter_mut().for_each(|origin| origin.offset += serial << 32);
        }
        if let BackupRecord::Transaction(
            TransactionRecord::Event { id, .. }
            | TransactionRecord::Ack { id, .. }
            | TransactionRecord::Prepared { id, .. },
        ) = record
        {
            *id = format!("{id}-{serial}");
            scene.memory.transaction = Some(id.clone());
        }
    }
}

/// Draws up to two deliveries that may have been open at the time of a backup.
fn open_deliveries(scene: &mut Scene<'_>, records: &[BackupRecord]) -> Vec<SavedAck> {
    let mut acks = Vec::new();
    for record in records {
        let BackupRecord::Group(CreateGroup { group, options, .. }) = record else { continue };
        // In an ordered group, only the first event of a key is open.
        if options.mode == Some(Mode::Ordered) || group.starts_with(ENDPOINT_GROUP_PREFIX) {
            continue;
        }
        for record in records {
            if let BackupRecord::Event(saved) = record
                && saved.due_ms < scene.wall_ms
                && saved.planned_by.is_empty()
                && saved.endings.iter().all(|(ending, _)| ending.group != *group)
            {
                acks.push(SavedAck {
                    group: group.clone(),
                    partition_id: saved.partition_id,
                    offset: saved.offset,
                });
            }
        }
    }
    scene.draw.shuffle(&mut acks);
    acks.truncate(scene.draw.below(3) as usize);
    acks
}

/// Draws a transaction that the cluster of a backup had prepared.
fn prepared_transaction(scene: &mut Scene<'_>, acks: Vec<SavedAck>) -> Vec<TransactionRecord> {
    let id = format!("{MIX_PREFIX}{}", scene.serial());
    scene.memory.transaction = Some(id.clone());
    let mut records = Vec::new();
    for _ in 0..scene.draw.below(4) {
        let event = EventData { expires: None, ..scene.valid_event() };
        records.push(TransactionRecord::Event { id: id.clone(), topic: scene.topic(), event });
    }
    records.extend(acks.into_iter().map(|ack| TransactionRecord::Ack { id: id.clone(), ack }));
    let owner = scene.draw.coin().then(|| access::name(scene));
    records.push(TransactionRecord::Prepared { id, owner });
    records
}

const STRANGER: NodeId = NodeId::new(998);
