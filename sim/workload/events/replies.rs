//! Updates the clients' knowledge from the replies, and checks that each reply fits its command.

use chronon_core::types::GroupId;
use chronon_db::events::{
    Disposition, Due, EventsAnswer, EventsCommand, GrantId, MemberId, Published, Settled,
};

use super::{EventClients, ONWARD, forwards, topic_of};
use crate::workload::variant_name;

impl EventClients {
    /// Handles a reply.
    ///
    /// # Errors
    /// If the reply does not match the command.
    pub(in crate::workload) fn answered(
        &mut self,
        group: GroupId,
        command: EventsCommand,
        answer: EventsAnswer,
    ) -> Result<(), String> {
        match (command, answer) {
            (EventsCommand::Attach { member, .. }, EventsAnswer::Attached { open, .. }) => {
                let known = self.members.entry((group, member)).or_default();
                known.is_attached = true;
                for grant in known.open.keys().copied().collect::<Vec<_>>() {
                    known.end(grant);
                }
                known.hear(&open);
                Ok(())
            }
            (EventsCommand::Claim { member, .. }, EventsAnswer::Claimed { granted, .. }) => {
                let known = self.members.entry((group, member)).or_default();
                known.is_attached = true;
                known.hear(&granted);
                Ok(())
            }
            (
                EventsCommand::Settle { topic, group: consumers, member, settlements, .. },
                EventsAnswer::Settled { results, granted, in_hand, .. },
            ) => {
                if consumers == ONWARD {
                    self.in_hand.insert((group, topic.clone()), in_hand);
                }
                if settlements.len() != results.len() {
                    return Err(format!(
                        "expected one result per ack or nack, {} in all, but got {}",
                        settlements.len(),
                        results.len()
                    ));
                }
                let known = self.members.entry((group, member)).or_default();
                for (settlement, result) in settlements.iter().zip(&results) {
                    let goes_on =
                        settlement.disposition == Disposition::InProgress && *result == Settled::Done;
                    if !goes_on {
                        known.end(GrantId { op: settlement.granted, seq: settlement.seq });
                    }
                    let is_given_up = match settlement.disposition {
                        Disposition::Term { .. } => true,
                        Disposition::Nack { .. } => {
                            (1..=settlement.attempt).contains(&self.limits.attempts_max)
                        }
                        Disposition::Ack
                        | Disposition::InProgress
                        | Disposition::Release
                        | Disposition::Postpone { .. } => false,
                    };
                    if is_given_up && *result == Settled::Done {
                        let dead = self.dead.entry((group, topic.clone(), consumers.clone())).or_default();
                        dead.insert(settlement.seq);
                    }
                }
                known.hear(&granted);
                Ok(())
            }
            (EventsCommand::Detach { member, .. }, EventsAnswer::Detached) => {
                self.members.remove(&(group, member));
                Ok(())
            }
            (EventsCommand::Forward { events, .. }, EventsAnswer::Forwarded(results))
                if events.len() == results.len() =>
            {
                // Tell the forwarding members, if they still exist.
                let is_theirs = |(of, member): &(GroupId, MemberId)| *of == group && forwards(*member);
                let came = events.iter().zip(&results);
                let came = came.filter(|(_, result)| {
                    !matches!(result, Some(Published::KeyMoved | Published::Refused(_)))
                });
                let came: Vec<GrantId> = came.map(|(forwarded, _)| forwarded.grant).collect();
                for (_, known) in self.members.iter_mut().filter(|(whose, _)| is_theirs(whose)) {
                    known.arrived.extend(came.iter().filter(|grant| known.open.contains_key(grant)));
                }
                Ok(())
            }
            (EventsCommand::Restore { events, .. }, EventsAnswer::Published(results))
                if events.len() == results.len() =>
            {
                Ok(())
            }
            (EventsCommand::Remember { names, .. }, EventsAnswer::Remembered(taken))
                if names.len() == taken.len() =>
            {
                Ok(())
            }
            (EventsCommand::Publish { topic, events }, EventsAnswer::Published(results))
                if events.len() == results.len() =>
            {
                let accepted = self.accepted.entry((group, topic)).or_default();
                accepted.extend(results.iter().filter_map(|result| match result {
                    Published::Accepted { offset, due_ms } => Some((*due_ms, *offset)),
                    _ => None,
                }));
                accepted.drain(..accepted.len().saturating_sub(ACCEPTED_KNOWN));
                for (event, result) in events.iter().zip(&results) {
                    if let (Due::In(0), Published::Accepted { due_ms, .. }) = (event.due, result) {
                        self.heard_ms.insert(group, *due_ms);
                    }
                }
                Ok(())
            }
            (
                EventsCommand::Recur { topic, .. } | EventsCommand::Pause { topic, .. },
                EventsAnswer::Recurs { revision, until_ms, .. },
            ) => {
                self.recurring.insert((group, topic), (revision, until_ms));
                Ok(())
            }
            (
                EventsCommand::Occur { topic, revision, events, .. },
                EventsAnswer::Occurred { until_ms, published },
            ) if events.len() == published.len() => {
                self.recurring.insert((group, topic), (revision, until_ms));
                Ok(())
            }
            (EventsCommand::Forget { topic, .. }, EventsAnswer::Forgotten { .. }) => {
                self.recurring.remove(&(group, topic));
                Ok(())
            }
            (
                EventsCommand::PauseGroup { topic, group: consumers, .. },
                EventsAnswer::GroupChanged { is_paused, .. },
            ) => {
                let paused = (group, topic, consumers);
                if is_paused {
                    self.paused.insert(paused)
                } else {
                    self.paused.remove(&paused)
                };
                Ok(())
            }
            (
                EventsCommand::DeleteGroup { topic, group: consumers, .. },
                EventsAnswer::GroupDeleted { .. },
            ) => {
                self.paused.remove(&(group, topic, consumers));
                Ok(())
            }
            (EventsCommand::Open { topic, config, id }, EventsAnswer::Opened) => {
                let known = self.topics.entry((group, topic)).or_default();
                *known = (*known).max((id, config.revision, config.is_paused));
                Ok(())
            }
            (EventsCommand::Close { topic, id }, EventsAnswer::Closed { .. }) => {
                let known = self.topics.entry((group, topic.clone())).or_default();
                *known = (*known).max((id + 1, 0, false));
                self.members.retain(|(of, member), _| *of != group || topic_of(*member) != topic);
                self.recurring.remove(&(group, topic));
                Ok(())
            }
            (EventsCommand::Carry { events, .. }, EventsAnswer::Carried(moved))
                if events.len() == moved.len() =>
            {
                Ok(())
            }
            (EventsCommand::AlterGroup { .. }, EventsAnswer::GroupChanged { .. })
            | (EventsCommand::MakeGroup { .. }, EventsAnswer::GroupMade)
            | (EventsCommand::Seek { .. }, EventsAnswer::Sought { .. })
            | (EventsCommand::CancelHolder { .. }, EventsAnswer::CancelledHolder { .. })
            | (EventsCommand::RescheduleHolder { .. }, EventsAnswer::Rescheduled { .. })
            | (EventsCommand::Redrive { .. } | EventsCommand::Discard { .. }, EventsAnswer::Revived(_))
            | (EventsCommand::Retain { .. }, EventsAnswer::Retained { .. }) => Ok(()),
            (command, answer) => Err(format!(
                "expected a matching reply to {}, but got {}",
                variant_name(&command),
                variant_name(&answer)
            )),
        }
    }

    /// Handles a rejection. A member whose settle or detach was rejected must attach again.
    pub(in crate::workload) fn refused(&mut self, group: GroupId, command: &EventsCommand) {
        if let EventsCommand::Settle { member, .. } | EventsCommand::Detach { member, .. } = command {
            self.members.remove(&(group, *member));
        }
    }
}

/// Number of accepted events per topic that are remembered for compaction.
const ACCEPTED_KNOWN: usize = 8;
