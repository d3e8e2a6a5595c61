//! Checks that each event is forwarded from one topic to another exactly once (`ForwardedOnce`).

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::{EventName, EventsCommand, GrantId, Published, Source};
use chronon_core::model::PublishOutcome;
use chronon_core::types::Op;

use super::Compared;
use super::broken::Broken;
use super::claims::Claims;
use super::fate::EventFate;

/// The forwarded events that have arrived, by source partition and consumer group.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources(SortedMap<(u32, String), Arrived>);

/// The ops at which users have moved or deleted consumer groups. That asks for their events again.
#[derive(Clone, Debug, Default)]
pub(super) struct Rewinds(pub SortedSet<(String, Op)>);

impl Rewinds {
    /// Returns true if a rewind asks for an event again that has been accepted before.
    fn explain(&self, group: &str, earlier: Acceptance, later: Op) -> bool {
        let mut ops = self.0.iter().filter(|(rewound, _)| rewound == group).map(|(_, op)| op);
        if later.get() < TOKEN_BASE_MIN {
            return ops.any(|op| (earlier.granted..=later).contains(op));
        }
        // Tokens cannot be compared with ops. Each repetition still needs a rewind of its own.
        ops.count() >= earlier.count
    }
}

/// The last accepted delivery of an event.
#[derive(Clone, Copy, Debug)]
struct Acceptance {
    granted: Op,
    /// The event's accepted deliveries, including this one.
    count: usize,
}

#[derive(Clone, Debug, Default)]
struct Arrived {
    /// The accepted events, by their positions in the source's ready sequence.
    seqs: SortedMap<u64, Acceptance>,
    /// The grant op of each event's last rejected delivery. Earlier deliveries of that event are
    /// finished.
    refused: SortedMap<u64, Op>,
    /// The progress that the source has reported.
    said: Claims,
}

impl Sources {
    /// Returns true if the command forwards an event with this id by a delivery that was refused before.
    pub(super) fn repeats_refusal(&self, command: &EventsCommand, name: &EventName) -> bool {
        let EventsCommand::Forward { source, events, .. } = command else { return false };
        let Some(known) = self.0.get(&(source.partition, source.group.clone())) else { return false };
        let mut grants = events.iter().filter(|sent| sent.event.name == *name).map(|sent| sent.grant);
        grants.any(|grant| known.refused.get(&grant.seq) == Some(&grant.op))
    }

    /// Records and checks a delivery forwarded from `source`, whose progress is `settled`. `result`
    /// is `None` if the target treated it as already forwarded.
    pub(super) fn came(
        &mut self,
        source: &Source,
        settled: GrantId,
        grant: GrantId,
        result: Option<&Published>,
        rewinds: &Rewinds,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.forwarded += 1;
        let known = self.0.entry((source.partition, source.group.clone())).or_default();
        known.said.hear(settled);
        match result {
            None => {
                compared.fate(EventFate::ForwardedAgain);
                let is_over = known.refused.get(&grant.seq).is_some_and(|last| grant.op < *last);
                if !known.seqs.contains_key(&grant.seq) && !known.said.cover(grant) && !is_over {
                    let what = format!(
                        "expected event {} from source partition {source:?} to be accepted on its first arrival, but it \
                         was dropped as already forwarded",
                        grant.seq
                    );
                    return Err(Broken::new("ForwardedOnce", what));
                }
            }
            // A duplicate of an earlier message id counts as forwarded too.
            Some(Published::Accepted { .. } | Published::Duplicate { .. }) => {
                compared.fate(EventFate::Forwarded);
                let count = known.seqs.get(&grant.seq).map_or(0, |earlier| earlier.count) + 1;
                let earlier = known.seqs.insert(grant.seq, Acceptance { granted: grant.op, count });
                if earlier.is_some_and(|earlier| !rewinds.explain(&source.group, earlier, grant.op)) {
                    let what = format!(
                        "expected event {} from source partition {source:?} to be forwarded once, but it was accepted \
                         twice",
                        grant.seq
                    );
                    return Err(Broken::new("ForwardedOnce", what));
                }
            }
            // The child of a split decides on it.
            Some(result) if PublishOutcome::from(result) == PublishOutcome::KeyMoved => {}
            Some(Published::Refused(_)) => {
                let last = known.refused.entry(grant.seq).or_default();
                *last = grant.op.max(*last);
            }
        }
        Ok(())
    }
}

/// A restored or rebuilt source sends fencing tokens in place of ops. They count from a time, far above any op.
const TOKEN_BASE_MIN: u64 = 1 << 32;
