//! Gives a restored transaction the deliveries that it acknowledges.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Hash;
use chronon_db::events::{MemberId, command};

use crate::api::{Acknowledgement, Membership, Refused, RestoreProgress, StagedWork, Transact};
use crate::scheduler::id_of;
use crate::task::{Catch, Context, Step};
use crate::topics;

/// Restored events of one partition that a transaction acknowledges for one consumer group.
#[derive(Clone)]
pub(super) struct Inputs {
    partition_id: i32,
    group: String,
    offsets: Vec<u64>,
}

/// Returns true if an event of this cluster has the message id of an input. The transaction must then be left out: it
/// must not acknowledge an event that it never saw, and the consumer of that event repeats its work.
pub(super) fn has_displaced_input(progress: &RestoreProgress, work: &[StagedWork]) -> bool {
    work.iter().any(|part| {
        matches!(part, StagedWork::Ack(ack) if progress.displaced.contains_key(&(ack.partition_id, ack.offset)))
    })
}

/// Returns the inputs of each transaction. An event that was not restored has expired, and needs no acknowledgement.
pub(super) fn locate<'a>(
    progress: &RestoreProgress,
    works: impl Iterator<Item = &'a [StagedWork]>,
) -> Vec<Vec<Inputs>> {
    let acks_of = |work: &'a [StagedWork]| {
        Vec::from_iter(
            work.iter().filter_map(|part| if let StagedWork::Ack(ack) = part { Some(ack) } else { None }),
        )
    };
    let acks: Vec<_> = works.map(acks_of).collect();
    let mut places: SortedMap<_, _> =
        acks.iter().flatten().map(|ack| ((ack.partition_id, ack.offset), None)).collect();
    for (restored, origin) in progress.origins.iter().take_while(|_| acks.iter().any(|own| !own.is_empty())) {
        places.get_mut(origin).into_iter().for_each(|place| *place = Some(*restored));
    }
    let inputs = acks.iter().map(|own| {
        let mut by_group: SortedMap<_, Vec<u64>> = SortedMap::new();
        for ack in own {
            if let Some((partition_id, offset)) = places[&(ack.partition_id, ack.offset)] {
                by_group.entry((partition_id, &ack.group)).or_default().push(offset);
            }
        }
        let pages = by_group.iter().flat_map(|(&(partition_id, group), offsets)| {
            offsets.chunks(INPUTS_MAX).map(move |page| Inputs {
                partition_id,
                group: group.clone(),
                offsets: page.to_vec(),
            })
        });
        pages.collect()
    });
    inputs.collect()
}

/// Grants inputs to a member that stands for the transaction. Returns their acknowledgements, or `None` if a consumer of
/// this cluster has taken one of them. The transaction must then be left out, because that consumer repeats its work.
pub(super) fn reserve(cx: &mut Context<'_>, id: &str, inputs: &Inputs) -> Step<Option<Transact>> {
    let Inputs { partition_id, group, offsets } = inputs;
    let partition = topics::partition(cx, *partition_id)?;
    let member = MemberId(id_of(&Hash::of_pieces(&[b"restored transaction", id.as_bytes()])));
    let command =
        command::Reserve { topic: partition.name(), group: group.clone(), member, offsets: offsets.clone() };
    let deliveries = match topics::command(cx, &partition, &command).catch()? {
        Ok(deliveries) => deliveries,
        Err(Refused::NotFound(_)) => return Ok(None),
        Err(error) => return Err(error.clone().into()),
    };
    if deliveries.len() < offsets.len() {
        let begun = Default::default();
        let detach = command::Detach { topic: partition.name(), group: group.clone(), member, begun };
        return topics::command(cx, &partition, &detach).map(|()| None);
    }
    let membership = Membership { partition: *partition_id, group: group.clone(), member };
    let acks = deliveries.iter().map(|open| Acknowledgement {
        membership: membership.clone(),
        grant: open.grant,
        attempt: open.attempt,
    });
    Ok(Some(Transact { acks: acks.collect(), events: Vec::new() }))
}

/// The events of one reservation.
const INPUTS_MAX: usize = 1000;
