//! Divides the work of a native transaction among partitions, and stages it there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronon_core::types::GroupId;
use chronon_db::events::{
    BATCH_MAX, EventsAnswer, EventsCommand, MovedEvent, NameHash, Published, Settled, SplitKey, StagedAck,
    StagedPart,
};

use crate::api::{Acknowledgement, Partition, Receipt, Refused, Staged, TRANSACT_BYTES_MAX, Transact};
use crate::format::{Packer, packed};
use crate::task::{Context, Step};
use crate::topics::{self, Routed};
use crate::units::u64_of;

/// The work for one partition, as indexes into a [`Transact`].
#[derive(Clone)]
pub(super) struct Share {
    partition: Partition,
    events: Vec<usize>,
    acks: Vec<usize>,
}

/// Makes the coordinator note a group before anything is staged there.
pub(super) type Enrol<'a> = &'a dyn Fn(&mut Context<'_>, GroupId) -> Step<()>;

/// The results of a share. An event whose key has moved has no receipt.
type Results = (Vec<Option<Receipt>>, Vec<Settled>);

/// The events of one share, on their way through the splits of their topic.
struct Walk<'a> {
    work: &'a Transact,
    events: &'a [usize],
    transaction: u64,
    enrol: Enrol<'a>,
}

/// Checks the size of the work, and finds its partitions.
pub(super) fn divide(cx: &mut Context<'_>, work: &Transact) -> Step<Arc<Vec<Share>>> {
    cx.scope(|cx| {
        if u64_of(work.acks.len().max(work.events.len())) > BATCH_MAX || work.bytes() > TRANSACT_BYTES_MAX {
            let why = format!("one call takes at most {BATCH_MAX} acknowledgements, {BATCH_MAX} events and {TRANSACT_BYTES_MAX} bytes");
            return Err(Refused::invalid(why).into());
        }
        let sources = cx.each(&work.acks, |cx, ack| topics::partition(cx, ack.membership.partition))?;
        let targets = cx.each(&work.events, |cx, (topic, event)| topics::get(cx, topic).map(|topic| cx.placement().partition_for(&topic, event)))?;
        let mut shares = BTreeMap::new();
        for (index, partition) in sources.iter().chain(targets.iter()).enumerate() {
            let empty = || Share { partition: partition.clone(), events: Vec::new(), acks: Vec::new() };
            let share = shares.entry((partition.group, partition.id)).or_insert_with(empty);
            match index.checked_sub(sources.len()) {
                Some(index) => share.events.push(index),
                None => share.acks.push(index),
            }
        }
        let shares: Vec<Share> = shares.into_values().collect();
        Ok(Arc::new(shares))
    })
}

pub(super) fn groups(shares: &[Share]) -> BTreeSet<GroupId> {
    shares.iter().map(|share| share.partition.group).collect()
}

/// Applies the work with one command. Returns `None`, and has done nothing, if it takes several.
pub(super) fn apply_at_once(cx: &mut Context<'_>, work: &Transact, shares: &[Share]) -> Step<Option<Staged>> {
    if groups(shares).len() > 1 || shares.iter().any(Share::has_former_owners) {
        return Ok(None);
    }
    let results = if shares.is_empty() { Vec::new() } else { send(cx, None, work, shares)? };
    if results.iter().flat_map(|(receipts, _)| receipts).any(Option::is_none) {
        return Ok(None);
    }
    let staged = collect(shares, results);
    if staged.is_accepted() {
        free_credits(cx, work, &staged)?;
    }
    Ok(Some(staged))
}

/// Stages the work in a transaction that has noted the [`groups`] of the shares.
pub(super) fn stage(
    cx: &mut Context<'_>,
    (transaction, enrol): (u64, Enrol<'_>),
    work: &Transact,
    shares: &[Share],
) -> Step<Staged> {
    let by_group: Vec<&[Share]> =
        shares.chunk_by(|one, next| one.partition.group == next.partition.group).collect();
    let results = cx.each(&by_group, |cx, shares| {
        let direct = |share: &Share| Share {
            events: if share.has_former_owners() { Vec::new() } else { share.events.clone() },
            ..share.clone()
        };
        let first = send(cx, Some(transaction), work, &shares.iter().map(direct).collect::<Vec<_>>())?;
        let all =
            cx.each(&shares.iter().zip(first).collect::<Vec<_>>(), |cx, (share, (receipts, acks))| {
                let staged = |at: usize| receipts.get(at).cloned().flatten();
                let rest: Vec<usize> = (0..share.events.len())
                    .filter(|at| staged(*at).is_none())
                    .map(|at| share.events[at])
                    .collect();
                let walk = Walk { work, events: &rest, transaction, enrol };
                let mut routed =
                    if rest.is_empty() { Vec::new() } else { topics::route(cx, &share.partition, &walk)? }
                        .into_iter();
                Ok((
                    (0..share.events.len()).map(|at| staged(at).or_else(|| routed.next())).collect(),
                    acks.clone(),
                ))
            })?;
        Ok(all.to_vec())
    })?;
    let staged = collect(shares, results.concat());
    free_credits(cx, work, &staged).map(|()| staged)
}

/// Tells this node's subscriptions at once. Those of other nodes find out by counting their deliveries.
fn free_credits(cx: &mut Context<'_>, work: &Transact, staged: &Staged) -> Step<()> {
    let taken = work.acks.iter().zip(&staged.acks).filter(|(_, result)| **result == Settled::Done);
    cx.once(|shared| shared.staged_acks.extend(taken.map(|(ack, _)| ack.clone())))
}

/// Sends one command for shares of one group.
fn send(
    cx: &mut Context<'_>,
    transaction: Option<u64>,
    work: &Transact,
    shares: &[Share],
) -> Step<Vec<Results>> {
    let partitions: Vec<Partition> = shares.iter().map(|share| share.partition.clone()).collect();
    let events = shares.iter().flat_map(|share| &share.events).map(|index| &work.events[*index].1);
    topics::require_schema_for(cx, partitions[0].group, events)?;
    let encode = |packer: &mut Packer| {
        let parts = shares.iter().map(|share| share.part(work, packer)).collect();
        EventsCommand::Stage { transaction, parts }
    };
    match topics::execute_log(cx, &partitions, &|encoding| packed(encoding, encode))? {
        EventsAnswer::Staged(results) => {
            let of_share = |(partition, (events, acks)): (&Partition, (Vec<Published>, _))| {
                let receipt = |published: Published| match published {
                    Published::KeyMoved => None,
                    _ => Some(Receipt { partition_id: partition.shown_id, published, was_cancelled: false }),
                };
                (events.into_iter().map(receipt).collect(), acks)
            };
            Ok(partitions.iter().zip(results).map(of_share).collect())
        }
        EventsAnswer::TransactionOver => {
            Err(Refused::invalid("the transaction is prepared, has ended or has timed out".to_owned()).into())
        }
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Puts the results of the shares into the order of the call.
fn collect(shares: &[Share], results: Vec<Results>) -> Staged {
    let mut events = BTreeMap::new();
    let mut acks = BTreeMap::new();
    for (share, (receipts, settled)) in shares.iter().zip(results) {
        events.extend(share.events.iter().copied().zip(receipts));
        acks.extend(share.acks.iter().copied().zip(settled));
    }
    Staged { acks: acks.into_values().collect(), events: events.into_values().flatten().collect() }
}

impl Share {
    /// Returns true if the parents of a split must first be asked for duplicates.
    fn has_former_owners(&self) -> bool {
        !self.events.is_empty() && self.partition.parent_id().is_some()
    }

    fn part(&self, work: &Transact, packer: &mut Packer) -> StagedPart {
        let ack = |index: &usize| {
            let Acknowledgement { membership, grant, attempt } = work.acks[*index].clone();
            StagedAck { group: membership.group, member: membership.member, grant, attempt }
        };
        let events = self.events.iter().map(|index| packer.pack(work.events[*index].1.clone())).collect();
        StagedPart { log: topics::log_id(&self.partition), events, acks: self.acks.iter().map(ack).collect() }
    }
}

impl Routed for Walk<'_> {
    type Result = Receipt;

    fn keys(&self) -> Vec<SplitKey> {
        self.events.iter().map(|index| self.work.events[*index].1.split_key()).collect()
    }

    fn concerns(&self, cx: &mut Context<'_>, former: &Partition, subset: &[usize]) -> Step<Vec<bool>> {
        let moved = |at: &usize| MovedEvent {
            name: NameHash::of(&self.work.events[self.events[*at]].1.name),
            grant: None,
        };
        topics::may_know(cx, former, None, subset.iter().map(moved))
    }

    fn send(
        &self,
        cx: &mut Context<'_>,
        to: &Partition,
        subset: Option<&[usize]>,
    ) -> Step<Vec<Option<Receipt>>> {
        (self.enrol)(cx, to.group)?;
        let events =
            subset.map_or(self.events.to_vec(), |subset| subset.iter().map(|at| self.events[*at]).collect());
        let results = send(
            cx,
            Some(self.transaction),
            self.work,
            &[Share { partition: to.clone(), events, acks: Vec::new() }],
        )?;
        Ok(results.into_iter().flat_map(|(receipts, _)| receipts).collect())
    }
}
