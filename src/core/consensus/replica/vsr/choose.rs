//! Chooses a new view's log from a quorum of `DoViewChange` messages
//! (`docs/internals/consensus.md`, rules 5 and 6).
//!
//! The canonical headers are those of the highest log view. Replicas with the same log view hold
//! prefixes of one log, so the longest of them contains every op that this view can have committed.
//! An op above the highest known commit may have no copy anywhere. It is dropped, together with all
//! later ops, once enough nacks prove that no quorum ever held it.

use alloc::vec::Vec;

use crate::consensus::DoViewChange;
use crate::types::{EntryHeader, Mark, Marks, Op, Quorums};

/// The decision that the messages received so far allow.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::consensus::replica) enum Choice {
    /// More messages are needed, either for a quorum or to decide about an op without a copy.
    Wait,
    /// The view starts with this log.
    Log(ChosenLog),
}

/// The log with which a view starts.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::consensus::replica) struct ChosenLog {
    /// Every op up to here is committed.
    pub commit: Op,
    /// Headers from a committed op up to the head, ascending.
    pub headers: Vec<EntryHeader>,
    /// Index of the replica that sent these headers.
    pub source: usize,
}

/// Chooses the log from the messages of one view. `messages` has one slot per voter.
pub(in crate::consensus::replica) fn choose(
    messages: &[Option<DoViewChange>],
    quorums: Quorums,
    marks: &mut dyn Marks,
) -> Choice {
    let heard = || messages.iter().enumerate().filter_map(|(replica, m)| m.as_ref().map(|m| (replica, m)));
    let count = u32::try_from(heard().count()).unwrap_or(0);
    if count < quorums.view_change() {
        return Choice::Wait;
    }
    let Some((source, canonical)) = heard().max_by_key(|(_, m)| (m.log_view, m.head())) else {
        return Choice::Wait;
    };
    let Some(commit) = heard().map(|(_, m)| m.commit).max() else { return Choice::Wait };
    assert!(canonical.head() >= commit, "the log of the highest log view holds every commit, here {commit}");

    if heard().any(|(_, m)| m.head() > canonical.head()) {
        marks.hit(Mark::ShorterLogChosen);
    }

    // Start at the commit. The new primary fetches everything up to it before adopting the log, so
    // at or below its commit only corrupt entries lack a payload.
    let from_commit = canonical.suffix.iter().map(|slot| slot.header).filter(|header| header.op() >= commit);
    let mut headers: Vec<EntryHeader> = from_commit.collect();
    for (index, header) in headers.iter().enumerate().filter(|(_, header)| header.op() > commit) {
        if heard().any(|(_, m)| m.holds(header)) {
            continue;
        }
        let nacks = u32::try_from(heard().filter(|(_, m)| m.nacks(header)).count()).unwrap_or(0);
        if nacks < quorums.nack() {
            return Choice::Wait;
        }
        marks.hit(Mark::NackTruncation);
        headers.truncate(index);
        break;
    }
    Choice::Log(ChosenLog { commit, headers, source })
}

impl DoViewChange {
    /// Returns the highest op of the sender's log.
    fn head(&self) -> Op {
        self.suffix.last().map_or(self.commit, |slot| slot.header.op())
    }

    fn holds(&self, header: &EntryHeader) -> bool {
        self.suffix.iter().any(|slot| slot.present && slot.header.hash() == header.hash())
    }

    /// Returns true if the sender certainly never acknowledged the entry: its log ends earlier, has
    /// a different entry at that op, or has only the header and sets the nack bit.
    fn nacks(&self, header: &EntryHeader) -> bool {
        match self.suffix.iter().find(|slot| slot.header.op() == header.op()) {
            Some(slot) if slot.header.hash() == header.hash() => slot.nack,
            Some(_) => true,
            None => header.op() > self.head(),
        }
    }

    /// Returns true if the suffix is a hash chain that starts at the commit, and the log view does
    /// not exceed the view.
    pub(in crate::consensus::replica) fn is_consistent(&self) -> bool {
        let links = self.suffix.windows(2).all(|pair| match pair {
            [below, above] => chains(&below.header, &above.header),
            _ => true,
        });
        links
            && self.suffix.first().is_some_and(|slot| slot.header.op() == self.commit)
            && self.log_view <= self.view
    }
}

/// Returns true if `above` directly follows `below` in the hash chain.
pub(in crate::consensus::replica) fn chains(below: &EntryHeader, above: &EntryHeader) -> bool {
    above.op() == below.op().next() && above.parent() == below.hash()
}
