//! Extends consumers of whole topics to the partitions that splits add.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{GroupOptions, Start};

use super::joining::Join;
use crate::shared::Shared;
use crate::task::{Context, Next, Step};

/// Returns the member in each cached partition that follows those of `joins` in its topic.
pub(super) fn added_joins<'a>(shared: &Shared, joins: impl Iterator<Item = &'a Join>) -> Vec<Join> {
    let mut lasts: SortedMap<u32, &Join> = SortedMap::new();
    for join in joins {
        let last = lasts.entry(join.partition.topic.topic.number).or_insert(join);
        if join.partition.id > last.partition.id {
            *last = join;
        }
    }
    let mut added = Vec::new();
    for Join { partition, membership, options, .. } in lasts.into_values() {
        let Some(grown) = shared.catalog.grown(&partition.topic) else { continue };
        // The child lacks a group that was created during the split, and may already have events for it.
        let options = GroupOptions { start: Start::Earliest, ..options.clone() };
        let join = |position| {
            Join::new(
                shared.placement.nth(grown, position),
                membership.group.clone(),
                membership.member,
                options.clone(),
            )
        };
        added.extend((partition.topic.topic.partitions..grown.topic.partitions).map(join));
    }
    added
}

/// Waits until the version of the cached catalog differs from `seen`, and returns it.
pub(super) fn await_catalog(cx: &mut Context<'_>, seen: Option<u64>) -> Step<u64> {
    cx.repeat(0, |cx, version| {
        cx.sleep(cx.config().timeouts.reconcile / 2)?;
        *version = cx.once(|shared| shared.catalog.version())?;
        Ok(Next::again_if(seen == Some(*version)))
    })
}
