//! A model of the auditor's topic. The auditor makes one call at a time, and gives the topic up after a
//! call with an unknown outcome, so every reply must equal the model's.

use std::fmt::Debug;

use chronon_broker::api::{Backfill, Claimed, Item, Receipt, Refused, Request, Response, StoredEvent};
use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};
use chronon_db::events::{Disposition, Due, EventData, EventStatus, Published, Rule, Settled};

use super::super::names::{HOUR_MS, NEVER_MS};
use super::findings::Findings;

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    topic: Topic,
    /// The last call that has failed, with the reason.
    failure: Option<String>,
    is_complete: bool,
}

#[derive(Clone, Default)]
struct Topic {
    /// The status of each event in the audited consumer group, by id.
    statuses: SortedMap<String, EventStatus>,
    /// The reason for each event's last failure.
    reasons: SortedMap<String, String>,
    /// The event at each partition and position.
    slots: SortedMap<(i32, u64), String>,
    /// The ids on the earlier pages of the current listing.
    listed: Vec<String>,
    is_idle_group_deleted: bool,
    schedules: Vec<(String, Rule)>,
    backfilled_hours: SortedSet<i64>,
}

impl Ledger {
    pub(crate) fn has_buffered(&self) -> bool {
        !self.topic.ids(EventStatus::Buffered).is_empty()
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        findings.check("UsersServed", self.is_complete, || {
            let failure = self.failure.as_deref().unwrap_or("its claims get nothing");
            format!("expected the auditor to finish with a topic, but {failure}")
        });
    }

    pub(crate) fn answered(
        &mut self,
        request: &Request,
        items: &[Item],
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        let mut call = Call { name: request.name(), findings };
        let is_invalid = matches!(request, Request::SetSchedule(set) if set.every_ms == 1);
        match result {
            Ok(response) => {
                call.expect("an invalid request", false, is_invalid);
                self.topic.apply(request, items, response, &mut call);
                self.is_complete |= matches!(response, Response::TransferLeader(()));
            }
            Err(Refused::Invalid(_)) if is_invalid => {}
            Err(error) => {
                // The operator may have removed the target of the transfer.
                let is_transient =
                    matches!(error, Refused::Unavailable(_) | Refused::Overloaded(_) | Refused::NotAMember)
                        || matches!(request, Request::TransferLeader(_));
                call.expect("the error", None, (!is_transient).then(|| error.to_string()));
                self.failure = Some(format!("its last failure was of {}: {error}", call.name));
            }
        }
    }
}

/// The call whose reply is being checked.
struct Call<'a> {
    name: &'static str,
    findings: &'a mut Findings,
}

impl Call<'_> {
    fn expect<T: Debug + PartialEq>(&mut self, what: &str, expected: T, got: T) {
        self.findings.check("RepliesFollow", expected == got, || {
            format!("expected {what} of the auditor's {} to be {expected:?}, but got {got:?}", self.name)
        });
    }

    fn expect_accepted(&mut self, receipt: Option<&Receipt>) {
        let is_accepted = receipt.is_some_and(|of| matches!(of.published, Published::Accepted { .. }));
        self.expect("the acceptance", true, is_accepted);
    }

    /// Returns the id of an event, which its payload must repeat.
    fn id(&mut self, event: &EventData) -> String {
        let id = event.name.message_id.clone();
        self.expect("a payload", id.as_str(), &String::from_utf8_lossy(event.payload.as_slice()));
        id
    }
}

impl Topic {
    fn apply(&mut self, request: &Request, items: &[Item], response: &Response, call: &mut Call<'_>) {
        match (request, response) {
            (Request::CreateTopic(_), _) => *self = Self::default(),
            (Request::Publish(asked), Response::Publish(receipt)) => {
                self.publish(&asked.event, Some(receipt), call)
            }
            (Request::PublishBatch(asked), Response::PublishBatch(receipts)) => {
                for (index, (_, event)) in asked.events.listed().iter().enumerate() {
                    self.publish(event, receipts.get(index).and_then(|of| of.as_ref().ok()), call);
                }
            }
            (Request::GetScheduled(asked), Response::GetScheduled(stored)) => {
                let got = (call.id(&stored.event), stored.due_ms);
                call.expect("the event", (asked.event.message_id.clone(), NEVER_MS), got);
            }
            (Request::ListEvents(asked), Response::ListEvents(page)) => {
                let rows = page.rows.iter().map(|row| &row.event).collect();
                self.list((asked.status, asked.limit), rows, &page.next, call);
            }
            (Request::DescribeEvents(_), Response::DescribeEvents(described)) => {
                let expected =
                    if self.is_idle_group_deleted { EventStatus::Processed } else { EventStatus::Ready };
                let got = described.events.iter().map(|fate| fate.report.statuses.event).collect();
                call.expect("the status", vec![expected], got);
            }
            (Request::DeleteGroup(_), _) => self.is_idle_group_deleted = true,
            (Request::SeekGroup(_), _) => {
                let due = self.statuses.values_mut().filter(|status| **status != EventStatus::Scheduled);
                due.for_each(|status| *status = EventStatus::Buffered);
            }
            _ => {
                self.apply_to_deliveries(request, response, call);
                self.apply_to_dead_letters(request, items, response, call);
                self.apply_to_schedules(request, response, call);
            }
        }
    }

    fn apply_to_deliveries(&mut self, request: &Request, response: &Response, call: &mut Call<'_>) {
        match (request, response) {
            (_, Response::Claim(Claimed { deliveries: claimed, .. })) => {
                for of in claimed {
                    let id = call.id(&of.event);
                    let before = self.statuses.insert(id.clone(), EventStatus::Open);
                    call.expect("a delivery's earlier status", Some(EventStatus::Buffered), before);
                    self.slots.insert((of.membership.partition, of.delivery.grant.seq), id);
                }
            }
            (Request::Settle(asked), Response::Settle(settled)) if settled.results == [Settled::Done] => {
                let id = self.slots[&(asked.membership.partition, asked.settlements[0].seq)].clone();
                // The group allows one attempt.
                if let Disposition::Nack { why, .. } = &asked.settlements[0].disposition {
                    self.reasons.insert(id.clone(), why.clone());
                    self.statuses.insert(id, EventStatus::Dead);
                } else {
                    self.statuses.insert(id, EventStatus::Processed);
                }
            }
            _ => {}
        }
    }

    fn apply_to_dead_letters(
        &mut self,
        request: &Request,
        items: &[Item],
        response: &Response,
        call: &mut Call<'_>,
    ) {
        match (request, response) {
            (Request::ListDead(asked), Response::ListDead(page)) => {
                let rows = page.rows.iter().map(|row| &row.event).collect();
                self.list((EventStatus::Dead, asked.limit), rows, &page.next, call);
            }
            (Request::GetDead(asked), Response::GetDead(dead)) => {
                let id = call.id(&dead.event.event);
                call.expect("the position", asked.letter.seq, dead.seq);
                call.expect("the reason", self.reasons.get(&id), Some(&dead.letter.why));
            }
            (Request::RedriveMatching(asked), _) => {
                let mut matching = self.ids(EventStatus::Dead);
                matching.retain(|id| self.reasons[id] == asked.why_contains);
                let count = matching.len() as u64;
                let last = items.iter().rev().find_map(|item| match item {
                    Item::Redriven(progress) => Some((progress.matched, progress.redriven)),
                    _ => None,
                });
                call.expect("the counts", Some((count, if asked.dry_run { 0 } else { count })), last);
                if !asked.dry_run {
                    self.statuses.extend(matching.into_iter().map(|id| (id, EventStatus::Buffered)));
                }
            }
            (_, Response::ResolveDead(count)) => {
                let dead = self.ids(EventStatus::Dead);
                call.expect("the count", dead.len(), *count as usize);
                self.statuses.extend(dead.into_iter().map(|id| (id, EventStatus::Discarded)));
            }
            _ => {}
        }
    }

    /// The auditor's only valid schedule is hourly.
    fn apply_to_schedules(&mut self, request: &Request, response: &Response, call: &mut Call<'_>) {
        match (request, response) {
            (Request::SetSchedule(asked), _) => {
                self.schedules = vec![(asked.name.clone(), Rule::Every { ms: HOUR_MS as u64 })];
            }
            (Request::DeleteSchedule(_), _) => self.schedules.clear(),
            (_, Response::ListSchedules(all)) => {
                let got =
                    all.iter().map(|row| (row.schedule.name.clone(), row.schedule.rule.clone())).collect();
                call.expect("the schedules", self.schedules.clone(), got);
            }
            (_, Response::TriggerSchedule(receipt)) => call.expect_accepted(Some(receipt)),
            (Request::Backfill(Backfill { from_ms, to_ms, .. }), Response::Backfill(got)) => {
                let hours = (from_ms + HOUR_MS - 1) / HOUR_MS..=to_ms / HOUR_MS;
                let (new, known): (Vec<_>, Vec<_>) =
                    hours.partition(|hour| self.backfilled_hours.insert(*hour));
                let got = (got.published as usize, got.duplicates as usize);
                call.expect("the new and the repeated occurrences", (new.len(), known.len()), got);
            }
            _ => {}
        }
    }

    fn publish(&mut self, event: &EventData, receipt: Option<&Receipt>, call: &mut Call<'_>) {
        call.expect_accepted(receipt);
        let status =
            if event.due == Due::At(NEVER_MS) { EventStatus::Scheduled } else { EventStatus::Buffered };
        self.statuses.insert(event.name.message_id.clone(), status);
    }

    /// Checks a page, and after the last one the whole listing.
    fn list(
        &mut self,
        (status, limit): (EventStatus, u32),
        rows: Vec<&StoredEvent>,
        next: &str,
        call: &mut Call<'_>,
    ) {
        call.expect("the excess rows", 0, rows.len().saturating_sub(limit as usize));
        self.listed.extend(rows.into_iter().map(|row| call.id(&row.event)));
        if next.is_empty() {
            let mut listed = std::mem::take(&mut self.listed);
            listed.order();
            call.expect(&format!("the {status:?} events"), self.ids(status), listed);
        }
    }

    fn ids(&self, status: EventStatus) -> Vec<String> {
        self.statuses.iter().filter(|(_, own)| **own == status).map(|(id, _)| id.clone()).collect()
    }
}
