//! The replies about Kafka's logs and groups, and about transactions.

use chronon_broker::api::{
    BeginTransaction, CommitOffsets, ConfigureLog, CreateLog, CreatedLog, DeleteKafkaGroup,
    DescribeKafkaGroup, DescribeLogs, EndKafkaTransaction, EndTransaction, Fetch, FetchFrom, Fetched,
    GrowLog, KafkaGroupState, ListOffset, LogDirectory, LogError, Produce, Refused, SoughtOffset, Staged,
    Transact, TransactionEnd, TruncateLog, Verdict,
};
use chronon_broker::records::{ID_HEADER, Record, Records, split_batch};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorQuery, KafkaGroup, Phase, PreparedTransaction, TopicPartition,
    TransactionKey,
};
use chronon_db::events::{Disposition, Settled, Settlement, StablePage, Stored};

use super::super::super::names::{BAD_SETTING, START_MS};
use super::super::ledger::Author;
use super::super::logs::{Place, number_of};
use super::super::rights::Viewer;
use super::Judge;

impl Judge<'_> {
    /// A cluster that is restored from a backup must repeat no id of a producer that still runs.
    pub(super) fn init_producer(&mut self, producer: Option<&(i64, i16)>) {
        let is_dated = producer.is_none_or(|(id, _)| *id > START_MS / 2 * 1000);
        self.expect(is_dated, || format!("an id that follows the time in microseconds, not {producer:?}"));
    }

    pub(super) fn describe_logs(&mut self, call: &DescribeLogs, directory: &LogDirectory) {
        let names: Vec<&String> = directory.topics.iter().map(|(name, _)| name).collect();
        match &call.topics {
            Some(asked) => {
                self.expect(asked.iter().eq(names.iter().copied()), || format!("no topics {names:?}"))
            }
            None => self.listed_topics(&names, Viewer::sees),
        }
        let domain = format!("{}.invalid", call.listener.as_deref().unwrap_or("kafka"));
        let is_of_listener = directory.nodes.iter().all(|(_, host, _)| host.is_empty() || *host == domain);
        self.expect(is_of_listener, || format!("addresses in {domain}, not {:?}", directory.nodes));
        let is_listed = |node| directory.nodes.iter().any(|(listed, ..)| *listed == node);
        for (name, routes) in &directory.topics {
            let is_true = match routes {
                Ok(routes) => {
                    self.known_topic(&routes.topic);
                    self.some_viewer(|viewer| viewer.sees(name))
                        && routes.partitions.len() == routes.topic.topic.partitions as usize
                        && routes.partitions.iter().flatten().all(|node| is_listed(*node))
                        && routes.partitions.iter().enumerate().all(|(position, online)| {
                            directory
                                .offline(&routes.topic, position)
                                .iter()
                                .all(|node| !online.contains(node))
                        })
                }
                Err(LogError::Refused(Refused::Denied(_))) => !self.all_viewers(|viewer| viewer.sees(name)),
                Err(_) => self.window.steady(name).is_none(),
            };
            self.expect(is_true && is_listed(directory.coordinator), || {
                format!("the routes of {name}, not {routes:?}")
            });
        }
    }

    pub(super) fn create_log(&mut self, call: &CreateLog, result: &Result<CreatedLog, LogError>) {
        let versions = self.window.versions(&call.topic);
        let is_true = match result {
            Ok(created) => {
                let is_stored =
                    versions.iter().flatten().any(|entry| entry.topic.partitions == created.partitions);
                call.partitions.is_none_or(|count| count == created.partitions)
                    && !has_bad_setting(&call.settings)
                    && versions.contains(&None)
                    && (call.validates_only || is_stored || !self.window.shows_every_change())
            }
            Err(LogError::Exists) => versions.iter().any(Option::is_some),
            Err(LogError::BadSetting(_)) => has_bad_setting(&call.settings),
            Err(_) => call.partitions == Some(0),
        };
        self.expect(is_true, || format!("a result that the catalog explains, not {result:?}"));
    }

    pub(super) fn configure_log(&mut self, call: &ConfigureLog, result: &Result<(), LogError>) {
        self.expect(result.is_err() == has_bad_setting(&call.settings), || format!("no {result:?}"));
        if result.is_err() || call.validates_only {
            return;
        }
        let is_stored = self.outcome().versions(&call.topic).into_iter().flatten().any(|entry| {
            let settings = &entry.layout.settings;
            let deletes = settings.get("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
            let age = settings.get("retention.ms").and_then(|ms| ms.parse().ok()).map(Nanos::from_millis);
            call.settings.iter().all(|(key, value)| settings.get(key) == value.as_ref())
                && (age.is_none() || entry.topic.config.retain_age == age.filter(|_| deletes))
        });
        self.expect_in_catalog(is_stored, || "the settings in the catalog".to_owned());
    }

    pub(super) fn grow_log(&mut self, call: &GrowLog, result: &Result<(), LogError>) {
        let versions = self.window.versions(&call.topic);
        let counts = || versions.iter().flatten().map(|entry| entry.topic.partitions);
        let is_true = match result {
            Ok(()) => {
                // The topic's deletion may have begun before the split ended.
                let is_deleted = versions.iter().skip_while(|version| version.is_none()).any(Option::is_none);
                counts().any(|count| count < call.partitions)
                    && (call.validates_only || is_deleted || counts().any(|count| count >= call.partitions))
            }
            Err(_) => counts().any(|count| count >= call.partitions),
        };
        self.expect(is_true, || format!("a result that the catalog explains, not {result:?}"));
    }

    pub(super) fn truncate_log(&mut self, call: &TruncateLog, result: &Result<u64, LogError>) {
        let Some(place) = self.place_at(&call.partition) else { return };
        let pages = self.window.pages(&place);
        let is_true = match result {
            Ok(start) => {
                *start >= call.below.unwrap_or(pages[0].end)
                    && pages.last().is_some_and(|page| page.start >= *start)
            }
            Err(_) => call.below > Some(pages[0].end),
        };
        self.expect(is_true, || format!("a result that the log explains, not {result:?}"));
    }

    pub(super) fn produce(&mut self, call: &Produce, results: &[Result<Option<u64>, LogError>]) {
        self.expect(results.len() == call.batches.len(), || {
            format!("a result for each batch, not {results:?}")
        });
        for (sent, result) in call.batches.iter().zip(results) {
            let mut verdicts = self.ledger.appends.get(sent.batch.bytes.as_slice()).into_iter().flatten();
            let is_logged = match result {
                Ok(offset) => verdicts.any(|(_, verdict)| *verdict == Ok(*offset)),
                // The broker refuses an old epoch and an invalid batch by itself.
                Err(_) => true,
            };
            self.expect(is_logged, || format!("a verdict from the log, not {result:?}"));
            // Only a topic with several partitions has another position than 0.
            if call.partition.1 > 0 && result.is_ok() {
                let records = Records::parse(&sent.batch.bytes.0).expect("the batch is valid");
                let is_routed = records.iter().all(|(_, record)| record.key.is_some() || !has_id(&record));
                self.expect(is_routed, || "a refusal of a record with an id and no key".to_owned());
            }
        }
    }

    pub(super) fn fetch(&mut self, call: &Fetch, results: &[Result<Fetched, LogError>]) {
        self.expect(results.len() == call.partitions.len(), || format!("a result for each, not {results:?}"));
        for (from, result) in call.partitions.iter().zip(results) {
            let topic = &from.partition.0;
            let Some(place) = self.place_at(&from.partition) else { continue };
            let pages = self.window.pages(&place);
            let is_outside =
                |page: &StablePage| !(page.start as i64..=page.end as i64).contains(&from.offset);
            let is_true = match result {
                Ok(fetched) => {
                    self.fetched(&place, &pages, from, fetched);
                    self.some_viewer(|viewer| viewer.fetches(topic)) && !pages.iter().all(is_outside)
                }
                Err(LogError::OutOfRange { .. }) => pages.iter().any(is_outside),
                Err(LogError::Refused(Refused::Denied(_))) => {
                    !self.all_viewers(|viewer| viewer.fetches(topic))
                }
                Err(error) => {
                    matches!(error, LogError::Refused(Refused::Unavailable(_) | Refused::Overloaded(_)))
                }
            };
            self.expect(is_true, || format!("a result that partition {} explains, not {result:?}", place.id));
        }
    }

    pub(super) fn list_offset(&mut self, call: &ListOffset, found: Option<(u64, i64)>) {
        let Some(place) = self.place_at(&call.partition) else { return };
        let pages = self.window.pages(&place);
        let times = self.lasting_times(&place, &pages);
        let is_record = |offset, at_ms| {
            pages.iter().any(|page| records_of(page).contains_key(&offset))
                && times.get(&offset).is_none_or(|ms| *ms == at_ms)
        };
        let is_true = match (call.sought, found) {
            (SoughtOffset::Start, Some((offset, _))) => pages.iter().any(|page| page.start == offset),
            (SoughtOffset::End, Some((offset, _))) => pages.iter().any(|page| page.end == offset),
            (SoughtOffset::StableEnd, Some((offset, _))) => {
                pages.iter().any(|page| page.stable_end == offset)
            }
            (SoughtOffset::Start | SoughtOffset::End | SoughtOffset::StableEnd, None) => false,
            (SoughtOffset::Since(since_ms), Some((offset, at_ms))) => {
                is_record(offset, at_ms)
                    && at_ms >= since_ms
                    && times.range(..offset).all(|(_, ms)| *ms < since_ms)
            }
            (SoughtOffset::Since(since_ms), None) => times.values().all(|ms| *ms < since_ms),
            (SoughtOffset::Newest, Some((offset, at_ms))) => {
                is_record(offset, at_ms) && times.values().all(|ms| *ms <= at_ms)
            }
            // A record of Kafka's first format has no timestamp.
            (SoughtOffset::Newest, None) => times.values().all(|ms| *ms < 0),
        };
        self.expect(is_true, || format!("an offset of partition {}, not {found:?}", place.id));
    }

    /// Returns the known timestamps of the records that all versions of a log have, by offset.
    fn lasting_times(&self, place: &Place, pages: &[StablePage]) -> SortedMap<u64, i64> {
        let records = records_of(&pages[0]);
        let time = |offset: u64| {
            let run = pages[0].runs.iter().rfind(|run| run.seq <= offset)?;
            self.window.logs.timestamp(place.group, records[&offset], run.due_ms)
        };
        lasting_offsets(pages).into_iter().filter_map(|offset| Some((offset, time(offset)?))).collect()
    }

    pub(super) fn commit_offsets(&mut self, call: &CommitOffsets, verdict: &Verdict<Vec<Verdict<()>>>) {
        let versions = self.window.kafka_groups(&call.group);
        let has_rival = self
            .intents
            .requests()
            .filter(|request| ["CommitOffsets", "DeleteOffsets"].contains(&request.name()))
            .count()
            > 1;
        let stored = call.offsets.iter().zip(verdict.iter().flatten()).filter(|(_, result)| result.is_ok());
        for ((partition, offset), _) in stored {
            let is_stored =
                versions.iter().flatten().any(|group| group.offsets.get(partition) == Some(offset));
            // Another command of the same entry may have replaced or removed the offset.
            let may_be_gone =
                has_rival || versions.contains(&None) || self.window.steady(&partition.0).is_none();
            self.expect(is_stored || may_be_gone, || format!("the offset of {partition:?} in the catalog"));
        }
    }

    pub(super) fn describe_kafka_group(
        &mut self,
        call: &DescribeKafkaGroup,
        state: Option<&KafkaGroupState>,
    ) {
        let is_true = self.window.kafka_groups(&call.group).contains(&state.map(|state| state.group.clone()));
        self.expect(is_true, || format!("a version of the group, not {state:?}"));
        let Some(state) = state else { return };
        let is_visible = self.some_viewer(|viewer| {
            state.group.topics.iter().all(|topic| viewer.sees_group(topic, &call.group))
        });
        self.expect(is_visible && (call.with_bounds || state.bounds.is_empty()), || format!("no {state:?}"));
        for (partition, bounds) in &state.bounds {
            let Some(place) = self.place_at(partition) else { continue };
            let is_true = self.window.pages(&place).iter().any(|page| (page.start, page.end) == *bounds);
            self.expect(is_true, || format!("the bounds of {partition:?}, not {bounds:?}"));
        }
    }

    pub(super) fn list_kafka_groups(&mut self, groups: &[KafkaGroup]) {
        let answers = self.window.coordinator(&CoordinatorQuery::GroupsAfter(String::new()));
        let page =
            |answer| if let Some(CoordinatorAnswer::Groups(page)) = answer { page } else { Vec::new() };
        let versions: Vec<Vec<KafkaGroup>> = answers.into_iter().map(page).collect();
        let is_true = groups.iter().all(|group| versions.iter().flatten().any(|known| known == group));
        let has = |page: &[KafkaGroup], name: &String| page.iter().any(|group| group.name == *name);
        let is_whole = !self.all_viewers(Viewer::is_unrestricted)
            || versions[0]
                .iter()
                .all(|group| has(groups, &group.name) || !versions.iter().all(|page| has(page, &group.name)));
        self.expect(is_true && is_whole, || format!("the groups of the coordinator, not {groups:?}"));
    }

    pub(super) fn delete_kafka_group(&mut self, call: &DeleteKafkaGroup, verdict: &Verdict<()>) {
        let versions = self.window.kafka_groups(&call.group);
        let was_idle =
            versions.iter().any(|group| group.as_ref().is_none_or(|group| group.members.is_empty()));
        self.expect(verdict.is_err() || was_idle, || "no deletion of a group that has members".to_owned());
    }

    pub(super) fn transact(&mut self, call: &Transact, staged: &Staged) {
        self.staged(call, staged);
        if staged.is_accepted() {
            let mut transactions =
                self.ledger.transactions.values().filter(|known| known.author == Author::Call(self.call.id));
            let is_visible = transactions.all(|known| known.is_visible(self.window.logs));
            self.expect(is_visible, || "every group to have applied the commit".to_owned());
        }
    }

    pub(super) fn staged(&mut self, work: &Transact, staged: &Staged) {
        self.expect(staged.events.len() == work.events.len() && staged.acks.len() == work.acks.len(), || {
            format!("a result for each part, not {staged:?}")
        });
        for ((_, event), receipt) in work.events.iter().zip(&staged.events) {
            self.logged_verdict(event.payload.as_slice(), receipt);
        }
        for (ack, _) in work.acks.iter().zip(&staged.acks).filter(|(_, result)| **result == Settled::Done) {
            let settlement = Settlement {
                seq: ack.grant.seq,
                attempt: ack.attempt,
                granted: ack.grant.op,
                disposition: Disposition::Ack,
            };
            self.logged_settlement(ack.membership.partition, ack.membership.member, &settlement);
        }
    }

    pub(super) fn begin_transaction(&mut self, call: &BeginTransaction) {
        let views = self.window.transactions(TransactionKey::Named(call.id.clone()));
        self.expect(views.iter().any(Option::is_some), || "the transaction in the catalog".to_owned());
    }

    pub(super) fn end_transaction(&mut self, call: &EndTransaction) {
        let phases: &[Phase] = match call.end {
            TransactionEnd::Prepare => &[Phase::Prepared, Phase::Committed, Phase::Aborted],
            TransactionEnd::Commit => &[Phase::Committed],
            TransactionEnd::Abort => &[Phase::Aborted, Phase::TimedOut],
        };
        self.ended(TransactionKey::Named(call.id.clone()), phases);
    }

    pub(super) fn end_kafka_transaction(&mut self, call: &EndKafkaTransaction, verdict: &Verdict<()>) {
        if verdict.is_ok() && call.commits {
            self.ended(TransactionKey::Kafka(call.transactional_id.clone()), &[Phase::Committed]);
        }
    }

    pub(super) fn list_prepared(&mut self, rows: &[PreparedTransaction]) {
        let versions = self.window.prepared();
        let may_decide = |viewer: &Viewer, row: &PreparedTransaction| {
            viewer.is_unrestricted()
                || row.owner.is_none()
                || viewer.0.as_ref().map(|(name, _)| name) == row.owner.as_ref()
        };
        let is_true = rows.iter().all(|row| {
            versions.iter().any(|page| page.contains(row))
                && self.some_viewer(|viewer| may_decide(viewer, row))
        });
        let is_owed = |row: &&PreparedTransaction| {
            versions.iter().all(|page| page.contains(row))
                && self.all_viewers(|viewer| may_decide(viewer, row))
        };
        let is_whole = versions[0].iter().filter(is_owed).all(|row| rows.contains(row));
        self.expect(is_true && is_whole, || format!("the prepared transactions of the caller, not {rows:?}"));
    }

    /// Checks that a transaction has reached one of `phases`, and that the effects of a commit are visible.
    fn ended(&mut self, key: TransactionKey, phases: &[Phase]) {
        let views = self.window.transactions(key).into_iter().flatten();
        let numbers: Vec<u64> =
            views.filter(|view| phases.contains(&view.phase)).map(|view| view.number).collect();
        self.expect(!numbers.is_empty(), || format!("the transaction to be {phases:?}"));
        if phases == [Phase::Committed] {
            let is_visible = |number: &u64| {
                self.ledger.transactions.get(number).is_none_or(|known| known.is_visible(self.window.logs))
            };
            let is_visible = numbers.is_empty() || numbers.iter().any(is_visible);
            self.expect(is_visible, || "every group to have applied the commit".to_owned());
        }
    }

    /// Checks the records of one partition: they are those of the log, and none is left out.
    fn fetched(&mut self, place: &Place, pages: &[StablePage], from: &FetchFrom, fetched: &Fetched) {
        let has_bounds = pages.iter().any(|page| {
            (page.start, page.stable_end, page.end) == (fetched.start, fetched.stable_end, fetched.end)
        });
        let has_bounds = has_bounds && fetched.topic_number == number_of(place.id);
        self.expect(has_bounds, || format!("the bounds of partition {}, not {fetched:?}", place.id));
        let stored: SortedMap<u64, Stored> = pages.iter().flat_map(records_of).collect();
        let mut offsets = Vec::new();
        let mut batches = fetched.batches.0.clone();
        while let Some(batch) = split_batch(&mut batches) {
            let records = Records::parse(&batch).expect("a broker sends valid batches");
            for (offset, record) in records.iter().filter(|(offset, _)| *offset >= from.offset) {
                let content =
                    stored.get(&(offset as u64)).and_then(|at| self.window.logs.content(place.group, *at));
                let is_true =
                    content.is_some_and(|content| content.payload() == record.value.unwrap_or_default());
                self.expect(is_true, || format!("the record at offset {offset} of partition {}", place.id));
                offsets.push(offset as u64);
            }
        }
        let is_owed = |offset: &u64| *offset as i64 >= from.offset && offsets.last() > Some(offset);
        let missing =
            lasting_offsets(pages).into_iter().filter(is_owed).find(|offset| !offsets.contains(offset));
        self.expect(missing.is_none() && offsets.is_sorted_by(|offset, next| offset < next), || {
            format!("each record once and in order, not {offsets:?}")
        });
    }

    pub(super) fn place_at(&self, (topic, position): &TopicPartition) -> Option<Place> {
        self.window.lasting_places(topic).into_iter().nth(*position as usize)
    }
}

fn has_id(record: &Record<'_>) -> bool {
    record.headers.iter().any(|(name, _)| name == ID_HEADER.as_bytes())
}

pub(super) fn has_bad_setting(settings: &[(String, Option<String>)]) -> bool {
    settings.iter().any(|(key, _)| key == BAD_SETTING)
}

/// Returns the position in the log of each record, by its offset.
fn records_of(page: &StablePage) -> SortedMap<u64, Stored> {
    let records = page.runs.iter().flat_map(|run| {
        (0..run.count)
            .map(|index| (run.seq + u64::from(index), Stored { item: run.stored.item + index, ..run.stored }))
    });
    records.collect()
}

fn lasting_offsets(pages: &[StablePage]) -> Vec<u64> {
    let versions: Vec<_> = pages.iter().map(records_of).collect();
    versions[0]
        .keys()
        .copied()
        .filter(|offset| versions.iter().all(|records| records.contains_key(offset)))
        .collect()
}
