//! The causes of the commands about jobs, of the options that events have, and of failure notices.

use chronon_broker::api::{
    AttemptReport, BackupRecord, GroupLimits, JobOptions, Request, Restore, TransactionRecord,
};
use chronon_core::types::{Blob, Nanos};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{
    CancelledEvent, CancelledStage, Delivery, EventPlace, EventsAnswer, EventsCommand, EventsQuery,
    EventsView, Holding, MemberId, Moved, MovedPortion, NewEvent, Notice, NoticeSubject, Scope, Settled,
    Settlement, Share, WrittenNotice,
};
use serde_json::{Value, json};

use super::super::super::names::MIX_TENANT_TOPIC;
use super::super::jobs::admits;
use super::super::ledger::{Cancellation, Limit};
use super::super::logs::{Content, Place, number_of};
use super::super::window::Window;
use super::Effects;

impl Effects<'_> {
    pub(super) fn job_command(&mut self, place: &Place, command: &EventsCommand, answer: &EventsAnswer) {
        let is_caused = match (command, answer) {
            (EventsCommand::CancelUnfinished { event, .. }, EventsAnswer::CancelledUnfinished(events)) => {
                self.note_cancelled(place, events);
                self.intents.any(|request| {
                    matches!(request, Request::CancelUnfinished(call) if call.topic == place.topic && call.event == *event)
                })
            }
            (EventsCommand::CancelAt { places, .. }, EventsAnswer::CancelledUnfinished(events)) => {
                self.note_cancelled(place, events);
                places.iter().all(|at| self.is_chosen_to_cancel(place, *at))
            }
            (EventsCommand::Limit { group, limits, share, is_copy, .. }, _) => {
                self.limited(place, (group, limits), *share, *is_copy)
            }
            (EventsCommand::MovePortions { group, change, .. }, EventsAnswer::Moved(moved)) => {
                if let Moved::Done(results) = moved {
                    for (amount, result) in change.amounts.iter().zip(results) {
                        self.check_portion(place, group, (change.round, amount.scope), result);
                    }
                }
                true
            }
            (EventsCommand::DeclareTasks { group, tasks, .. }, _) => self.intents.any(|request| {
                matches!(request, Request::DeclareTasks(call) if call.topic == place.topic && call.group == *group && call.tasks == *tasks)
            }),
            (EventsCommand::NoticePause { group, .. }, _) => group.starts_with(ENDPOINT_GROUP_PREFIX),
            (EventsCommand::Noticed { numbers, .. }, _) => {
                numbers.iter().for_each(|number| self.check_noticed(place, *number));
                true
            }
            (EventsCommand::Reserve { group, member, .. }, EventsAnswer::Reserved(deliveries)) => {
                deliveries.iter().all(|delivery| self.reserved(place, (group, *member), delivery))
            }
            (EventsCommand::RestoreResults { rows, .. }, _) => {
                rows.iter().all(|(_, group, result)| self.is_restored_result(place, group, result))
            }
            (EventsCommand::RestoreNotices { notices, .. }, _) => {
                self.ledger.restored_notices.extend(notices.iter().map(|notice| notice.message_id.clone()));
                notices.iter().all(|notice| self.is_in_a_restore(place, notice))
            }
            _ => unreachable!("the model knows {command:?} with {answer:?}"),
        };
        self.require(is_caused, || format!("partition {} has executed {command:?}", place.id));
    }

    /// Returns the options with which the current command has logged an event.
    pub(super) fn job_of(&self, event: &NewEvent) -> Option<&JobOptions> {
        self.jobs
            .iter()
            .find(|((name, payload), _)| *name == event.name && *payload == event.payload)
            .map(|(_, job)| job)
    }

    /// Checks that a published or staged event has the options that its publisher gave.
    pub(super) fn check_options(&mut self, event: &NewEvent) {
        let logged = self.job_of(event).cloned();
        let asked = self.intents.job_of(&event.payload);
        self.require(asked.as_ref().is_none_or(|asked| *asked == logged), || {
            format!("{event:?} has the options {logged:?} in place of {asked:?}")
        });
    }

    /// Checks that each report is with the settlement that its consumer gave it for.
    pub(super) fn reported(
        &mut self,
        place: &Place,
        (settlements, results): (&[Settlement], &[Settled]),
        reports: &[AttemptReport],
    ) {
        for report in reports {
            let settlement = &settlements[report.index as usize];
            let is_caused = self.intents.any(|request| {
                let Request::Settle(call) = request else { return false };
                call.membership.partition == place.id
                    && call.reports.iter().any(|sent| {
                        call.settlements.get(sent.index as usize) == Some(settlement)
                            && (&sent.trace, &sent.result) == (&report.trace, &report.result)
                    })
            });
            self.require(is_caused, || format!("{settlement:?} has got {report:?}"));
            if results[report.index as usize] == Settled::Done {
                self.ledger.reports.push(AttemptReport { index: 0, ..report.clone() });
            }
        }
    }

    /// Remembers the notices that the entry has queued.
    pub(in super::super) fn note_notices(&mut self) {
        for page in self.window.logs.notices(self.group) {
            let Some(place) = self.place(&page.log.topic) else { continue };
            for (number, notice, stored) in page.rows {
                let content = stored.and_then(|stored| self.window.logs.content(self.group, stored));
                let failed = if let Some(Content::Event(event)) = content { Some(*event) } else { None };
                self.ledger.notices.entry((place.id, number)).or_insert((notice, failed));
            }
        }
    }

    /// Returns true if the event is the notice of a failure that a partition has queued for this topic. Checks that
    /// it is published once.
    pub(super) fn is_notice(&mut self, place: &Place, event: &NewEvent) -> bool {
        let Some(key) = notice_key(&event.name.message_id) else { return false };
        let Some((notice, failed)) = self.ledger.notices.get(&key) else { return false };
        let body: Value = serde_json::from_slice(event.payload.as_slice()).unwrap_or_default();
        let source = self.window.logs.place(key.0).expect("the partition has existed");
        // The event may have been removed before the broker read it.
        let names_event = body["id"].is_null()
            || failed.as_ref().is_none_or(|failed| {
                !is_marked(&failed.meta)
                    && body["id"] == json!(failed.name.message_id)
                    && body["flow"] == json!(failed.flow())
            });
        let is_true = notice.target == place.topic
            && body["topic"] == json!(source.topic)
            && is_marked(&event.meta)
            && describes(&body, notice)
            && names_event;
        let is_new = self.ledger.noticed.insert((key, number_of(place.id)));
        let versions = self.window.logs.all_versions(&place.topic);
        let keeps_ids = versions
            .iter()
            .map(|entry| &entry.topic.config)
            .all(|config| config.dedup_window > Nanos::from_secs(3600) && config.dedup_ids_max > 1000);
        self.findings.check("NoticeOnce", is_new || !keeps_ids, || {
            format!("expected one notice of a failure, but topic {} has accepted {body} again", place.topic)
        });
        is_true
    }

    fn note_cancelled(&mut self, place: &Place, events: &[CancelledEvent]) {
        let rows = self.window.kept(place, "").concat();
        for event in events {
            let row = rows.iter().find(|(row, _)| row.offset == event.offset);
            let seq = row.filter(|_| event.stage != CancelledStage::Scheduled).map(|(row, _)| row.seq);
            self.ledger.cancellations.push(Cancellation {
                at: self.now,
                partition_id: place.id,
                event: *event,
                seq,
            });
        }
    }

    /// Returns true if the event at this place matches the filter of a bulk cancel, or is gone.
    fn is_chosen_to_cancel(&self, place: &Place, at: EventPlace) -> bool {
        let found = match at {
            EventPlace::Scheduled { due_ms, offset } => {
                let mut rows = self.window.scheduled(place).into_iter().flatten();
                rows.find(|row| (row.due_ms, row.offset) == (due_ms, offset)).map(|row| (due_ms, row.stored))
            }
            EventPlace::Ready(seq) => self.window.kept_at(place, seq).map(|row| (row.due_ms, row.stored)),
        };
        let Some((due_ms, stored)) = found else { return true };
        let content = self.window.logs.content(place.group, stored).expect("the log has the event");
        let is_planned = matches!(at, EventPlace::Scheduled { .. })
            && self
                .window
                .schedules(place)
                .iter()
                .all(|views| views.iter().any(|view| content.is_planned_by(view)));
        !is_planned
            && self.intents.any(|request| {
                let Request::CancelMatching(call) = request else { return false };
                call.topic == place.topic
                    && !call.dry_run
                    && admits(&call.filter, due_ms, &content) != Some(false)
            })
    }

    /// Records limits. Returns true if a call has asked for them, a split copies them, or they are a tenant's defaults.
    fn limited(
        &mut self,
        place: &Place,
        (group, limits): (&String, &GroupLimits),
        share: Share,
        is_copy: bool,
    ) -> bool {
        let of_tenant =
            GroupLimits { flow_concurrency: Some(8), jitter_percent: Some(20), ..GroupLimits::default() };
        let is_caused = if is_copy && place.topic == MIX_TENANT_TOPIC && *limits == of_tenant {
            group == "endpoint:origin"
        } else if is_copy {
            let mut earlier = self.ledger.limits.iter();
            earlier
                .any(|known| number_of(known.partition_id) == number_of(place.id) && known.is(group, limits))
        } else {
            self.intents.any(|request| {
                let Request::SetGroupLimits(call) = request else { return false };
                (&call.topic, &call.group, &call.limits) == (&place.topic, group, limits)
            })
        };
        let limit = Limit {
            at: self.now,
            partition_id: place.id,
            group: group.clone(),
            limits: limits.clone(),
            share,
        };
        self.ledger.limits.push(limit);
        let versions = self.window.logs.all_versions(&place.topic);
        let is_count =
            versions.iter().any(|entry| share.count <= entry.layout.planned_count(entry.topic.partitions));
        is_caused && share.position == place.position() && share.position < share.count && is_count
    }

    /// Checks that a partition gets more of a limit only if the whole topic then stays within it.
    fn check_portion(
        &mut self,
        place: &Place,
        group: &str,
        (round, scope): (u64, Scope),
        moved: &MovedPortion,
    ) {
        let MovedPortion { before, after, .. } = moved;
        let logs = self.window.logs;
        let entry =
            logs.catalog().topic(&place.topic).filter(|entry| entry.topic.number == number_of(place.id));
        let holding = |other: Place| {
            let topic = other.name.clone();
            let query =
                EventsQuery::Holdings { topic, group: group.to_owned(), scopes: vec![scope], loans_from: 0 };
            match Window::present(logs).views(&other, &query).pop()? {
                EventsView::Holdings(holdings) => Some((holdings.round, holdings.scopes[0])),
                _ => None,
            }
        };
        let (rounds, holdings): (Vec<u64>, Vec<Holding>) =
            entry.into_iter().flat_map(|entry| logs.open_places(entry)).filter_map(holding).unzip();
        // A call that changes the limits reaches the partitions one after the other.
        if holdings.iter().any(|other| (other.concurrency, other.rate) != (after.concurrency, after.rate)) {
            return;
        }
        // A limit counts the earlier deliveries of all partitions only once the call that sets it has returned.
        let has_latecomer = rounds.iter().any(|other| *other < round);
        let is_being_set = self.intents.any(|request| {
            matches!(request, Request::SetGroupLimits(call) if call.topic == place.topic && call.group == group)
        });
        let counted_open = |other: &Holding| if has_latecomer && is_being_set { 0 } else { other.open };
        let slots: u64 =
            holdings.iter().map(|other| counted_open(other).max(other.portion.slots.into())).sum();
        let units: u32 = holdings.iter().map(|other| other.portion.rate_units).sum();
        let holds = (after.portion.slots <= before.slots
            || after.concurrency.is_none_or(|most| slots <= u64::from(most)))
            && (after.portion.rate_units <= before.rate_units
                || after.rate.is_none_or(|rate| units <= rate.units()));
        self.findings.check("LimitsDivided", holds, || {
            format!("expected the partitions of group {group} to stay within the limits of {scope:?}, but they have {holdings:?}")
        });
    }

    /// Checks that a partition drops a notice only once it is published, or if it is about another notice.
    fn check_noticed(&mut self, place: &Place, number: u64) {
        let key = match self.ledger.notices.get(&(place.id, number)) {
            Some((Notice { subject: NoticeSubject::Restored(written), .. }, _)) => {
                notice_key(&written.message_id).expect("a backup has the ids of notices")
            }
            _ => (place.id, number),
        };
        let is_published = self.ledger.noticed.iter().any(|(known, _)| *known == key);
        let known = self.ledger.notices.get(&key);
        let is_of_notice =
            known.is_some_and(|(_, failed)| failed.as_ref().is_some_and(|event| is_marked(&event.meta)));
        self.findings.check("NoticeOnce", is_published || is_of_notice, || {
            format!(
                "expected partition {} to keep {known:?} until it is published, but it has dropped it",
                place.id
            )
        });
    }

    fn is_restored_result(&self, place: &Place, group: &str, result: &Blob) -> bool {
        let has_it = |record: &BackupRecord| {
            matches!(record, BackupRecord::Event(saved)
                if saved.topic == place.topic && saved.results.iter().any(|(giver, given)| giver == group && given == result))
        };
        self.intents
            .any(|request| matches!(request, Request::Restore(call) if call.records.iter().any(has_it)))
    }

    fn is_in_a_restore(&self, place: &Place, notice: &WrittenNotice) -> bool {
        let is_its_record = |record: &BackupRecord| matches!(record, BackupRecord::Notice(saved) if saved.topic == place.topic && saved.notice == *notice);
        self.intents.any(
            |request| matches!(request, Request::Restore(call) if call.records.iter().any(is_its_record)),
        )
    }

    /// Records a reservation. Returns true if a restored transaction acknowledges its event.
    fn reserved(&mut self, place: &Place, (group, member): (&String, MemberId), delivery: &Delivery) -> bool {
        let content = self.window.logs.content(place.group, delivery.stored).expect("the log has the event");
        self.ledger.reserved.insert((place.id, member, delivery.grant.seq), content.payload().to_vec());
        self.intents.any(|request| {
            let Request::Restore(call) = request else { return false };
            saved_acks(call)
                .any(|(_, saved_group, payload)| saved_group == group && payload == content.payload())
        })
    }
}

/// Returns the transaction, the consumer group and the event's payload of each acknowledgement in a backup.
pub(in super::super) fn saved_acks(call: &Restore) -> impl Iterator<Item = (&String, &String, &[u8])> {
    call.records.iter().filter_map(|record| {
        let BackupRecord::Transaction(TransactionRecord::Ack { id, ack }) = record else { return None };
        call.records.iter().find_map(|record| match record {
            BackupRecord::Event(saved)
                if (saved.partition_id, saved.offset) == (ack.partition_id, ack.offset) =>
            {
                Some((id, &ack.group, saved.event.payload.as_slice()))
            }
            _ => None,
        })
    })
}

/// Reads the partition and the number from the message id of a notice.
pub(in super::super) fn notice_key(message_id: &str) -> Option<(i32, u64)> {
    let mut parts = message_id.strip_prefix("notice:")?.split(':');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

fn describes(body: &Value, notice: &Notice) -> bool {
    let has_subject = match notice.subject {
        NoticeSubject::DeadLetter { seq, offset, attempts } => {
            json!([body["type"], body["seq"], body["offset"], body["attempts"]])
                == json!(["dead_letter", seq, offset, attempts])
        }
        NoticeSubject::PausedEndpoint => body["type"] == "endpoint_paused",
        NoticeSubject::Restored(_) => unreachable!("a restored notice has the id of the original"),
    };
    has_subject && body["group"] == json!(notice.group) && body["reason"] == json!(notice.why)
}

/// Returns true for the meta of a notice.
pub(in super::super) fn is_marked(meta: &[(String, String)]) -> bool {
    meta.iter().any(|(key, _)| key == "chronon-notice")
}
