//! The share session of a connection (KIP-932): its partitions, and the deliveries that its member holds.
//!
//! Kafka's clients acknowledge by offset, and a native settlement names its attempt. The session translates. If it is lost, its
//! deliveries time out.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::Nanos;
use chronon_db::events::{BATCH_MAX, Disposition, Settlement};

use super::codes::Code;
use crate::api::{Delivered, Membership, Settle, SharePartition, WORKER_LEASE_MAX};
use crate::units::{u64_of, usize_of};

#[derive(Debug, Default)]
pub struct ShareSession {
    /// The group, the member, and the epoch of its next request.
    open: Option<(String, String, i32)>,
    partitions: BTreeSet<SharePartition>,
    /// The settlements that would release the deliveries, by partition and offset.
    held: BTreeMap<(SharePartition, u64), (Arc<Membership>, Settlement)>,
    /// The longest ack timeout of its deliveries so far.
    ack_timeout: Nanos,
}

/// Consecutive offsets, with Kafka's type of acknowledgement for all of them or for each.
pub type Acknowledged<'a> = (RangeInclusive<i64>, &'a [i8]);

impl ShareSession {
    /// The epoch of a fetch that opens a session.
    pub const OPENING: i32 = 0;
    /// The epoch of a request that closes it.
    pub const CLOSING: i32 = -1;
    pub const RENEW_EVERY: Duration = Duration::from_secs(60);

    /// Begins a request.
    ///
    /// # Errors
    /// It neither opens a session nor is the next of the open one.
    pub fn enter(&mut self, group: &str, member: &str, epoch: i32) -> Result<(), Code> {
        if epoch == Self::OPENING {
            *self = Self { open: Some((group.to_owned(), member.to_owned(), epoch)), ..Self::default() };
        }
        let own = self.open.as_mut().filter(|open| open.0 == group && open.1 == member);
        let (.., next) = own.ok_or(Code::ShareSessionNotFound)?;
        if epoch != *next && epoch != Self::CLOSING {
            return Err(Code::InvalidShareSessionEpoch);
        }
        *next = next.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Changes the partitions to fetch from, and returns them.
    ///
    /// # Errors
    /// They would be too many.
    pub fn choose(
        &mut self,
        added: &[SharePartition],
        forgotten: &[SharePartition],
    ) -> Result<Vec<SharePartition>, Code> {
        let mut partitions = self.partitions.clone();
        partitions.extend(added);
        forgotten.iter().for_each(|partition| _ = partitions.remove(partition));
        if partitions.len() > PARTITIONS_MAX {
            return Err(Code::InvalidRequest);
        }
        self.partitions = partitions;
        Ok(self.partitions.iter().copied().collect())
    }

    /// Notes the deliveries of a fetch. A member that never acknowledges loses its earlier ones.
    pub fn acquire(&mut self, deliveries: &[Delivered]) {
        while self.held.len() + deliveries.len() > usize_of(BATCH_MAX) && self.held.pop_first().is_some() {}
        for Delivered { partition, membership, delivery, ack_timeout, .. } in deliveries {
            self.ack_timeout = self.ack_timeout.max(*ack_timeout);
            let seq = delivery.grant.seq;
            let release = Settlement {
                seq,
                attempt: delivery.attempt,
                granted: delivery.grant.op,
                disposition: Disposition::Release,
            };
            self.held.insert(
                ((partition.topic.topic.number, partition.position()), seq),
                (Arc::clone(membership), release),
            );
        }
    }

    /// Returns the call for the acknowledgements of one partition, unless there are none.
    ///
    /// # Errors
    /// They are malformed, or the member does not hold each of their records. None of them then counts.
    pub fn acknowledge(
        &mut self,
        partition: SharePartition,
        batches: &[Acknowledged<'_>],
    ) -> Result<Option<Settle>, Code> {
        let mut dispositions = BTreeMap::new();
        for (offsets, types) in batches {
            let count = offsets.end().abs_diff(*offsets.start()).saturating_add(1);
            if offsets.is_empty() || types.len() != 1 && u64_of(types.len()) != count {
                return Err(Code::InvalidRequest);
            }
            for (offset, kind) in offsets.clone().zip(types.iter().cycle()) {
                let key = (partition, offset.cast_unsigned());
                if !self.held.contains_key(&key) || dispositions.insert(key, disposition_of(*kind)?).is_some()
                {
                    return Err(Code::InvalidRecordState);
                }
            }
        }
        let settled = dispositions.into_iter().map(|(key, disposition)| {
            let (membership, release) = self.held.remove(&key).expect("each was just found");
            (membership, Settlement { disposition, ..release })
        });
        Ok(calls_of(&Vec::from_iter(settled)).pop())
    }

    /// Returns the calls that keep the deliveries until their ack timeouts. Make them every [`Self::RENEW_EVERY`].
    pub fn renewals(&self) -> Vec<Settle> {
        if self.ack_timeout <= WORKER_LEASE_MAX {
            return Vec::new();
        }
        let mut calls = calls_of(&Vec::from_iter(self.held.values().cloned()));
        calls.iter_mut().for_each(|call| call.settlements.clear());
        calls
    }

    /// Returns the time for which the member may work on its records without a request.
    pub fn patience(&self) -> Duration {
        if self.held.is_empty() { Duration::ZERO } else { Duration::from_nanos(self.ack_timeout.as_nanos()) }
    }

    /// Ends the session. Returns the calls that release its deliveries.
    pub fn close(&mut self) -> Vec<Settle> {
        calls_of(&Vec::from_iter(std::mem::take(self).held.into_values()))
    }
}

fn disposition_of(kind: i8) -> Result<Disposition, Code> {
    match kind {
        ACCEPT => Ok(Disposition::Ack),
        // Each acquired offset has a record, so a gap means that the client could not read it.
        GAP | RELEASE => {
            Ok(Disposition::Nack { rest: None, why: "a Kafka share consumer has released it".to_owned() })
        }
        REJECT => Ok(Disposition::Term { why: "a Kafka share consumer has rejected it".to_owned() }),
        _ => Err(Code::InvalidRequest),
    }
}

/// Makes one call for each partition.
fn calls_of(settlements: &[(Arc<Membership>, Settlement)]) -> Vec<Settle> {
    let partitions = settlements.chunk_by(|one, next| one.0 == next.0);
    let calls = partitions.map(|partition_settlements| Settle {
        membership: Membership::clone(&partition_settlements[0].0),
        settlements: partition_settlements.iter().map(|(_, settlement)| settlement.clone()).collect(),
        reports: Vec::new(),
    });
    calls.collect()
}

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const PARTITIONS_MAX: usize = 10_000;
