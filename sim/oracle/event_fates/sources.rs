//! Checks that each event is forwarded from one topic to another exactly once (`ForwardedOnce`).

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Op;
use chronon_db::events::{EventName, EventsCommand, GrantId, Published, Source};

use super::Compared;
use super::broken::Broken;
use super::claims::Claims;
use super::fate::EventFate;
use super::token_bases::TokenBases;

/// The forwarded events that have arrived, by source partition and consumer group.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources(SortedMap<(u32, String), Arrived>);

/// The moves and deletions of consumer groups, which ask for their events again.
#[derive(Clone, Debug, Default)]
pub(super) struct Rewinds {
    /// The op of each, with the name of its group.
    pub ops: SortedSet<(String, Op)>,
    pub token_bases: TokenBases,
}

impl Rewinds {
    /// Returns true if the source was rewound between two grants, which it names by their fencing tokens.
    fn lies_between(&self, source: &Source, earlier: Op, later: Op) -> bool {
        let tokens = earlier.get()..=later.get();
        let mut rewinds = self.ops.iter().filter(|(group, _)| *group == source.group);
        rewinds.any(|(_, op)| {
            self.token_bases.tokens(source.partition, *op).any(|token| tokens.contains(&token))
        })
    }
}

#[derive(Clone, Debug, Default)]
struct Arrived {
    /// The op that granted each event's accepted delivery, by its position in the source's ready sequence.
    seqs: SortedMap<u64, Op>,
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
                let earlier = known.seqs.insert(grant.seq, grant.op);
                if earlier.is_some_and(|earlier| !rewinds.lies_between(source, earlier, grant.op)) {
                    let what = format!(
                        "expected event {} from source partition {source:?} to be forwarded once, but it was accepted \
                         twice",
                        grant.seq
                    );
                    return Err(Broken::new("ForwardedOnce", what));
                }
            }
            // The child of a split decides on it.
            Some(Published::KeyMoved) => {}
            Some(Published::Refused(_)) => {
                let last = known.refused.entry(grant.seq).or_default();
                *last = grant.op.max(*last);
            }
        }
        Ok(())
    }
}
