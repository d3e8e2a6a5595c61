//! Checks the log with which a VSR view starts (`LogChosen`, rule 6).
//!
//! A wrong choice loses data only if the dropped entries were committed. This check needs no such luck: it judges each
//! choice by the `DoViewChange` messages that had reached the primary. The primary sends its own to nobody, so that one
//! counts as a nack of any entry, and as a log of any length.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::consensus::DoViewChange;
use chronon_core::node::GroupStatus;
use chronon_core::types::{EntryHeader, GroupInit, NodeId, Op, View};

use crate::oracle::storage::shadow::Broken;

#[derive(Clone, Debug)]
pub(in crate::oracle) struct LogChoices {
    voter_count: usize,
    /// The first view of the epoch, which starts without a view change.
    first_view: View,
    /// The view changes whose logs have not been judged yet.
    ballots: SortedMap<(View, NodeId), Ballot>,
    pub compared: u64,
}

/// The evidence of one replica in one view change.
#[derive(Clone, Debug, Default)]
struct Ballot {
    own_log_view: Option<View>,
    /// The first message of each sender. Later ones only mark more entries as present.
    heard: SortedMap<NodeId, DoViewChange>,
}

impl LogChoices {
    pub(in crate::oracle) fn new(init: &GroupInit) -> Self {
        let voter_count = init.voters.len();
        let first_view = View::new(1 + u64::from(init.group.get()) % voter_count as u64);
        Self { voter_count, first_view, ballots: SortedMap::new(), compared: 0 }
    }

    pub(in crate::oracle) fn enter(&mut self, voter_count: usize, first_view: View) {
        if first_view > self.first_view {
            *self = Self { voter_count, first_view, ballots: SortedMap::new(), compared: self.compared };
        }
    }

    pub(in crate::oracle) fn hear(&mut self, node: NodeId, from: NodeId, message: &DoViewChange) {
        let ballot = self.ballots.entry((message.view, node)).or_default();
        ballot.heard.entry(from).or_insert_with(|| message.clone());
    }

    pub(in crate::oracle) fn show(&mut self, node: NodeId, status: &GroupStatus) {
        if status.log_view < status.view {
            self.ballots.entry((status.view, node)).or_default().own_log_view = Some(status.log_view);
        }
    }

    /// Checks the headers of a `StartView` that `node` sends.
    pub(in crate::oracle) fn start(
        &mut self,
        node: NodeId,
        view: View,
        headers: &[EntryHeader],
    ) -> Result<(), Broken> {
        let ballot = self.ballots.remove(&(view, node));
        self.ballots.retain(|(other, _), _| *other > view);
        let Some(Ballot { own_log_view: Some(own_log_view), heard }) = ballot else { return Ok(()) };
        // The primary may have appended entries since its choice.
        let Some(head) = headers.iter().rfind(|header| header.view() < view) else { return Ok(()) };
        if view <= self.first_view || view.epoch() != self.first_view.epoch() {
            return Ok(());
        }
        self.compared += 1;
        let heard = Vec::from_iter(heard.values());
        if (Choice { voter_count: self.voter_count, own_log_view, heard: &heard, head }).is_justified() {
            return Ok(());
        }
        let logs = Vec::from_iter(
            heard.iter().map(|log| format!("op {} of log view {}", head_of(log), log.log_view)),
        );
        let what = format!(
            "expected view {view} to start with the newest log of a quorum, cut only at a nack quorum, but it ends at op \
             {} of view {}; its primary has log view {own_log_view}, and the logs that it has heard of end at {logs:?}",
            head.op(),
            head.view()
        );
        Err(Broken::new("LogChosen", what))
    }
}

struct Choice<'a> {
    voter_count: usize,
    own_log_view: View,
    heard: &'a [&'a DoViewChange],
    /// The last entry of the chosen log.
    head: &'a EntryHeader,
}

impl Choice<'_> {
    fn is_justified(&self) -> bool {
        let has_head =
            |log: &DoViewChange| log.suffix.iter().any(|slot| slot.header.hash() == self.head.hash());
        let sources = self.heard.iter().filter(|log| log.log_view >= self.own_log_view && has_head(log));
        let mut log_views =
            sources.filter(|log| self.may_end_here(log)).map(|log| log.log_view).chain([self.own_log_view]);
        log_views.any(|log_view| {
            let agrees = |log: &&&DoViewChange| {
                log.log_view < log_view || log.log_view == log_view && self.may_end_here(log)
            };
            let agreeing_count = 1 + self.heard.iter().filter(agrees).count();
            agreeing_count > self.voter_count / 2
        })
    }

    /// Returns true if `log` has no entry after the chosen head, or one that enough voters have never acknowledged.
    fn may_end_here(&self, log: &DoViewChange) -> bool {
        let Some(next) = log.suffix.iter().find(|slot| slot.header.op() == self.head.op().next()) else {
            return head_of(log) <= self.head.op();
        };
        let nacks = |log: &&&DoViewChange| match log
            .suffix
            .iter()
            .find(|slot| slot.header.op() == next.header.op())
        {
            Some(slot) => slot.nack || slot.header.hash() != next.header.hash(),
            None => head_of(log) < next.header.op(),
        };
        let nack_count = 1 + self.heard.iter().filter(nacks).count();
        !next.present && nack_count >= self.voter_count.div_ceil(2)
    }
}

fn head_of(log: &DoViewChange) -> Op {
    log.suffix.last().map_or(log.commit, |slot| slot.header.op())
}
