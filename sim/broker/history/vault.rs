//! Checks the backups, replays and listings of [`VAULT`], whose events nobody finishes. They pin the
//! archive, so compaction moves them. One user writes and another reads, each one call at a time.
//!
//! [`VAULT`]: super::super::names::VAULT

use chronon_broker::api::{
    BackedUpEvent, BackupRecord, Fault, Item, Refused, Request, Response, StoredEvent,
};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{Due, EventData, Expires};

use super::super::names::NEVER_MS;
use super::findings::Findings;
use super::log_times::LogTimes;
use super::restores::Restores;
use crate::config::BrokerSetup;

#[derive(Clone, Default)]
pub(super) struct Vault {
    is_used: bool,
    events: SortedMap<String, Kept>,
    /// The records of the confirmed calls that configure the topic.
    settings: Vec<BackupRecord>,
    /// The events when the current read began.
    start: SortedMap<String, Kept>,
    listed: Vec<StoredEvent>,
    /// The latest backup, as the broker has sent it.
    taken: Vec<BackupRecord>,
    /// The backup that was restored.
    restored: Option<Vec<BackupRecord>>,
    /// The times of the entries that were committed during the last restore.
    restore_times: SortedSet<i64>,
    is_restoring: bool,
    /// True after a restore of a part of the backup.
    can_resume: bool,
    is_restore_checked: bool,
    is_compacted: bool,
    restores: Restores,
}

/// One event. The writer changes it at most once.
#[derive(Clone)]
struct Kept {
    event: EventData,
    is_accepted: bool,
    change: Option<Change>,
    is_changed: bool,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Change {
    Cancel,
    Move(Due),
}

impl Vault {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { is_used: setup.restore, ..Self::default() }
    }

    pub(super) fn compacted(&mut self) {
        self.is_compacted = true;
    }

    pub(super) fn committed(&mut self, at_ms: i64) {
        if self.is_restoring {
            self.restore_times.insert(at_ms);
        }
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if self.is_used {
            findings.check("UsersServed", self.is_restore_checked, || {
                "expected the operator to back up and restore a topic, but a call keeps failing".to_owned()
            });
        }
    }

    pub(super) fn asked(&mut self, request: &Request, logs: &LogTimes) {
        self.restores.asked(request, logs);
        match request {
            Request::ReplaceEvent(call) => {
                self.kept(&call.event.name.message_id).change = Some(Change::Move(call.event.due));
            }
            Request::Publish(call) => {
                let kept =
                    Kept { event: call.event.clone(), is_accepted: false, change: None, is_changed: false };
                self.events.entry(call.event.name.message_id.clone()).or_insert(kept);
            }
            Request::CancelEvents(call) => self.kept(&call.event.message_id).change = Some(Change::Cancel),
            Request::RescheduleEvents(call) => {
                self.kept(&call.event.message_id).change = Some(Change::Move(call.due));
            }
            Request::Restore(_) => self.is_restoring = true,
            Request::ListScheduled(call) if !call.page.is_empty() => {}
            Request::Backup(_) | Request::Replay(_) | Request::ListScheduled(_) => {
                self.start = self.events.clone();
                self.listed = Vec::new();
            }
            _ => {}
        }
    }

    pub(super) fn answered(
        &mut self,
        request: &Request,
        items: &[Item],
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        self.restores.answered(items, result, findings);
        match (request, result) {
            (Request::ReplaceEvent(call), Ok(_)) => self.kept(&call.event.name.message_id).is_changed = true,
            (Request::Publish(call), Ok(_)) => self.kept(&call.event.name.message_id).is_accepted = true,
            (Request::RescheduleEvents(call), Err(Refused::Invalid(Fault { why, .. })))
                if why.contains("expires_ts") =>
            {
                findings.check("ValidAccepted", false, || {
                    format!("expected a time to live to move with its event, but got: {why}")
                });
                self.kept(&call.event.message_id).change = None;
            }
            // The event is not scheduled any more, so an earlier call has changed it.
            (Request::CancelEvents(call), Ok(_) | Err(Refused::Invalid(_))) => {
                self.kept(&call.event.message_id).is_changed = true;
            }
            (Request::RescheduleEvents(call), Ok(_) | Err(Refused::Invalid(_))) => {
                self.kept(&call.event.message_id).is_changed = true;
            }
            (Request::Restore(call), Ok(_)) if !call.is_last => self.can_resume = true,
            (Request::Restore(_), Err(error)) => {
                findings.check(
                    "RestoreContinues",
                    !self.can_resume || !matches!(error, Refused::Invalid(_)),
                    || format!("expected an interrupted restore to resume, but got: {error}"),
                );
                // The reader deletes the topic, and starts again.
                self.can_resume = false;
                self.restore_times = SortedSet::new();
            }
            (Request::Restore(call), Ok(_)) => {
                self.is_restoring = false;
                self.check_file(&call.records, findings);
                self.restored = Some(self.taken.iter().map(without_progress).collect());
            }
            (Request::Backup(_), Ok(_)) => {
                let taken = items.iter().filter_map(|item| match item {
                    Item::Record(record) => Some((**record).clone()),
                    _ => None,
                });
                self.taken = taken.collect();
                let records =
                    self.taken.iter().map(|record| self.with_original_due(without_progress(record)));
                self.check_backup(&records.collect::<Vec<_>>(), findings);
            }
            (Request::Replay(_), Ok(_)) => self.check_replay(items, findings),
            (_, Ok(Response::ListScheduled(page))) => {
                self.listed.extend(page.rows.iter().cloned());
                if page.next.is_empty() {
                    self.check_listing(findings);
                }
            }
            (_, Ok(_)) => self.settings.extend(setting(request)),
            (_, Err(_)) => {}
        }
    }

    fn kept(&mut self, id: &str) -> &mut Kept {
        self.events.get_mut(id).expect("the writer changes only events that it has published")
    }

    /// Undoes the one change that a restore may make: a finished event that would be due after the restore
    /// becomes due at the restore.
    fn with_original_due(&self, mut record: BackupRecord) -> BackupRecord {
        if let (BackupRecord::Event(after), Some(restored)) = (&mut record, &self.restored)
            && let Some(before) = events_of(restored).iter().find(|of| of.event.name == after.event.name)
            && !before.endings.is_empty()
            && after.due_ms < before.due_ms
            && self.restore_times.contains(&after.due_ms)
        {
            after.due_ms = before.due_ms;
        }
        record
    }

    /// Checks the records of a file, also in the fields that a second backup need not repeat.
    fn check_file(&self, records: &[BackupRecord], findings: &mut Findings) {
        let mut indexes = 0..self.taken.len().max(records.len());
        let difference = indexes.find(|index| self.taken.get(*index) != records.get(*index));
        findings.check("RestoreEqualsBackup", difference.is_none(), || {
            let index = difference.unwrap_or_default();
            format!(
                "expected the file of a backup to have {:?}, but it has {:?}",
                self.taken.get(index),
                records.get(index)
            )
        });
    }

    fn check_backup(&mut self, records: &[BackupRecord], findings: &mut Findings) {
        let events = events_of(records);
        let shown: Vec<_> = events.iter().map(|of| (&of.event, of.due_ms)).collect();
        let stays = |kept: &Kept| kept.change != Some(Change::Cancel);
        self.check_events(("RestoreEqualsBackup", "a backup"), &shown, stays, findings);
        for of in &events {
            let published = self.events.get(&of.event.name.message_id).and_then(|kept| kept.event.expires);
            let expected = match published {
                Some(Expires::At(ms)) => (Some(ms), None),
                Some(Expires::After(ms)) => (Some(of.due_ms + ms as i64), Some(ms)),
                None => (None, None),
            };
            findings.check("RestoreEqualsBackup", (of.expires_ms, of.ttl_ms) == expected, || {
                format!("expected a backup to keep the expiry {published:?}, but it has {of:?}")
            });
        }
        for setting in &self.settings {
            findings.check("RestoreEqualsBackup", records.iter().any(|record| has(record, setting)), || {
                format!("expected a backup to have {setting:?}, but it does not")
            });
        }
        let Some(restored) = &self.restored else { return };
        let before = content(restored);
        let after = content(records);
        let difference = before.difference(&after).chain(after.difference(&before)).min();
        findings.check("RestoreEqualsBackup", difference.is_none(), || {
            format!(
                "expected a restored topic to equal its backup, but only one has {}",
                difference.map_or("", |of| of)
            )
        });
        self.is_restore_checked = true;
    }

    fn check_replay(&self, items: &[Item], findings: &mut Findings) {
        let events = items.iter().flat_map(|item| match item {
            Item::Replayed(events) => events.as_slice(),
            _ => &[],
        });
        let events = events.map(|(_, event)| event);
        let shown: Vec<_> =
            events.filter(|of| is_published(&of.event)).map(|of| (&of.event, of.due_ms)).collect();
        // The writer publishes these events with a due time long ago.
        let is_ready = |kept: &Kept| kept.event.due == Due::At(1);
        self.check_events(("ReadsComplete", "a replay"), &shown, is_ready, findings);
        findings.check("NotBeforeDue", shown.iter().all(|(_, due_ms)| *due_ms < NEVER_MS), || {
            "expected a replay to hold only events that are due, but it has a scheduled one".to_owned()
        });
    }

    fn check_listing(&self, findings: &mut Findings) {
        let rows = self.listed.iter().filter(|of| is_published(&of.event));
        // A moved event may appear at both of its places.
        let is_still = |id: &str| self.events.get(id).is_none_or(|kept| kept.change.is_none());
        let rows = rows.filter(|of| is_still(&of.event.name.message_id));
        let shown: Vec<_> = rows.map(|of| (&of.event, of.due_ms)).collect();
        let waits = |kept: &Kept| kept.change.is_none() && matches!(kept.event.due, Due::At(NEVER_MS..));
        self.check_events(("ReadsComplete", "a listing"), &shown, waits, findings);
    }

    /// Checks the events and due times that a read has shown. An event that was accepted before the
    /// read must appear if `is_required` holds for it.
    fn check_events(
        &self,
        (invariant, read): (&'static str, &str),
        shown: &[(&EventData, i64)],
        is_required: impl Fn(&Kept) -> bool,
        findings: &mut Findings,
    ) {
        let start = &self.start;
        let mut ids = SortedSet::new();
        for (event, due_ms) in shown {
            let id = &event.name.message_id;
            let is_changed = start.get(id).is_some_and(|before| before.is_changed);
            let kept = self.events.get(id).filter(|kept| is_same(&kept.event, event));
            let invariant = if self.is_compacted { "CompactionKeeps" } else { invariant };
            findings.check(invariant, kept.is_some(), || {
                format!("expected {read} to show event {id} as it was published, but it differs")
            });
            let Some(kept) = kept else { continue };
            let is_at = |due| !matches!(due, Due::At(ms) if ms != *due_ms);
            let is_true = match kept.change {
                Some(Change::Move(due)) if is_at(due) => true,
                _ => !is_changed && is_at(kept.event.due),
            };
            findings.check(invariant, ids.insert(id) && is_true, || {
                format!("expected {read} to show event {id} once and as it stands, but it is due at {due_ms}")
            });
        }
        for (id, _) in start.iter().filter(|(_, before)| before.is_accepted) {
            if is_required(&self.events[id]) {
                findings.check(invariant, ids.contains(id), || {
                    format!("expected {read} to show event {id}, but it is missing")
                });
            }
        }
    }
}

/// Removes the parts of a record that [`Restores`] checks, and that differ from one backup to the next.
fn without_progress(record: &BackupRecord) -> BackupRecord {
    let mut record = record.clone();
    match &mut record {
        BackupRecord::Event(record) => {
            record.event.take_field(|fields| &mut fields.origin);
        }
        BackupRecord::Topic { tokens, backup, .. } => {
            *tokens = None;
            *backup = None;
        }
        BackupRecord::SchedulePosition { after_ms, .. } => *after_ms = 0,
        _ => {}
    }
    record
}

/// Returns the records of published events.
fn events_of(records: &[BackupRecord]) -> Vec<&BackedUpEvent> {
    let events = records.iter().filter_map(|record| match record {
        BackupRecord::Event(record) => Some(record),
        _ => None,
    });
    events.filter(|record| is_published(&record.event)).collect()
}

/// Describes everything in a backup that a restore must keep.
fn content(records: &[BackupRecord]) -> SortedSet<String> {
    let events = events_of(records).into_iter().map(|of| {
        let BackedUpEvent { event, due_ms, expires_ms, ttl_ms, endings, .. } = of;
        format!("{:?}", (&event.name, due_ms, expires_ms, ttl_ms, endings))
    });
    let others = records.iter().filter(|of| !matches!(of, BackupRecord::Event(_) | BackupRecord::Ids { .. }));
    events.chain(others.map(|record| format!("{record:?}"))).collect()
}

/// Returns the record that stands for a call which configures the topic.
fn setting(request: &Request) -> Option<BackupRecord> {
    Some(match request.clone() {
        Request::AlterTopic(call) => BackupRecord::Limits(call),
        Request::PauseTopic(call) => BackupRecord::PausedTopic(call),
        Request::CreateGroup(call) => BackupRecord::Group(call),
        Request::PauseGroup(call) => BackupRecord::PausedGroup(call),
        // A backup lists the headers even if there are none.
        Request::SetEndpoint(mut call) => {
            call.headers.get_or_insert_default();
            BackupRecord::Endpoint(call)
        }
        Request::SetSchedule(call) => BackupRecord::Schedule(call),
        Request::PauseSchedule(call) => BackupRecord::PausedSchedule(call),
        _ => return None,
    })
}

/// Returns true if `record` reproduces `setting`. The calls of the setup give every option.
fn has(record: &BackupRecord, setting: &BackupRecord) -> bool {
    match (record, setting) {
        (BackupRecord::Schedule(of), BackupRecord::Schedule(asked)) => {
            let mut template = of.event.clone();
            let terms = template.take_field(|fields| &mut fields.schedule_terms).unwrap_or_default();
            let identity = template.take_field(|fields| &mut fields.origin);
            identity.is_some()
                && (&of.name, &of.cron, of.every_ms) == (&asked.name, &asked.cron, asked.every_ms)
                && (of.cron.is_empty() || of.zone == asked.zone)
                && terms.options == asked.options
                && is_same(&template, &asked.event)
        }
        _ => record == setting,
    }
}

fn is_same(one: &EventData, other: &EventData) -> bool {
    (&one.name, &one.ordering_key, &one.payload, &one.meta, &one.fields)
        == (&other.name, &other.ordering_key, &other.payload, &other.meta, &other.fields)
}

/// Returns false for an occurrence of a schedule.
fn is_published(event: &EventData) -> bool {
    !event.name.message_id.contains('@')
}
