//! What has come to a topic from another one.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::events::{GrantId, Published, Source};
use chronon_core::types::Op;

use super::Compared;
use super::broken::Broken;
use super::claims::Claims;
use super::fate::EventFate;

/// By partition and consumer group: what has come from there.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources(BTreeMap<(u32, String), Arrived>);

#[derive(Clone, Debug, Default)]
struct Arrived {
    /// Places in the ready sequence of the source.
    seqs: BTreeSet<u64>,
    /// The last delivery by which an event was refused: those before it are over.
    refused: BTreeMap<u64, Op>,
    /// All that the source has said of how far it was.
    said: Claims,
}

impl Sources {
    /// A delivery was brought from `source`, which has said how far it is; none is the result of one that was known.
    pub(super) fn came(
        &mut self,
        source: &Source,
        settled: GrantId,
        grant: GrantId,
        result: Option<&Published>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.forwarded += 1;
        let known = self.0.entry((source.partition, source.group.clone())).or_default();
        known.said.hear(settled);
        match result {
            None => {
                compared.fate(EventFate::ForwardedAgain);
                let is_over = known.refused.get(&grant.seq).is_some_and(|last| grant.op < *last);
                if !known.seqs.contains(&grant.seq) && !known.said.cover(grant) && !is_over {
                    let what =
                        format!("event {} of {source:?} never came, and is said to be known", grant.seq);
                    return Err(Broken::new("ForwardedOnce", what));
                }
            }
            // Its name was an earlier one's: that is as good.
            Some(Published::Accepted { .. } | Published::Duplicate { .. }) => {
                compared.fate(EventFate::Forwarded);
                if !known.seqs.insert(grant.seq) {
                    let what = format!("event {} of {source:?} is accepted twice", grant.seq);
                    return Err(Broken::new("ForwardedOnce", what));
                }
            }
            Some(Published::Refused(_)) => {
                let last = known.refused.entry(grant.seq).or_default();
                *last = grant.op.max(*last);
            }
        }
        Ok(())
    }
}
