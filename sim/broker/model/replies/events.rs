//! The replies to calls that publish, change or describe the events of one id.

use chronon_broker::api::{
    BackedUpEvent, BackupRecord, CancelEvents, DescribeEvents, Described, Fate, FindEvents, FoundEvent,
    GetScheduled, InspectEvent, Inspected, Obstacle, Page, PublishBatch, Receipt, Refused, ReplaceEvent,
    Replaced, Request, RescheduleEvents, Rescheduled, Restore, RestoreProgress, StoredEvent,
    TransactionRecord,
};
use chronon_core::types::GroupId;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::catalog::access::Action;
use chronon_db::events::{
    AttemptOutcome, Due, EventData, EventName, EventStatus, EventsAnswer, EventsCommand, Expires, FateReport,
    Published, Stored,
};

use super::super::super::names::VAULT;
use super::super::intents::{own_meta, restores};
use super::super::logs::{Content, Place, number_of};
use super::super::refusals::is_scheduled;
use super::super::settings::has_limits;
use super::Judge;

impl Judge<'_> {
    pub(super) fn receipt(&mut self, event: &EventData, receipt: &Receipt) {
        self.logged_verdict(event.payload.as_slice(), receipt);
        if !receipt.was_cancelled {
            return;
        }
        let Some(place) = self.window.steady_place(receipt.partition_id) else { return };
        let is_cancelled = |report: &FateReport| report.statuses.event == EventStatus::Cancelled;
        let is_true =
            self.window.named(&place, &event.name).iter().any(|named| named.events.iter().all(is_cancelled));
        self.expect(is_true, || format!("`was_cancelled` only for a cancelled event, not in {receipt:?}"));
    }

    pub(super) fn logged_verdict(&mut self, payload: &[u8], receipt: &Receipt) {
        let verdicts = self.ledger.verdicts.get(payload).map_or(&[][..], Vec::as_slice);
        let is_logged = verdicts.iter().any(|(id, published)| {
            self.window.logs.shown_id(*id) == receipt.partition_id && *published == receipt.published
        });
        self.expect(is_logged, || format!("one of the logged verdicts {verdicts:?}, not {receipt:?}"));
    }

    pub(super) fn publish_batch(&mut self, call: &PublishBatch, results: &[Result<Receipt, Refused>]) {
        self.expect(results.len() == call.events.listed().len(), || {
            format!("a result for each event, not {results:?}")
        });
        let mut accepted = Vec::new();
        for ((topic, event), result) in call.events.listed().iter().zip(results) {
            match result {
                Ok(receipt) => {
                    self.receipt(event, receipt);
                    if let Published::Accepted { offset, .. } = receipt.published {
                        accepted.push((receipt.partition_id, &event.ordering_key, offset));
                    }
                }
                Err(refusal) => {
                    let is_caused = self.window.steady(topic).is_none();
                    self.expect(is_caused, || format!("a cause for {refusal:?}"));
                }
            }
        }
        for (index, (partition_id, key, offset)) in accepted.iter().enumerate() {
            let mut earlier =
                accepted[..index].iter().filter(|other| (other.0, other.1) == (*partition_id, *key));
            let is_in_order = key.is_empty() || earlier.all(|other| other.2 < *offset);
            self.expect(is_in_order, || format!("the order of the batch, not {accepted:?}"));
        }
    }

    pub(super) fn replace_event(&mut self, call: &ReplaceEvent, replaced: &Replaced) {
        // Another partition than the event's own needs no command to show that the id has fired.
        if call.rearms || !self.has_fired(&call.event.name, &replaced.receipt) {
            self.logged_verdict(call.event.payload.as_slice(), &replaced.receipt);
        }
        if matches!(replaced.receipt.published, Published::Accepted { .. }) {
            self.none_stays_scheduled(&call.topic, &call.event.name);
        }
    }

    /// Returns true if the receipt is a duplicate of an event of this name that was due and not cancelled.
    pub(super) fn has_fired(&self, name: &EventName, receipt: &Receipt) -> bool {
        let Published::Duplicate { offset } = receipt.published else { return false };
        let Some(place) = self.window.logs.place(receipt.partition_id) else { return false };
        let mut reports = self.window.named(&place, name).into_iter().flat_map(|named| named.events);
        reports.any(|report| {
            report.view.offset == offset
                && !matches!(report.statuses.event, EventStatus::Scheduled | EventStatus::Cancelled)
        })
    }

    pub(super) fn cancel_events(&mut self, call: &CancelEvents, offset: u64) {
        self.none_stays_scheduled(&call.topic, &call.event);
        self.logged_answer(&call.topic, &EventsAnswer::CancelledHolder { offset });
    }

    pub(super) fn reschedule_events(&mut self, call: &RescheduleEvents, moved: Rescheduled) {
        self.logged_answer(
            &call.topic,
            &EventsAnswer::Rescheduled { offset: moved.offset, due_ms: moved.due_ms },
        );
        for (place, report) in self.window.lasting_events(&call.topic, &call.event, is_scheduled) {
            let is_moved = self.acts(&place).any(|act| {
                matches!(act.command, EventsCommand::RescheduleHolder { due, .. } if due == call.due)
                    && matches!(act.answer, EventsAnswer::Rescheduled { offset, .. } if offset == report.view.offset)
            });
            self.expect(is_moved, || {
                format!("event {} of partition {} to move", report.view.offset, place.id)
            });
        }
    }

    pub(super) fn get_scheduled(&mut self, call: &GetScheduled, event: &StoredEvent) {
        self.expect(event.event.name == call.event, || format!("the named event, not {event:?}"));
        let Some(place) = self.place_of(&event.partition) else { return };
        let mut rows = self.window.scheduled(&place).into_iter().flatten();
        let row = rows.find(|row| (row.offset, row.due_ms) == (event.offset, event.due_ms));
        self.expect(row.is_some(), || format!("a scheduled event, not {event:?}"));
        if let Some(row) = row {
            self.same_content(&event.event, place.group, row.stored);
        }
    }

    pub(super) fn describe_events(&mut self, call: &DescribeEvents, described: &Described) {
        self.fates(&call.topic, &call.event, &described.events);
        let lasting_count = self.window.lasting_events(&call.topic, &call.event, |_| true).len();
        let most = if call.in_full { 16 } else { 1 };
        let is_whole = described.events.len() <= most
            && described.events.len() >= lasting_count.min(most)
            && (described.more || described.events.len() + described.others.len() >= lasting_count);
        self.expect(is_whole, || format!("{lasting_count} events, not {described:?}"));
    }

    pub(super) fn inspect_event(&mut self, call: &InspectEvent, inspected: &Inspected) {
        self.fates(&call.topic, &call.event, &inspected.fates);
        let first = &inspected.fates[0];
        let cancellation = inspected.trails[0].cancellation.as_ref();
        self.expect(cancellation.is_none() || first.report.statuses.event == EventStatus::Cancelled, || {
            format!("a cancel only of a cancelled event, not {inspected:?}")
        });
        // The log may have dropped a cancelled event.
        let is_optional = cancellation.is_some();
        self.expect(is_optional || inspected.event.is_some() == first.report.view.open.is_some(), || {
            format!("the content of a retained event, not {inspected:?}")
        });
        let cancelled_at = cancellation.map(|cancel| (cancel.due_ms, cancel.stored));
        if let Some(event) = &inspected.event
            && let Some((due_ms, stored)) = first.report.view.open.or(cancelled_at)
        {
            self.expect((event.offset, event.due_ms) == (first.report.view.offset, due_ms), || {
                format!("the first event, not {event:?}")
            });
            self.same_content(&event.event, first.partition.group, stored);
        }
    }

    pub(super) fn find_events(&mut self, call: &FindEvents, page: &Page<FoundEvent>) {
        for topic in self.window.logs.catalog().topics.keys() {
            let rows = Vec::from_iter(page.rows.iter().filter(|row| row.fate.partition.topic.name == *topic));
            let is_asked = *topic > call.page;
            for FoundEvent { partition_key, fate } in &rows {
                let is_allowed = is_asked && self.some_viewer(|viewer| viewer.may(Action::Read, topic, None));
                self.expect(is_allowed, || format!("no event of topic {topic}"));
                let is_wanted =
                    call.event.partition_key.is_empty() || call.event.partition_key == *partition_key;
                self.expect(is_wanted, || format!("no event under the partition key {partition_key}"));
                let name = EventName { partition_key: partition_key.clone(), ..call.event.clone() };
                self.fates(topic, &name, std::slice::from_ref(fate));
            }
            if rows.iter().all(|row| row.partition_key != call.event.partition_key)
                && is_asked
                && page.next.is_empty()
                && self.all_viewers(|viewer| viewer.may(Action::Read, topic, None))
            {
                self.fates(topic, &call.event, &[]);
            }
        }
    }

    pub(super) fn watched(&mut self, fate: &Fate) {
        let Request::WatchEvent(call) = &self.call.request else { unreachable!("only a watch has fates") };
        self.fate(&call.event, fate);
    }

    pub(super) fn restore(&mut self, call: &Restore, progress: &RestoreProgress) {
        // The restore that resumes it answers for its records.
        if !call.is_last {
            return;
        }
        self.restored_or_named(call, progress);
        // Under faults, the generator's next call may change its topic before this one ends.
        if !self.call.has_rival && (self.is_steady || restores(call, VAULT)) {
            self.restored_settings(call, progress);
        }
        let mut event_count = 0;
        for record in &call.records {
            if let BackupRecord::Limits(limits) = record
                && !self.call.has_rival
            {
                let config = self.window.logs.catalog().topic(&limits.topic).map(|entry| &entry.topic.config);
                let is_kept = config.is_some_and(|config| has_limits(config, limits));
                self.expect(is_kept, || format!("{limits:?} after the restore, not {config:?}"));
            }
            if let BackupRecord::Topic { topic, tokens: Some(mark), .. } = record
                && !self.call.has_rival
            {
                let base = self.window.logs.catalog().topic(topic).map(|entry| entry.token_base);
                self.expect(base >= Some(mark.highest), || {
                    format!("tokens above {mark:?}, not from {base:?}")
                });
            }
            // A staged event may count as expired.
            event_count +=
                u64::from(matches!(record, BackupRecord::Transaction(TransactionRecord::Event { .. })));
            let BackupRecord::Event(saved) = record else { continue };
            event_count += 1;
            // A schedule plans its future occurrences again.
            let may_be_left_out = saved.expires_ms.is_some() || !saved.planned_by.is_empty();
            let mut verdicts = self.ledger.verdicts.get(saved.event.payload.as_slice()).into_iter().flatten();
            let is_restored = verdicts.any(|(id, verdict)| {
                number_of(*id) > number_of(saved.partition_id)
                    && !matches!(verdict, Published::KeyMoved | Published::Refused(_))
            });
            self.expect(is_restored || may_be_left_out, || format!("the restore of {saved:?}"));
            if is_restored {
                self.restored_expiry(call, saved);
            }
            if is_restored && !self.call.has_rival {
                self.restored_apart(call, saved);
            }
        }
        self.expect(progress.events + progress.expired <= event_count, || {
            format!("at most {event_count} events, not {progress:?}")
        });
    }

    /// Checks that an event was not dropped as a duplicate of another event of the same backup.
    fn restored_apart(&mut self, call: &Restore, saved: &BackedUpEvent) {
        let Some(entry) = self.window.logs.catalog().topic(&saved.topic) else { return };
        let is_accepted = |saved: &BackedUpEvent| {
            let mut verdicts = self.ledger.verdicts.get(saved.event.payload.as_slice()).into_iter().flatten();
            verdicts.any(|(id, verdict)| {
                number_of(*id) == entry.topic.number && matches!(verdict, Published::Accepted { .. })
            })
        };
        let is_restored_namesake = |record: &BackupRecord| {
            matches!(record, BackupRecord::Event(other) if other.partition_id == saved.partition_id
                && other.event.name == saved.event.name
                && !other.event.allow_duplicate
                && is_accepted(other))
        };
        let must_stay = saved.expires_ms.is_none() && saved.planned_by.is_empty();
        let is_dropped = must_stay && !is_accepted(saved) && call.records.iter().any(is_restored_namesake);
        self.expect(!is_dropped, || format!("the restore of {saved:?} beside the other event of its id"));
    }

    /// Checks that a restored event keeps its expiry, and gets no new time to live once it was due.
    fn restored_expiry(&mut self, call: &Restore, saved: &BackedUpEvent) {
        let copies = self.ledger.events.get(saved.event.payload.as_slice()).into_iter().flatten();
        let mut copies =
            copies.filter(|(topic, _)| *topic == saved.topic).filter_map(|(_, event)| event.as_ref());
        // Other restores may have copied it too, with the times of their own backups.
        let is_again =
            |request: &&Request| matches!(request, Request::Restore(other) if restores(other, &saved.topic));
        if self.call.is_resumed || self.intents.requests().filter(is_again).count() > 1 {
            return;
        }
        let number = self.window.logs.catalog().topic(&saved.topic).map(|entry| entry.topic.number);
        let last =
            self.ledger.verdicts.get(saved.event.payload.as_slice()).and_then(|verdicts| verdicts.last());
        let is_its_copy =
            matches!(last, Some((id, Published::Accepted { .. })) if Some(number_of(*id)) == number);
        let Some(copy) = copies
            .rfind(|copy| is_its_copy && copy.name == saved.event.name && copy.due == Due::At(saved.due_ms))
        else {
            return;
        };
        let may_be_scheduled = saved.due_ms >= *self.wall_ms.start();
        // A repeated debounce stores the same event twice, and the copy may be that of either.
        let has_its_expiry = |record: &BackupRecord| {
            matches!(record, BackupRecord::Event(twin) if twin.topic == saved.topic
                && twin.event.payload == saved.event.payload
                && twin.due_ms == saved.due_ms
                && copy.expires == twin.expires_ms.map(Expires::At))
        };
        let is_kept = call.records.iter().any(has_its_expiry)
            || may_be_scheduled && copy.expires.is_some() && copy.expires == saved.ttl_ms.map(Expires::After);
        let is_occurrence = saved.event.name.message_id.contains('@');
        self.expect(is_kept || is_occurrence, || format!("the expiry of {saved:?}, not {:?}", copy.expires));
    }

    /// Checks that a reply has an event as the log has it, and without secrets.
    pub(super) fn same_content(&mut self, event: &EventData, group: GroupId, stored: Stored) {
        self.same_content_by("ReplyTrue", event, group, stored);
    }

    pub(super) fn same_content_by(
        &mut self,
        invariant: &'static str,
        event: &EventData,
        group: GroupId,
        stored: Stored,
    ) {
        let content = self.window.logs.content(group, stored);
        let is_same = match &content {
            Some(Content::Event(logged)) => {
                logged.payload == event.payload
                    && logged.name == event.name
                    && logged.ordering_key == event.ordering_key
                    && logged.expires == event.expires
                    && logged.job() == event.job()
                    && own_meta(&logged.meta) == own_meta(&event.meta)
            }
            Some(Content::Record(value)) => value == event.payload.as_slice(),
            None => false,
        };
        let has_secrets = event.fields.as_ref().is_some_and(|fields| {
            fields.webhook_headers.is_some()
                || fields.webhook_terms.as_ref().is_some_and(|terms| !terms.secret.is_empty())
        });
        self.expect_by(invariant, is_same, || {
            format!("the event at {stored:?} of group {group}, not {event:?}")
        });
        self.expect_by("SecretsHidden", !has_secrets, || {
            format!("an event without its secrets, not {event:?}")
        });
    }

    /// Checks that some partition of a topic has given this answer during the call.
    pub(super) fn logged_answer(&mut self, topic: &str, answer: &EventsAnswer) {
        if self.window.steady(topic).is_some() {
            let is_logged = self
                .window
                .places(topic)
                .iter()
                .any(|place| self.acts(place).any(|act| act.answer == *answer));
            self.expect(is_logged, || format!("an answer from the log, not {answer:?}"));
        }
    }

    fn none_stays_scheduled(&mut self, topic: &str, event: &EventName) {
        let left = self.window.lasting_events(topic, event, is_scheduled);
        self.expect_by("WithdrawnStays", left.is_empty(), || {
            format!("no earlier event to stay scheduled, as {left:?} does")
        });
    }

    /// Checks the first fates of a name. Scheduled events come first.
    fn fates(&mut self, topic: &str, event: &EventName, fates: &[Fate]) {
        fates.iter().for_each(|fate| self.fate(event, fate));
        let first = fates.first().map(|fate| fate.report.statuses.event);
        let is_known = !self.window.lasting_events(topic, event, |_| true).is_empty();
        let is_waiting = !self.window.lasting_events(topic, event, is_scheduled).is_empty();
        self.expect(
            (!is_known || first.is_some()) && (!is_waiting || first == Some(EventStatus::Scheduled)),
            || format!("the events of topic {topic}, scheduled ones first, not {fates:?}"),
        );
    }

    pub(super) fn fate(&mut self, event: &EventName, fate: &Fate) {
        let Some(place) = self.place_of(&fate.partition) else { return };
        let reports = self.window.named(&place, event).into_iter().flat_map(|named| named.events);
        let mut reports = reports
            .filter(|report| report.view == fate.report.view && report.attempts == fate.report.attempts);
        let is_true = reports.any(|report| self.has_statuses(&place, &report, &fate.report));
        self.expect_by("FateTrue", is_true, || {
            format!("a fate from the time of the call, not {:?}", fate.report)
        });
        self.attempts(&place.topic, event, &fate.report);

        let views = self.window.partitions(&place);
        let deliveries = fate.report.view.deliveries.iter().zip(&fate.report.statuses.deliveries);
        for (((name, _), status), obstacle) in deliveries.zip(&fate.obstacles) {
            let is_true = views.iter().flatten().any(|view| {
                let group = view.groups.iter().find(|group| group.name == *name);
                *obstacle
                    == match group {
                        _ if *status != EventStatus::Buffered => None,
                        _ if view.config.is_paused => Some(Obstacle::TopicPaused),
                        Some(group) if group.is_paused => Some(Obstacle::GroupPaused),
                        Some(group) if group.members == 0 => Some(Obstacle::NoConsumer),
                        _ => None,
                    }
            });
            self.expect(is_true, || format!("the obstacle for group {name}, not {obstacle:?}"));
        }
    }

    /// Checks that the attempts of endpoints have the statuses that their receivers gave.
    fn attempts(&mut self, topic: &str, event: &EventName, report: &FateReport) {
        let groups = report.view.deliveries.iter().zip(&report.attempts);
        let of_endpoints = groups.filter(|((name, _), _)| name.starts_with(ENDPOINT_GROUP_PREFIX));
        for attempt in of_endpoints.flat_map(|(_, attempts)| attempts) {
            let is_true = match attempt.status {
                Some(status) => {
                    let answer = (topic.to_owned(), event.message_id.clone(), attempt.number, status);
                    self.ledger.answers.contains(&answer)
                        && (attempt.outcome == AttemptOutcome::Succeeded) == (200..300).contains(&status)
                }
                None => !attempt.reason.starts_with("status "),
            };
            self.expect_by("AttemptsTrue", is_true, || {
                format!("an attempt that the receiver saw, not {attempt:?}")
            });
        }
    }

    /// Returns true if a reply has the statuses of a report, with the verdicts of the groups' filters.
    fn has_statuses(&self, place: &Place, logged: &FateReport, shown: &FateReport) -> bool {
        let content = logged.view.open.and_then(|(_, stored)| self.window.logs.content(place.group, stored));
        let statuses = logged.statuses.deliveries.iter().zip(&shown.statuses.deliveries);
        let are_deliveries_true =
            logged.view.deliveries.iter().zip(statuses).all(|((name, _), (logged, shown))| {
                self.window.groups(place, name).into_iter().any(|group| {
                    let is_passed_over = group
                        .zip(content.as_ref())
                        .is_some_and(|(group, content)| !content.passes(&group.options.filter));
                    *shown
                        == if is_passed_over && *logged != EventStatus::Skipped {
                            EventStatus::Filtered
                        } else {
                            *logged
                        }
                })
            });
        let is_unfiltered = logged.statuses.deliveries == shown.statuses.deliveries;
        are_deliveries_true && (logged.statuses.event == shown.statuses.event || !is_unfiltered)
    }
}
