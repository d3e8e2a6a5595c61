//! Runs each call that is a sequence of steps as a task. `publisher` and `consumer` serve the others.

use chronon_core::collections::sorted::SortedMap;

use crate::access::{ADMIN_RESERVE, Viewer};
use crate::api::{CallId, EventFilter, Refused, Request, Response, Span};
use crate::coordination::{groups as kafka_groups, producers, settings as kafka_settings, transactions};
use crate::operations::{
    access, cancel, dead_letters, fates, group_limits, groups, ids, listing, outcomes, partitions, search,
    split, tasks, topics,
};
use crate::report::Holdings;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use crate::task::{Context, Step, TaskId, Tasks};
use crate::webhooks::endpoints::{self, Intake};
use crate::webhooks::{single, webhook_ids};
use crate::{backup, cluster, consumer, logs, long_calls, placement, schedules};

/// The calls that run as tasks.
#[derive(Clone)]
pub(crate) struct Calls {
    tasks: Tasks<(CallId, Result<Response, Refused>)>,
    running: SortedMap<CallId, Running>,
    watchers: usize,
    log_readers: usize,
}

#[derive(Clone, Copy)]
struct Running {
    task: TaskId,
    span: Span,
    /// The bytes that it holds of the memory for publishes.
    bytes: Option<usize>,
}

impl Calls {
    pub(crate) fn new() -> Self {
        Self { tasks: Tasks::new(Owner::Calls), running: SortedMap::new(), watchers: 0, log_readers: 0 }
    }

    pub(crate) fn start(&mut self, shared: &mut Shared, call: CallId, viewer: Viewer, request: Request) {
        let span = request.span();
        let bytes = request.budget().memory();
        shared.responses.open(call);
        if let Err(error) = self.acquire(shared, &viewer, span, bytes) {
            return shared.responses.respond(&mut shared.scheduler, call, Err(error));
        }
        let task = self.tasks.spawn(
            shared,
            move |cx| serve(cx, call, &viewer, &request),
            move |result| (call, result),
        );
        self.running.insert(call, Running { task, span, bytes });
    }

    /// Handles the departure of a client. Does nothing for a call that runs elsewhere.
    pub(crate) fn cancel(&mut self, shared: &mut Shared, call: CallId) {
        let Some(Running { task, span, .. }) = self.running.get(&call).copied() else { return };
        shared.responses.close(&mut shared.scheduler, call);
        if span.ends_with_client() {
            self.tasks.cancel(shared, task);
            self.release(shared, call);
        }
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        if let Some((call, result)) = self.tasks.resume(shared, waiter, outcome) {
            self.release(shared, call);
            shared.responses.respond(&mut shared.scheduler, call, result);
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        vec![
            ("tasks of calls", self.tasks.len()),
            ("running calls", self.running.len()),
            ("watchers", self.watchers),
            ("readers of logs", self.log_readers),
        ]
    }

    fn acquire(
        &mut self,
        shared: &mut Shared,
        viewer: &Viewer,
        span: Span,
        bytes: Option<usize>,
    ) -> Result<(), Refused> {
        let reserve = if viewer.is_admin() { ADMIN_RESERVE } else { 0 };
        let watchers_max = shared.config.limits.event_watchers.saturating_add(reserve);
        if let Some(bytes) = bytes {
            assert_eq!(span, Span::Unary, "a refusal below would not free the memory");
            shared.admit_publish(bytes)?;
        }
        match span {
            Span::Watcher if self.watchers >= watchers_max => {
                return Err(Refused::at_limit(watchers_max, "watchers of events"));
            }
            Span::Watcher => self.watchers += 1,
            Span::LogReader => {
                self.log_readers += 1;
                if self.log_readers == 1 {
                    shared.set_reading_logs(true);
                }
            }
            Span::ClockAdvance if shared.dev_clock.is_advancing => {
                return Err(Refused::Overloaded(
                    "another call is advancing the clock; wait for it".to_owned(),
                ));
            }
            Span::ClockAdvance => shared.dev_clock.is_advancing = shared.config.clock_ahead.is_some(),
            Span::Unary | Span::Poll | Span::Search | Span::Open => {}
        }
        Ok(())
    }

    fn release(&mut self, shared: &mut Shared, call: CallId) {
        let Running { span, bytes, .. } = self.running.remove(&call).expect("a call ends once");
        shared.publish_bytes -= bytes.unwrap_or_default();
        match span {
            Span::Watcher => self.watchers -= 1,
            Span::LogReader => {
                // A backup that fails or is cancelled cannot release its states and names itself.
                shared.router.release_frozen(&mut shared.scheduler, call);
                self.log_readers -= 1;
                if self.log_readers == 0 {
                    shared.set_reading_logs(false);
                }
            }
            Span::ClockAdvance => shared.dev_clock.is_advancing = false,
            Span::Unary | Span::Poll | Span::Search | Span::Open => {}
        }
    }
}

fn serve(cx: &mut Context<'_>, call: CallId, viewer: &Viewer, request: &Request) -> Step<Response> {
    /// Pairs each request with the procedure that makes its reply.
    macro_rules! dispatch {
        ($call:ident; $($name:ident($request:pat) => $reply:expr,)*) => {
            match $call {
                $(Request::$name($request) => $reply.map(Response::$name),)*
                Request::Publish(_)
                | Request::PublishBatch(_)
                | Request::Subscribe(_)
                | Request::SubscribeTopics(_)
                | Request::SetCredits(_)
                | Request::StopSubscription(_)
                | Request::Authorize(_)
                | Request::WatchCredential(_)
                | Request::Administer(_)
                | Request::Settle(_) => unreachable!("{} does not run as a task", $call.name()),
            }
        };
    }
    let scoped = webhook_ids::scoped(cx, viewer, request)?;
    let request = scoped.as_deref().unwrap_or(request);
    dispatch! {
        request;
        CreateTopic(request) => topics::create(cx, viewer, request),
        ListTopics(_) => topics::list(cx, viewer),
        DescribeTopics(request) => topics::describe(cx, call, viewer, request),
        AlterTopic(request) => topics::alter(cx, request),
        PauseTopic(request) => topics::pause(cx, request),
        DeleteTopic(request) => topics::delete(cx, request),
        SplitTopic(request) => split::split_as(cx, viewer, request),
        SelectPartition(request) => partitions::select(cx, viewer, request),
        DescribePartitions(request) => partitions::describe(cx, viewer, request),
        RunRetention(request) => partitions::run_retention(cx, request),

        ReplaceEvent(request) => ids::replace(cx, call, request),
        CancelEvents(request) => ids::cancel(cx, call, request),
        RescheduleEvents(request) => ids::reschedule(cx, call, request),
        GetScheduled(request) => ids::get_scheduled(cx, call, request),
        CancelUnfinished(request) => cancel::unfinished(cx, call, request),
        CancelMatching(request) => long_calls::cancel_matching(cx, call, request),
        SearchEvents(request) => listing::search(cx, call, &request.listing, &request.filter),
        SetGroupLimits(request) => group_limits::set(cx, request),
        DescribeGroupJobs(request) => group_limits::describe(cx, call, request),
        DeclareTasks(request) => tasks::declare(cx, request),
        DescribeTasks(request) => tasks::describe(cx, call, request),
        CompareEvent(request) => tasks::compare(cx, request),
        AwaitOutcome(request) => outcomes::wait(cx, call, request),
        ListScheduled(request) => listing::scheduled(cx, call, request),
        ListEvents(request) => listing::search(cx, call, request, &EventFilter::default()),
        DescribeEvents(request) => fates::describe(cx, call, request),
        WatchEvent(request) => fates::watch(cx, call, request),
        Replay(request) => long_calls::replay(cx, call, request),
        SyncPartition(request) => long_calls::sync(cx, call, request),
        InspectEvent(request) => search::inspect(cx, call, request),
        FindEvents(request) => search::find(cx, call, viewer, request),
        ListDue(request) => search::due(cx, call, viewer, request),
        Tail(request) => long_calls::tail(cx, call, request),

        CreateGroup(request) => groups::create(cx, request),
        AlterGroup(request) => groups::alter(cx, request),
        PauseGroup(request) => groups::pause(cx, request),
        SeekGroup(request) => groups::seek(cx, call, request),
        DeleteGroup(request) => groups::delete(cx, request),
        Claim(request) => consumer::claim(cx, call, request),
        ClaimRecords(request) => consumer::claim_records(cx, call, request),
        ClaimTopics(request) => consumer::claim_topics(cx, call, request),
        ListDead(request) => dead_letters::list(cx, call, request),
        GetDead(request) => dead_letters::get(cx, call, request),
        ResolveDead(request) => dead_letters::resolve(cx, request),
        RedriveMatching(request) => long_calls::redrive(cx, call, request),

        SetSchedule(request) => schedules::set(cx, viewer, request),
        UpdateSchedule(request) => schedules::update(cx, viewer, request),
        ListRuns(request) => schedules::runs(cx, call, request),
        GetSchedule(request) => schedules::get(cx, request),
        ListSchedules(request) => schedules::list(cx, call, request),
        PauseSchedule(request) => schedules::pause(cx, request),
        DeleteSchedule(request) => schedules::delete(cx, request),
        TriggerSchedule(request) => schedules::trigger(cx, viewer, request),
        Backfill(request) => schedules::backfill(cx, call, viewer, request),

        SetEndpoint(request) => endpoints::in_turn(cx, &request.topic, &request.name, |cx| endpoints::set(cx, request, Intake::default())),
        RemoveEndpoint(request) => endpoints::in_turn(cx, &request.topic, &request.name, |cx| endpoints::remove(cx, request)),
        ListEndpoints(request) => endpoints::list(cx, viewer, request),
        ScheduleWebhook(request) => single::schedule(cx, call, viewer, request),
        SendWebhook(request) => single::send(cx, call, viewer, request),
        SetFilteredEndpoint(request) => endpoints::in_turn(cx, &request.endpoint.topic, &request.endpoint.name,
            |cx| endpoints::set(cx, &request.endpoint, Intake::of(request))),
        GetClock(_) => long_calls::cluster_time(cx),
        AdvanceClock(request) => long_calls::advance_clock(cx, request),

        ClusterStatus(_) => cluster::state(cx),
        TransferLeader(request) => cluster::transfer(cx, request.group, request.to),
        ChangeNodes(request) => long_calls::change_nodes(cx, call, request),
        DescribePlacement(_) => placement::describe(cx),
        ChangePlacement(request) => placement::change(cx, &request.change),
        Backup(request) => backup::back_up(cx, call, request),
        Restore(request) => backup::restore(cx, request),

        GetJwtIssuer(_) => access::jwt_issuer(cx),
        SetJwtIssuer(request) => access::set_jwt_issuer(cx, request),
        EnableAccess(request) => access::enable(cx, request),
        DisableAccess(_) => access::disable(cx),
        DescribeAccess(_) => access::describe(cx, viewer),
        SetIdentity(request) => access::set_identity(cx, request),
        ListIdentities(request) => access::list_identities(cx, request),
        DeleteIdentity(request) => access::delete_identity(cx, request),
        CreateToken(request) => access::create_token(cx, request),
        ListTokens(_) => access::list_tokens(cx),
        RevokeToken(request) => access::revoke_token(cx, request),
        SetScramKeys(request) => access::set_scram_keys(cx, request),
        GetScramKeys(request) => access::scram_keys(cx, request),

        AdvertiseKafka(at) => cx.once(|shared| { shared.kafka_address = Some((at.host.clone(), at.port)); shared.kafka_listeners.clone_from(&at.listeners); }),
        DescribeLogs(request) => logs::describe(cx, viewer, request),
        CreateLog(request) => logs::admin::create(cx, viewer, request),
        ConfigureLog(request) => logs::admin::configure(cx, request),
        GrowLog(request) => logs::admin::grow(cx, viewer, request),
        TruncateLog(request) => logs::admin::truncate(cx, request),
        Produce(request) => logs::produce(cx, viewer, request),
        Fetch(request) => logs::fetch(cx, call, viewer, request),
        ListOffset(request) => logs::list_offset(cx, request),

        JoinKafkaGroup(request) => kafka_groups::join(cx, viewer, request),
        SyncKafkaGroup(request) => kafka_groups::sync(cx, viewer, request),
        KafkaHeartbeat(request) => kafka_groups::heartbeat(cx, request),
        LeaveKafkaGroup(request) => kafka_groups::leave(cx, viewer, request),
        CommitOffsets(request) => kafka_groups::commit(cx, viewer, request),
        DescribeKafkaGroup(request) => kafka_groups::describe(cx, viewer, request),
        ListKafkaGroups(_) => kafka_groups::list(cx, viewer),
        DeleteKafkaGroup(request) => kafka_groups::delete(cx, viewer, request),
        DeleteOffsets(request) => kafka_groups::delete_offsets(cx, viewer, request),
        GetKafkaSettings(_) => kafka_settings::get(cx),
        ConfigureKafka(request) => kafka_settings::configure(cx, request),
        ListKafkaTransactions(request) => producers::list_transactions(cx, viewer, request),
        DescribeProducers(request) => logs::admin::describe_producers(cx, request),

        Transact(request) => transactions::transact(cx, viewer, request),
        BeginTransaction(request) => transactions::begin(cx, viewer, request),
        Stage(request) => transactions::stage(cx, viewer, request),
        EndTransaction(request) => transactions::end(cx, viewer, request),
        ListPrepared(_) => transactions::list_prepared(cx, viewer),
        Handshake(_) => producers::handshake(cx),
        InitProducer(request) => producers::init(cx, viewer, request),
        AddToTransaction(request) => producers::add(cx, viewer, request),
        StageOffsets(request) => producers::stage_offsets(cx, viewer, request),
        EndKafkaTransaction(request) => producers::end(cx, viewer, request),
    }
}
