//! The identity of a schedule, from which each occurrence gets its delivery key.
//!
//! The template keeps it as its origin, through edits, moves and backups. An occurrence has the same origin with its instant
//! as the offset, so its key does not depend on the cluster or the partition that plans it.
//!
//! A topic takes no schedule from a user while its restore runs, because the backup may hold the same occurrences
//! in another partition.

use chronon_core::types::{Hash, Nanos, Timestamp};
use chronon_db::events::{EventData, EventOrigin};

use crate::units::millis;

/// Returns the identity of a schedule that is created now.
pub(crate) fn new_identity(topic: &str, name: &str, now_ms: i64) -> EventOrigin {
    let created = Timestamp::from_nanos(Nanos::from_millis(now_ms.unsigned_abs()).as_nanos());
    EventOrigin { partition_id: fingerprint(topic, name, created), offset: 0, accepted_at: created }
}

/// Gives a template from before schema 4 an identity. The time of that schedule's creation is unknown.
pub(super) fn identify(template: &mut EventData, topic: &str, name: &str, declared: Timestamp) {
    template.fields_mut().origin.get_or_insert_with(|| EventOrigin {
        partition_id: fingerprint(topic, name, declared),
        offset: 0,
        accepted_at: Timestamp::default(),
    });
}

/// Returns a time that is not after the creation of a template's schedule.
pub(crate) fn created_ms(template: &EventData) -> i64 {
    template.fields.as_ref().and_then(|fields| fields.origin).map_or(0, |origin| millis(origin.accepted_at))
}

fn fingerprint(topic: &str, name: &str, time: Timestamp) -> i32 {
    let hash = Hash::of_pieces(&[topic.as_bytes(), &[0], name.as_bytes(), &time.as_nanos().to_le_bytes()]);
    i32::from_le_bytes(hash.as_bytes().as_chunks().0[0]) & i32::MAX
}
