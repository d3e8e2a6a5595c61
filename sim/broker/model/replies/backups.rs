//! Judges access control, prepared transactions and dedicated groups in backups and restores.

use chronon_broker::api::{
    Backup, BackupRecord, Item, RecordOutline, Restore, RestoreProgress, SavedAck, TransactionRecord,
};
use chronon_broker::format::backup::{decode, encode, outline};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::Schema;
use chronon_db::catalog::access::{Identity, SavedAccess, Token};
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, Phase, TransactionKey};
use chronon_db::events::{EventsQuery, EventsView, Expires, NoticeSubject};
use chronon_db::model::Feature;

use super::super::super::names::is_modelled;
use super::super::effects::{is_marked, notice_key, saved_acks};
use super::super::logs::{Place, number_of};
use super::super::window::Window;
use super::Judge;
use crate::time::WorldTime;

impl Judge<'_> {
    /// Checks that a backup of all topics has the access state, and names each prepared transaction.
    pub(super) fn backup(&mut self, call: &Backup) {
        let mut parts = Vec::new();
        let mut ids = Vec::new();
        for item in &self.call.items {
            let Item::Record(record) = item else { continue };
            match &**record {
                BackupRecord::Access(part) => parts.push(part.clone()),
                BackupRecord::Transaction(
                    TransactionRecord::Prepared { id, .. } | TransactionRecord::LeftOut { id, .. },
                ) => ids.push(id),
                _ => {}
            }
        }
        self.saved_transactions(call);
        self.saved_notices();
        self.saved_contents();
        self.saved_results();
        self.saved_settings();
        if !call.topics.is_empty() {
            return self.expect(parts.is_empty(), || "no access state beside selected topics".to_owned());
        }
        let is_true = self.window.catalogs().any(|catalog| catalog.access.saved() == parts);
        self.expect(is_true, || format!("an access state of the cluster, not {parts:?}"));
        let page =
            |answer| if let Some(CoordinatorAnswer::Prepared(page)) = answer { page } else { Vec::new() };
        let pages: Vec<_> =
            self.window.coordinator(&CoordinatorQuery::PreparedAfter(0)).into_iter().map(page).collect();
        for row in pages[0].iter().filter(|row| pages.iter().all(|page| page.contains(row))) {
            self.expect(ids.contains(&&row.id), || format!("{row:?} in the backup"));
        }
    }

    /// Checks that the format of backup files keeps every field of a record.
    pub(super) fn survives_its_file(&mut self, record: &BackupRecord) {
        let bytes = encode(record);
        let read = decode(&bytes);
        let is_same = read.as_ref().is_ok_and(|read| format!("{read:?}") == format!("{record:?}"));
        let is_outlined = match (record, outline(&bytes)) {
            (BackupRecord::Topic { topic, .. }, found) => {
                matches!(found, Ok(RecordOutline::Topic(name)) if name == topic)
            }
            (BackupRecord::Event(saved), found) => {
                matches!(found, Ok(RecordOutline::Event { partition_id, offset })
                if (partition_id, offset) == (saved.partition_id, saved.offset))
            }
            (BackupRecord::Access(_), found) => matches!(found, Ok(RecordOutline::Access)),
            (_, found) => matches!(found, Ok(RecordOutline::Other)),
        };
        self.findings.check("Codec", is_same && is_outlined, || {
            format!(
                "expected a backup file to keep {record:?}, but it gives {read:?}, in outline {:?}",
                outline(&bytes)
            )
        });
    }

    /// Checks that each event is as its topic has accepted it, with its expiry.
    fn saved_contents(&mut self) {
        for record in self.call.backup_records() {
            let BackupRecord::Event(saved) = record else { continue };
            let is_same = self.ledger.has_accepted(&saved.topic, saved.event.payload.as_slice(), |copy| {
                let expiry = match copy.expires {
                    Some(Expires::At(ms)) => (Some(ms), None),
                    Some(Expires::After(ms)) => (Some(saved.due_ms + ms as i64), Some(ms)),
                    None => (None, None),
                };
                copy.name == saved.event.name
                    && copy.ordering_key == saved.event.ordering_key
                    && copy.meta == saved.event.meta
                    && expiry == (saved.expires_ms, saved.ttl_ms)
            });
            self.findings.check("RestoreEqualsBackup", is_same || !is_modelled(&saved.topic), || {
                format!("expected a backup to have events as they were accepted, but it has {saved:?}")
            });
        }
    }

    /// Checks that each event has the results that its partition had at some time during the call.
    fn saved_results(&mut self) {
        let window = self.window;
        for record in self.call.backup_records() {
            let BackupRecord::Event(saved) = record else { continue };
            let Some(place) = window.steady_place(saved.partition_id) else { continue };
            let is_newest = |view: &EventsView| matches!(view, EventsView::Schema(number) if Schema(*number).has(Feature::SafeDefaults));
            if saved.results.is_empty() && !window.views(&place, &EventsQuery::Schema).iter().all(is_newest) {
                continue;
            }
            let query = EventsQuery::Outcome { topic: place.name.clone(), offset: saved.offset };
            let is_true = window.views(&place, &query).into_iter().any(|view| match view {
                EventsView::Outcome(outcome) => outcome.results == saved.results,
                _ => saved.results.is_empty(),
            });
            self.findings.check("OutcomeKept", is_true, || {
                format!("expected a backup to have the results of its events, but it has {saved:?}")
            });
        }
    }

    /// Checks that a backup has the notices that have waited throughout the call, and only such as have waited in it.
    fn saved_notices(&mut self) {
        let window = self.window;
        let records = self.call.backup_records();
        for record in records.clone() {
            let BackupRecord::Topic { topic, .. } = record else { continue };
            let Some(entry) = window.steady(topic) else { continue };
            for place in window.logs.open_places(entry) {
                let key_of = |record: &BackupRecord| match record {
                    BackupRecord::Notice(saved)
                        if saved.topic == *topic && saved.position == place.position() =>
                    {
                        notice_key(&saved.notice.message_id)
                    }
                    _ => None,
                };
                let saved = Vec::from_iter(records.clone().filter_map(key_of));
                let versions = self.waiting_notices(&place);
                let is_lasting = |key: &&(i32, u64)| versions.iter().all(|keys| keys.contains(key));
                let is_owed = |key: &&(i32, u64)| {
                    self.ledger.notices.get(key).is_some_and(|(_, failed)| {
                        !failed.as_ref().is_some_and(|event| is_marked(&event.meta))
                    })
                };
                let owed =
                    Vec::from_iter(versions.iter().take(1).flatten().filter(is_lasting).filter(is_owed));
                let is_true = owed.iter().all(|key| saved.contains(key))
                    && saved.iter().all(|key| versions.iter().any(|keys| keys.contains(key)));
                self.findings.check("NoticeOnce", is_true, || {
                    format!("expected a backup to have the notices {owed:?} of partition {}, but it has {saved:?}", place.id)
                });
            }
        }
    }

    /// Returns the keys of a partition's notices in each of its states during the call.
    fn waiting_notices(&self, place: &Place) -> Vec<Vec<(i32, u64)>> {
        let query = EventsQuery::NoticesFrom { topic: place.name.clone(), number: 0 };
        let keys_in = |view| {
            let EventsView::Notices(Some(page)) = view else { return Vec::new() };
            let keys = page.rows.iter().filter_map(|(number, notice, _)| match &notice.subject {
                NoticeSubject::Restored(written) => notice_key(&written.message_id),
                _ => Some((place.id, *number)),
            });
            keys.collect()
        };
        self.window.views(place, &query).into_iter().map(keys_in).collect()
    }

    /// Checks that a backup has the acknowledgements of its transactions, and leaves none out without a cause.
    fn saved_transactions(&mut self, call: &Backup) {
        let mut acks = Vec::new();
        for item in &self.call.items {
            let Item::Record(record) = item else { continue };
            let BackupRecord::Transaction(record) = &**record else { continue };
            match record {
                TransactionRecord::Event { .. } => {}
                TransactionRecord::Ack { ack, .. } => acks.push(ack.clone()),
                TransactionRecord::Prepared { id, .. } => {
                    let saved = std::mem::take(&mut acks);
                    let (possible, lasting) = self.staged_acks(id);
                    let is_true = saved.iter().all(|ack| possible.contains(ack))
                        && lasting.iter().all(|ack| saved.contains(ack));
                    self.expect(is_true, || {
                        format!("the acknowledgements {lasting:?} of {id}, not {saved:?}")
                    });
                }
                TransactionRecord::LeftOut { id, reason } => {
                    // Only the text tells the causes apart.
                    let is_caused = !call.topics.is_empty() && reason.contains("outside");
                    self.expect(is_caused, || format!("transaction {id} to be saved, although {reason}"));
                }
            }
        }
    }

    /// Returns the acknowledgements that a transaction has held at some time during the call, and all the time.
    fn staged_acks(&self, id: &str) -> (Vec<SavedAck>, Vec<SavedAck>) {
        let mut possible = Vec::new();
        let mut lasting = Vec::new();
        let views = self.window.transactions(TransactionKey::Named(id.to_owned()));
        let Some(view) = views.into_iter().flatten().next_back() else { return (possible, lasting) };
        let window = self.window;
        let mut places = Vec::new();
        for entry in window.catalogs().flat_map(|catalog| catalog.topics.values()) {
            places.extend(window.logs.places(entry).into_iter().map(|place| (place.id, place)));
        }
        for place in SortedMap::from_iter(places).values() {
            let query = EventsQuery::StagedAcks { transaction: view.number, after: None };
            let own = |view| {
                let rows = if let EventsView::StagedAcks(rows) = view { rows } else { Vec::new() };
                let rows = rows
                    .into_iter()
                    .filter(|row| row.log.topic == place.name && row.log.id == number_of(place.id));
                rows.map(|row| SavedAck { group: row.group, partition_id: place.id, offset: row.offset })
                    .collect()
            };
            let versions: Vec<Vec<SavedAck>> = window.views(place, &query).into_iter().map(own).collect();
            if window.steady_place(place.id).is_some() {
                lasting.extend(
                    versions[0].iter().filter(|ack| versions.iter().all(|acks| acks.contains(ack))).cloned(),
                );
            }
            possible.extend(versions.concat());
        }
        (possible, lasting)
    }

    /// Checks that a restored transaction holds the restored events that it acknowledges.
    fn restored_acks(&mut self, call: &Restore, warning: &str) {
        for (id, group, payload) in
            saved_acks(call).filter(|(id, ..)| !warning.contains(&format!("transaction {id} ")))
        {
            let may_expire = call.records.iter().any(|record| {
                matches!(record, BackupRecord::Event(saved) if saved.event.payload.as_slice() == payload && saved.expires_ms.is_some())
            });
            let is_staged = self.ledger.restored_acks.contains(&(group.clone(), payload.to_vec()));
            if is_staged || !may_expire && !self.call.has_rival {
                self.findings.check("AcksRestored", is_staged, || {
                let payload = String::from_utf8_lossy(payload);
                format!("expected the restored transaction {id} to acknowledge {payload:?} for group {group}, but it does not")
            });
            }
        }
    }

    /// Checks that each part is in the cluster, unless the warning names it.
    pub(super) fn restored_or_named(&mut self, call: &Restore, progress: &RestoreProgress) {
        let warning = progress.warning().unwrap_or_default();
        self.restored_acks(call, &warning);
        let window = self.window;
        for record in &call.records {
            let (is_restored, subject) = match record {
                BackupRecord::Topic { topic, dedicated, .. } if !self.call.has_rival => {
                    let entry = window.logs.catalog().topic(topic);
                    self.expect(entry.is_some_and(|entry| entry.restore.is_none()), || {
                        format!("a finished topic, not {entry:?}")
                    });
                    (
                        entry.is_some_and(|entry| entry.layout.dedicated == *dedicated),
                        format!("topic {topic} shares"),
                    )
                }
                BackupRecord::Transaction(TransactionRecord::Event { id, event, .. }) => {
                    let is_staged = self.ledger.verdicts.get(event.payload.as_slice()).is_some();
                    let has_expired =
                        matches!(event.expires, Some(Expires::At(ms)) if ms <= *self.wall_ms.end());
                    (is_staged || has_expired, format!("transaction {id} "))
                }
                BackupRecord::Transaction(TransactionRecord::Prepared { id, owner }) => {
                    let first =
                        window.transactions(TransactionKey::Named(id.clone())).into_iter().flatten().next();
                    let is_prepared =
                        first.is_some_and(|view| view.phase == Phase::Prepared && view.owner == *owner);
                    (is_prepared, format!("transaction {id} "))
                }
                BackupRecord::Transaction(TransactionRecord::LeftOut { id, .. }) => {
                    (false, format!("transaction {id} "))
                }
                BackupRecord::Notice(saved) => (
                    self.ledger.restored_notices.contains(&saved.notice.message_id),
                    format!("failure notices of topic {} ", saved.topic),
                ),
                BackupRecord::Access(SavedAccess::Enabled) => {
                    // No warning excuses topics that anybody can read.
                    self.access_became(|access| access.is_enabled());
                    continue;
                }
                BackupRecord::Access(SavedAccess::Issuer(..)) => (
                    window.catalogs().any(|catalog| catalog.access.jwt_issuer().is_some()),
                    "issuer".to_owned(),
                ),
                BackupRecord::Access(SavedAccess::Identity { name, identity, allotment, tokens }) => {
                    tokens.iter().for_each(|token| self.restored_token(token, identity));
                    let is_whole = window.catalogs().any(|catalog| {
                        catalog.access.identities().get(name) == Some(identity)
                            && catalog.access.allotment(name) == *allotment
                            && tokens.iter().all(|token| catalog.access.token(&token.hash).is_some())
                    });
                    // Only a namesake or a revocation may stand in the way.
                    let mut history = Window { since: WorldTime::ZERO, ..window }.catalogs();
                    let has_existed = history.any(|catalog| catalog.access.identities().contains_key(name));
                    self.expect_in_catalog(has_existed, || format!("identity {name}"));
                    (is_whole || warning.contains("identities, tokens"), format!("identity {name} "))
                }
                _ => continue,
            };
            self.expect_in_catalog(is_restored || warning.contains(&subject), || {
                format!("{record:?} in the cluster, or in the warning {warning:?}")
            });
        }
    }

    /// Checks that a token has not returned after its revocation, or arrived under other rights.
    fn restored_token(&mut self, token: &Token, identity: &Identity) {
        let history = Window { since: WorldTime::ZERO, ..self.window }.catalogs();
        let mut presence: Vec<bool> =
            history.map(|catalog| catalog.access.token(&token.hash).is_some()).collect();
        presence.dedup();
        let arrivals = presence.iter().filter(|is_present| **is_present).count();
        self.expect(arrivals <= 1, || format!("{token:?} to stay revoked"));

        let mut catalogs = self.window.catalogs().enumerate();
        if let Some((1.., catalog)) =
            catalogs.find(|(_, catalog)| catalog.access.token(&token.hash).is_some())
        {
            let holder = catalog.access.identities().get(&token.identity);
            let is_same = holder
                .is_some_and(|known| known.is_admin == identity.is_admin && known.rights == identity.rights);
            self.expect_in_catalog(is_same, || {
                format!("{token:?} to keep its rights, not to get {holder:?}")
            });
        }
    }
}
