//! Judges each reply and item by the states that the cluster has had during its call.

mod access;
mod backups;
mod consumers;
mod events;
mod jobs;
mod kafka_tools;
mod listings;
mod logs;
mod saved_settings;
mod schedules;
mod topics;

use std::ops::RangeInclusive;

use chronon_broker::api::{Coverage, EventFilter, Item, Request, Response};

use super::super::history::Findings;
use super::call::{Call, Listing};
use super::intents::Intents;
use super::ledger::{Act, Ledger};
use super::logs::Place;
use super::refusals::is_malformed;
use super::rights::Viewer;
use super::window::Window;
pub(super) use listings::{continues_a_listing, owed_by_tail};

/// The check of one reply or item.
pub(super) struct Judge<'a> {
    pub call: &'a Call,
    pub window: Window<'a>,
    pub ledger: &'a Ledger,
    pub intents: &'a Intents,
    /// The bounds of the broker's wall clock during the call.
    pub wall_ms: RangeInclusive<i64>,
    /// The latest time that any machine's clock may have shown, and so any partition's.
    pub latest_wall_ms: i64,
    /// The callers as whom the broker may have admitted the call.
    pub viewers: Vec<Viewer>,
    /// True if no fault has struck, so that no command is repeated and no clock is wrong.
    pub is_steady: bool,
    pub findings: &'a mut Findings,
}

/// Matches every call with its reply. A new call does not compile until it has a rule.
macro_rules! rules {
    ($request:expr, $response:expr; $($call:ident($argument:pat, $reply:pat) => $rule:expr,)*) => {
        match $request {
            $(Request::$call($argument) => {
                let Response::$call($reply) = $response else { panic!("a reply is of its call's kind") };
                $rule
            })*
        }
    };
}

impl<'a> Judge<'a> {
    /// Checks a reply. Returns the listing so far, if another page follows.
    pub(super) fn reply(&mut self, response: &Response) -> Option<Listing> {
        let request = &self.call.request;
        self.expect(!is_malformed(request), || "a refusal of the invalid request".to_owned());
        let mut listing = None;
        rules! { request, response;
            CreateTopic(call, topic) => self.create_topic(call, topic),
            ListTopics(_, topics) => self.list_topics(topics),
            DescribeTopics(call, states) => self.describe_topics(call, states),
            AlterTopic(call, topic) => self.alter_topic(call, topic),
            PauseTopic(call, topic) => self.pause_topic(call, topic),
            DeleteTopic(call, counts) => self.delete_topic(call, *counts),
            SplitTopic(call, split) => self.split_topic(call, split),
            SelectPartition(call, selected) => self.selected(call.partition_id, selected),
            DescribePartitions(call, states) => self.describe_partitions(call, states),
            RunRetention(call, retained) => self.run_retention(call, *retained),

            Publish(call, receipt) => self.receipt(&call.event, receipt),
            PublishBatch(call, results) => self.publish_batch(call, results),
            ReplaceEvent(call, replaced) => self.replace_event(call, replaced),
            CancelEvents(call, offset) => self.cancel_events(call, *offset),
            RescheduleEvents(call, moved) => self.reschedule_events(call, *moved),
            GetScheduled(call, event) => self.get_scheduled(call, event),
            DescribeEvents(call, described) => self.describe_events(call, described),
            InspectEvent(call, inspected) => self.inspect_event(call, inspected),
            FindEvents(call, page) => self.find_events(call, page),
            WatchEvent(_, ()) => {},
            ListScheduled(call, page) => listing = self.list_scheduled(call, page),
            ListDue(call, page) => listing = self.list_due(call, page),
            ListEvents(call, page) => listing = self.list_events(call, &EventFilter::default(), page),
            SearchEvents(call, page) => listing = self.list_events(&call.listing, &call.filter, page),
            ListDead(call, page) => listing = self.list_dead(call, page),
            Replay(_, ()) => self.replayed(true),
            SyncPartition(_, ()) => self.replayed(true),
            Tail(_, ()) => self.expect(false, || "no end".to_owned()),

            CreateGroup(call, ()) => self.create_group(call),
            AlterGroup(call, ()) => self.alter_group(call),
            PauseGroup(call, ()) => self.pause_group(call),
            SeekGroup(call, sought) => self.seek_group(call, sought),
            DeleteGroup(call, deleted) => self.delete_group(call, *deleted),
            Subscribe(call, ()) => self.subscription_ended(call.deliveries_max),
            SubscribeTopics(call, ()) => self.subscription_ended(call.deliveries_max),
            SetCredits(_, ()) => {},
            StopSubscription(_, ()) => {},
            Claim(call, claimed) => self.claimed(call.count, claimed),
            ClaimRecords(call, records) => self.claimed_records(call, records),
            ClaimTopics(call, claimed) => self.claimed(call.count, claimed),
            Settle(call, settlements) => self.settle(call, settlements),
            GetDead(call, letter) => self.get_dead(call, letter),
            ResolveDead(call, count) => self.resolve_dead(call, *count),
            RedriveMatching(call, ()) => self.redrive_matching(call),

            SetSchedule(call, schedule) => self.set_schedule(call, schedule),
            UpdateSchedule(call, schedule) => self.update_schedule(call, schedule),
            GetSchedule(call, (schedule, template)) => self.get_schedule(call, schedule, template),
            ListSchedules(call, schedules) => self.list_schedules(call, schedules),
            PauseSchedule(call, schedule) => self.pause_schedule(call, schedule),
            DeleteSchedule(call, ()) => self.delete_schedule(call),
            TriggerSchedule(call, receipt) => self.trigger_schedule(call, receipt),
            Backfill(call, backfilled) => self.backfill(call, *backfilled),
            SetEndpoint(call, endpoint) => self.set_endpoint(call, endpoint),
            RemoveEndpoint(call, ()) => self.remove_endpoint(call),
            ListEndpoints(call, states) => self.list_endpoints(call, states),
            ScheduleWebhook(call, scheduled) => self.schedule_webhook(call, scheduled),

            SendWebhook(call, sent) => self.schedule_webhook(&call.webhook, &sent.scheduled),
            SetFilteredEndpoint(call, endpoint) => self.set_filtered_endpoint(call, endpoint),

            CancelUnfinished(call, cancelled) => self.cancel_unfinished(call, *cancelled),
            CancelMatching(call, progress) => self.cancel_matching(call, *progress),
            SetGroupLimits(call, ()) => self.set_group_limits(call),
            // The drill of fan-outs shows the effect, because generated events name no task.
            DeclareTasks(_, ()) => (),
            DescribeTasks(_, tasks) => self.describe_tasks(tasks),
            CompareEvent(_, comparison) => self.compare_event(*comparison),
            DescribeGroupJobs(call, jobs) => self.describe_group_jobs(call, jobs),
            AwaitOutcome(call, outcome) => self.await_outcome(call, outcome),
            ListRuns(call, runs) => self.list_runs(call, runs),

            GetClock(_, time) => self.get_clock(*time),
            AdvanceClock(_, _) => {},
            ClusterStatus(_, state) => self.cluster_status(state),
            // The oracles of consensus and placement judge these.
            TransferLeader(_, ()) => {},
            ChangeNodes(_, ()) => {},
            DescribePlacement(_, _) => {},
            ChangePlacement(_, _) => {},
            Backup(call, ()) => self.backup(call),
            Restore(call, progress) => self.restore(call, progress),

            // Their whole result is the verdict of `rights`.
            Authorize(_, ()) => {},
            Administer(_, ()) => self.expect(false, || "no end".to_owned()),
            WatchCredential(_, ()) => self.expect(false, || "no end".to_owned()),
            GetJwtIssuer(_, issuer) => self.get_jwt_issuer(issuer.as_ref()),
            SetJwtIssuer(call, ()) => self.set_jwt_issuer(call),
            EnableAccess(call, _) => {
                self.access_became(|access| access.is_enabled() && access.token(&call.hash).is_some())
            },
            DisableAccess(_, ()) => self.access_became(|access| !access.is_enabled()),
            DescribeAccess(_, description) => self.describe_access(description),
            SetIdentity(call, ()) => {
                self.access_became(|access| {
                    access.identities().get(&call.name) == Some(&call.identity)
                        && access.allotment(&call.name) == call.allotment
                })
            },
            DeleteIdentity(call, ()) => self.access_became(|access| !access.identities().contains_key(&call.name)),
            ListIdentities(call, page) => self.list_identities(call, page),
            CreateToken(call, token) => self.create_token(call, token),
            ListTokens(_, tokens) => self.access_became(|access| access.tokens().values().eq(tokens)),
            RevokeToken(call, _) => self.access_became(|access| !access.tokens().contains_key(&call.id)),
            SetScramKeys(call, token) => self.set_scram_keys(call, token),
            GetScramKeys(call, tokens) => self.get_scram_keys(call, tokens),

            AdvertiseKafka(_, ()) => {},
            DescribeLogs(call, directory) => self.describe_logs(call, directory),
            CreateLog(call, result) => self.create_log(call, result),
            ConfigureLog(call, result) => self.configure_log(call, result),
            GrowLog(call, result) => self.grow_log(call, result),
            TruncateLog(call, result) => self.truncate_log(call, result),
            Produce(call, results) => self.produce(call, results),
            Fetch(call, results) => self.fetch(call, results),
            ListOffset(call, found) => self.list_offset(call, *found),
            CommitOffsets(call, verdict) => self.commit_offsets(call, verdict),
            DescribeKafkaGroup(call, state) => self.describe_kafka_group(call, state.as_ref()),
            ListKafkaGroups(_, groups) => self.list_kafka_groups(groups),
            DeleteKafkaGroup(call, verdict) => self.delete_kafka_group(call, verdict),
            DeleteOffsets(call, verdict) => self.delete_offsets(call, verdict),
            GetKafkaSettings(_, settings) => self.get_kafka_settings(settings),
            ConfigureKafka(call, result) => self.configure_kafka(call, result),
            ListKafkaTransactions(call, rows) => self.list_kafka_transactions(call, rows),
            DescribeProducers(call, producers) => self.describe_producers(call, producers),
            InitProducer(_, verdict) => self.init_producer(verdict.as_ref().ok()),
            // A broker passes these on. `history/kafka` judges the coordinator's verdicts.
            JoinKafkaGroup(_, _) => {},
            SyncKafkaGroup(_, _) => {},
            KafkaHeartbeat(_, _) => {},
            LeaveKafkaGroup(_, _) => {},
            Handshake(_, _) => {},
            AddToTransaction(_, _) => {},
            StageOffsets(_, _) => {},

            Transact(call, staged) => self.transact(call, staged),
            BeginTransaction(call, ()) => self.begin_transaction(call),
            Stage(call, staged) => self.staged(&call.work, staged),
            EndTransaction(call, ()) => self.end_transaction(call),
            EndKafkaTransaction(call, verdict) => self.end_kafka_transaction(call, verdict),
            ListPrepared(_, rows) => self.list_prepared(rows),
        }
        listing
    }

    pub(super) fn item(&mut self, item: &Item) {
        self.expect(!is_malformed(&self.call.request), || "a refusal of the invalid request".to_owned());
        match item {
            Item::Deliveries(deliveries) => self.streamed_deliveries(deliveries),
            Item::Fate(Some(fate)) => self.watched(fate),
            Item::Record(record) => self.survives_its_file(record),
            Item::Unavailable(ids) => {
                let is_allowed =
                    matches!(&self.call.request, Request::Tail(call) if call.coverage != Coverage::Whole);
                self.expect(is_allowed, || format!("a whole stream, not one without partitions {ids:?}"));
            }
            // The end of the call judges the sequence.
            Item::Opened
            | Item::Fate(None)
            | Item::Replayed(_)
            | Item::Synced { .. }
            | Item::Redriven(_)
            | Item::Cancelling(_)
            | Item::Backfilling { .. }
            | Item::MembershipStep(_) => {}
        }
    }

    /// Checks the items of a call that has failed, or was cancelled.
    pub(super) fn interruption(&mut self) {
        if matches!(self.call.request, Request::Replay(_) | Request::Tail(_) | Request::SyncPartition(_)) {
            self.replayed(false);
        }
    }

    /// Returns the administrative commands that a partition has executed during the call.
    fn acts(&self, place: &Place) -> impl Iterator<Item = &'a Act> + use<'a> {
        self.ledger.acts_since(self.call.asked_at, place.id)
    }

    /// Returns the states of which one must show a call's change: only the last, unless another call may have undone it.
    fn outcome(&self) -> Window<'a> {
        if self.is_steady && !self.call.has_other_manager {
            Window::present(self.window.logs)
        } else {
            self.window
        }
    }

    /// Compares a count in a reply with that of the logs, to which a retry or another call may have added.
    fn is_count(&self, shown: u64, logged: u64) -> bool {
        if self.is_steady && !self.call.has_peer { shown == logged } else { shown <= logged }
    }

    /// Returns true if every caller whom the call may have had satisfies `holds`.
    fn all_viewers(&self, holds: impl Fn(&Viewer) -> bool) -> bool {
        self.viewers.iter().all(holds)
    }

    /// Like [`Self::all_viewers`], for some caller. `RightsHold` has reported a call without any.
    fn some_viewer(&self, holds: impl Fn(&Viewer) -> bool) -> bool {
        self.viewers.is_empty() || self.viewers.iter().any(holds)
    }

    #[track_caller]
    fn expect(&mut self, holds: bool, expectation: impl FnOnce() -> String) {
        self.expect_by("ReplyTrue", holds, expectation);
    }

    /// Like [`Self::expect`], for a rule that has an invariant of its own.
    #[track_caller]
    fn expect_by(&mut self, invariant: &'static str, holds: bool, expectation: impl FnOnce() -> String) {
        let request = &self.call.request;
        self.findings.check(invariant, holds, || {
            format!(
                "expected {}, but the call succeeded otherwise: {:.600}",
                expectation(),
                format!("{request:?}")
            )
        });
    }

    /// Like [`Self::expect`], unless the topic was created or deleted during the call.
    #[track_caller]
    fn expect_if_steady(&mut self, topic: &str, holds: bool, expectation: impl FnOnce() -> String) {
        if !holds && self.window.steady(topic).is_none() {
            return self.findings.waive("ReplyTrue: the topic was created or deleted during the call");
        }
        self.expect(holds, expectation);
    }

    /// Like [`Self::expect`], unless a later command of the same entry may have overwritten the change.
    #[track_caller]
    fn expect_in_catalog(&mut self, holds: bool, expectation: impl FnOnce() -> String) {
        if !holds && !self.window.shows_every_change() {
            return self.findings.waive("ReplyTrue: an entry of the catalog had several changes");
        }
        self.expect(holds, expectation);
    }
}
