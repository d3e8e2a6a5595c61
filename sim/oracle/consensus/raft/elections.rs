//! Checks votes and elections (Raft rules 1, 6 and 7): `VoteOnce`, `VoteDurable`, `VoteUpToDate`,
//! `ElectedByQuorum`, `PreVoteChangesNothing`, and Raft's form of `Undisturbed`.

use chronon_core::types::{NodeId, View};

use super::{LogEnd, RaftModel, Trigger, is_majority};
use crate::oracle::consensus::replication_commits::Group;
use crate::oracle::storage::shadow::{Broken, DurableLog};

impl RaftModel {
    /// Checks that `node` may enter `term`. The first replica in a term is a candidate.
    pub(super) fn check_new_term(
        &mut self,
        node: NodeId,
        term: View,
        trigger: Trigger,
        group: &Group,
    ) -> Result<(), Broken> {
        if self.named_leader(term).is_some() {
            return Ok(());
        }
        if trigger == Trigger::PreVote && !group.is_survivor(node) {
            let what = format!("expected a pre-vote to change no term, but the voter entered term {term}");
            return Err(Broken::new("PreVoteChangesNothing", what));
        }
        if self.entered.insert(term) { self.check_campaign(node, term, false, group) } else { Ok(()) }
    }

    /// Checks that a candidate has won a pre-vote, or is the target of a leadership transfer.
    pub(super) fn check_campaign(
        &mut self,
        node: NodeId,
        term: View,
        claims_transfer: bool,
        group: &Group,
    ) -> Result<(), Broken> {
        self.compared.add("Undisturbed", 1);
        let Some(process) = self.replicas.get(node).map(|replica| &replica.process) else { return Ok(()) };
        let has_granted = |voter| voter == node || process.pre_votes.get(voter) >= Some(&term);
        let has_won = group.is_survivor(node) || is_majority(self.voters(term), has_granted);
        if process.transferred >= term || has_won && !claims_transfer {
            return Ok(());
        }
        let needed = if claims_transfer { "TimeoutNow" } else { "TimeoutNow or the pre-votes of a majority" };
        let what = format!("expected this campaign for term {term} to follow {needed}, but it does not");
        Err(Broken::new("Undisturbed", what))
    }

    /// Checks that `node` may start to lead `term`.
    pub(super) fn check_elected(
        &mut self,
        node: NodeId,
        term: View,
        group: &mut Group,
    ) -> Result<(), Broken> {
        self.compared.add("ElectedByQuorum", 1);
        if group.was_led(term.get()) {
            let what =
                format!("expected term {term} to get a leader only once, but this node takes it up again");
            return Err(Broken::new("ElectedByQuorum", what));
        }
        let has_voted = |voter| {
            let is_told =
                self.replicas.get(node).is_some_and(|own| own.process.votes.get(voter) == Some(&term));
            is_told || voter == node && self.votes.get(&(term, node)) == Some(&node)
        };
        let is_elected = match self.named_leader(term) {
            Some(leader) => leader == node,
            None => is_majority(self.voters(term), has_voted) || group.is_survivor(node) && has_voted(node),
        };
        if is_elected {
            return group.elect(node, term.get());
        }
        let voters = self.voters(term);
        let what = format!(
            "expected the leader of term {term} to have the votes of a majority, but it has {} of {}",
            voters.iter().filter(|voter| has_voted(**voter)).count(),
            voters.len()
        );
        Err(Broken::new("ElectedByQuorum", what))
    }

    /// Checks a vote that `node` announces.
    pub(super) fn check_vote(
        &mut self,
        node: NodeId,
        term: View,
        candidate: NodeId,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        self.compared.add("LearnerNeverCounts", 1);
        if !self.voters(term).contains(&node) {
            let what = format!("expected only voters to vote, but this non-voter votes in term {term}");
            return Err(Broken::new("LearnerNeverCounts", what));
        }
        self.check_same_vote(node, term, Some(candidate))?;
        self.compared.add("VoteDurable", 1);
        let (stored, vote) = disk.map_or((0, None), |disk| (disk.durable_state().view, disk.vote));
        if (stored, vote) == (term.get(), Some(candidate)) {
            return Ok(());
        }
        let what = format!(
            "expected the vote for node {candidate} in term {term} to be durable before it is sent, but the \
             disk holds term {stored} with {}",
            describe(vote)
        );
        Err(Broken::new("VoteDurable", what))
    }

    /// Checks the vote in a hard state that became durable.
    pub(super) fn check_stored_vote(
        &mut self,
        node: NodeId,
        term: View,
        vote: Option<NodeId>,
    ) -> Result<(), Broken> {
        // A new replica passes through old terms without a vote. A second vote in one is still found.
        if vote.is_none() && Some(term) <= self.replicas.or_default(node).voted_before {
            return Ok(());
        }
        self.check_same_vote(node, term, vote)?;
        let Some(candidate) = vote else { return Ok(()) };
        self.votes.insert((term, node), candidate);
        if self.votes.get(&(term, candidate)) == Some(&candidate) {
            return Ok(());
        }
        let what = format!(
            "expected votes only for candidates, but the voter stored one for node {candidate}, which does \
             not stand in term {term}"
        );
        Err(Broken::new("PreVoteChangesNothing", what))
    }

    fn check_same_vote(&mut self, node: NodeId, term: View, vote: Option<NodeId>) -> Result<(), Broken> {
        self.compared.add("VoteOnce", 1);
        let Some(first) = self.votes.get(&(term, node)).filter(|first| Some(**first) != vote) else {
            return Ok(());
        };
        let what = format!(
            "expected the vote for node {first} in term {term} to be final, but {} replaces it",
            describe(vote)
        );
        Err(Broken::new("VoteOnce", what))
    }

    /// Checks that a candidate does not overstate its log.
    pub(super) fn check_claimed_log(
        &self,
        node: NodeId,
        claimed: LogEnd,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        let own = self.status(node).and_then(|status| self.log_end(status, group, disk));
        let Some((term, op)) = own.filter(|own| claimed > *own) else { return Ok(()) };
        let what = format!(
            "expected the candidate to name its last entry, op {op} of term {term}, but it claims op {} of \
             term {}",
            claimed.1, claimed.0
        );
        Err(Broken::new("VoteUpToDate", what))
    }

    /// Checks a granted pre-vote. Candidates with stale logs seldom get further than that.
    pub(super) fn check_pre_vote(&mut self, node: NodeId, candidate: NodeId) -> Result<(), Broken> {
        if self.replicas.or_default(node).process.stale_askers.get(candidate) != Some(&true) {
            return Ok(());
        }
        let what = format!("expected no pre-vote for a stale log, but node {candidate} got one");
        Err(Broken::new("VoteUpToDate", what))
    }

    /// Checks that the log of `node` is not ahead of that of the candidate that gets its vote.
    pub(super) fn check_up_to_date(
        &mut self,
        node: NodeId,
        term: View,
        candidate: NodeId,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        let (asked, theirs) = *self.replicas.or_default(node).requests.or_default(candidate);
        let own = self.status(node).and_then(|status| self.log_end(status, group, disk));
        let Some((theirs, own)) = theirs.zip(own).filter(|_| asked == term) else { return Ok(()) };
        self.compared.add("VoteUpToDate", 1);
        if theirs >= own {
            return Ok(());
        }
        let what = format!(
            "expected no vote for a stale log, but that of node {candidate} ends at op {} of term {}, and the \
             voter's at op {} of term {}",
            theirs.1, theirs.0, own.1, own.0
        );
        Err(Broken::new("VoteUpToDate", what))
    }
}

fn describe(vote: Option<NodeId>) -> String {
    vote.map_or_else(|| "no vote".to_owned(), |candidate| format!("a vote for node {candidate}"))
}
