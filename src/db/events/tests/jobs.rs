//! Tests of events as jobs: cancels, turns, limits, timeouts and outcomes.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, LEASE, event, nack, name, options, settlement};
use crate::events::{
    AttemptReport, CancelledStage, Disposition, Due, Encoding, EventPlace, EventState, EventStatus,
    EventsAnswer, EventsCommand, EventsQuery, EventsView, FieldTable, GroupLimits, GroupOptions, JobOptions,
    MemberId, Mode, OptionalFields, Published, Rate, Rule, SettleNotes, Settled, Settlement, Share, Start,
    Succession, TopicConfig, snapshot,
};
use chronon_core::types::{Blob, Nanos, TimeReset, Timestamp};

impl Fixture {
    /// Returns a partition of the newest schema with the group `g`.
    pub(super) fn for_jobs(options: GroupOptions) -> Self {
        let mut fixture = Self::keeping(100, TopicConfig::default());
        fixture.upgrade();
        fixture.ask(EventsCommand::MakeGroup { topic: "t".into(), group: "g".to_string(), options }).unwrap();
        fixture
    }

    pub(super) fn run_body(&mut self, body: &Blob) -> EventsAnswer {
        let moment = self.moment();
        EventsAnswer::from_body(&self.state.apply(body.as_slice(), 0, moment).unwrap()).unwrap()
    }

    fn publish_job(&mut self, id: &str, key: &str, due: Due, job: JobOptions) {
        let publish = EventsCommand::Publish { topic: "t".into(), events: vec![event(id, key, due)] };
        let answer = self.run_body(&TAGGED.encode_with(publish, fields(job)));
        assert!(
            matches!(&answer, EventsAnswer::Published(results) if matches!(results[0], Published::Accepted { .. }))
        );
    }

    pub(super) fn job_command(&mut self, command: EventsCommand) -> EventsAnswer {
        self.run_body(&command.body())
    }

    pub(super) fn limit(&mut self, limits: GroupLimits) {
        self.job_command(EventsCommand::Limit {
            topic: "t".into(),
            group: "g".to_string(),
            limits,
            share: Share { position: 0, count: 1 },
            is_copy: false,
        });
    }

    /// Claims as the worker `w`, and returns the sequence numbers.
    pub(super) fn claim_seqs(&mut self, count: u32) -> Vec<u64> {
        let claim = EventsCommand::Claim {
            topic: "t".into(),
            group: "g".to_string(),
            options: options(Mode::Shared),
            insists: false,
            member: MemberId(1),
            count,
            lease: LEASE,
            worker: Some("w".to_string()),
        };
        let EventsAnswer::Claimed { granted, .. } = self.run_body(&TAGGED.encode(claim)) else {
            panic!("another answer")
        };
        granted.deliveries.iter().map(|delivery| delivery.grant.seq).collect()
    }

    /// Claims and acknowledges one event after the other.
    pub(super) fn work(&mut self, count: usize) -> Vec<u64> {
        let mut order = Vec::new();
        for _ in 0..count {
            let [seq] = self.claim_seqs(1)[..] else { break };
            assert_eq!(self.end_attempt(seq, 1, Disposition::Ack), Settled::Done);
            order.push(seq);
        }
        order
    }

    pub(super) fn end_attempt(&mut self, seq: u64, attempt: u32, disposition: Disposition) -> Settled {
        self.settle("g", 1, vec![settlement(seq, attempt, disposition)]).unwrap().remove(0)
    }

    fn status_of(&self, id: &str) -> EventStatus {
        let query = EventsQuery::Named { topic: "t".into(), event: name(id) };
        let EventsView::Named(named) = self.state.view(&query) else { panic!("another answer") };
        named.events[0].statuses.event
    }

    pub(super) fn job_view(&self, query: EventsQuery) -> EventsView {
        self.state.view(&query)
    }

    pub(super) fn assert_survives_a_snapshot(&self) {
        assert!(self.equals_its_rows() && snapshot::resumes_anywhere(&self.state));
    }

    /// A reset by nothing passes the state through its snapshot rows.
    fn equals_its_rows(&self) -> bool {
        let far = Timestamp::from_nanos(u64::MAX / 2);
        let mut restored = self.state.clone();
        restored.reset_time(TimeReset { from: far, to: far });
        restored == self.state
    }
}

pub(super) const TAGGED: Encoding = Encoding { topic_id: None, guard: None, revision_max: None };

pub(super) fn fields(job: JobOptions) -> FieldTable {
    let mut table = FieldTable::default();
    table.push(0, Box::new(OptionalFields { job: Some(job), ..OptionalFields::default() }));
    table
}

fn in_flow(flow: &str) -> JobOptions {
    JobOptions { flow: flow.to_string(), ..JobOptions::default() }
}

fn with_priority(priority: u8) -> JobOptions {
    JobOptions { priority: Some(priority), ..JobOptions::default() }
}

fn with_flows(flows: &str) -> Fixture {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    for (index, flow) in flows.chars().enumerate() {
        fixture.publish_job(&format!("e{index}"), "", Due::In(0), in_flow(&String::from(flow)));
    }
    fixture
}

#[test]
fn an_event_is_cancelled_in_each_unfinished_state() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    for id in ["done", "resting", "running", "buffered"] {
        fixture.publish(id, "", Due::In(0));
    }
    fixture.publish("scheduled", "", Due::In(5000));
    assert_eq!(fixture.claim_seqs(3), [0, 1, 2]);
    fixture.end_attempt(0, 1, Disposition::Ack);
    fixture.end_attempt(1, 1, nack());
    let stages = ["done", "resting", "running", "buffered", "scheduled"].map(|id| {
        let EventsAnswer::CancelledUnfinished(events) =
            fixture.job_command(EventsCommand::CancelUnfinished { topic: "t".into(), event: name(id) })
        else {
            panic!("another answer")
        };
        events.first().map(|event| event.stage)
    });
    use CancelledStage::{Running, Scheduled, Waiting};
    assert_eq!(stages, [None, Some(Waiting), Some(Running), Some(Waiting), Some(Scheduled)]);
    assert_ne!(fixture.end_attempt(2, 1, Disposition::InProgress), Settled::Done);
    assert_eq!(
        fixture.job_view(EventsQuery::Revoked { topic: "t".into(), seqs: vec![1, 2] }),
        EventsView::Revoked(vec![2])
    );
    fixture.assert_survives_a_snapshot();
    fixture.pass(6000);
    assert_eq!(fixture.claim_seqs(10), []);
    assert_eq!(fixture.event("running").state, EventState::Cancelled);
    let later = fixture.attach("later", 2, 10, options(Mode::Shared));
    assert_eq!(Vec::from_iter(later.iter().map(|delivery| delivery.offset)), [0]);
}

#[test]
fn a_watermark_stays_below_a_grant_that_its_own_entry_has_cancelled() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    assert_eq!(fixture.claim_seqs(1), [0]);
    fixture.stay();
    fixture.job_command(EventsCommand::CancelUnfinished { topic: "t".into(), event: name("a") });
    fixture.stay();
    let watermarks = [(); 2].map(|()| {
        let settle = EventsCommand::Settle {
            topic: "t".into(),
            group: "g".to_string(),
            member: MemberId(1),
            settlements: Vec::new(),
            after: None,
            notes: SettleNotes::default(),
        };
        let Ok(EventsAnswer::Settled { in_hand, .. }) = fixture.ask(settle) else { panic!("another answer") };
        in_hand.seq
    });
    assert_eq!(watermarks, [0, 1]);
}

#[test]
fn flows_take_turns() {
    let mut fixture = with_flows("aaaabbc");
    fixture.assert_survives_a_snapshot();
    assert_eq!(fixture.work(7), [0, 4, 6, 1, 5, 2, 3]);
}

#[test]
fn a_claim_lists_jobs_in_the_order_of_their_turns() {
    let mut fixture = with_flows("aaabc");
    fixture.publish_job("urgent", "", Due::In(0), with_priority(1));
    assert_eq!(fixture.claim_seqs(6), [5, 0, 3, 4, 1, 2]);
}

#[test]
fn a_new_group_reaches_a_flow_behind_a_long_backlog_at_once() {
    let mut fixture = Fixture::keeping(100, TopicConfig::default());
    fixture.upgrade();
    for batch in 0..10 {
        let events = (0..4000).map(|index| event(&format!("{batch}-{index}"), "", Due::In(0))).collect();
        fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).unwrap();
    }
    fixture.publish_job("other", "", Due::In(0), in_flow("other"));
    assert_eq!(fixture.claim_seqs(2), []);
    fixture.pass(1);
    assert_eq!(fixture.claim_seqs(2), [0, 40_000]);
}

#[test]
fn an_urgent_priority_goes_first_but_starves_no_other() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    fixture.publish_job("low", "", Due::In(0), with_priority(5));
    for index in 0..10 {
        fixture.publish_job(&format!("high{index}"), "", Due::In(0), with_priority(1));
    }
    assert_eq!(fixture.work(11), [1, 2, 3, 4, 5, 6, 7, 8, 0, 9, 10]);
}

#[test]
fn no_priority_breaks_the_order_of_a_key() {
    let mut fixture = Fixture::for_jobs(options(Mode::Ordered));
    fixture.publish_job("first", "k", Due::In(0), with_priority(5));
    fixture.publish_job("second", "k", Due::In(0), with_priority(1));
    fixture.publish_job("other", "o", Due::In(0), with_priority(2));
    assert_eq!(fixture.work(3), [2, 0, 1]);
}

#[test]
fn the_limit_of_a_flow_and_the_total_hold_together_also_for_retries() {
    let mut fixture = with_flows("aabbc");
    fixture.limit(GroupLimits { concurrency: Some(2), flow_concurrency: Some(1), ..GroupLimits::default() });
    assert_eq!(fixture.claim_seqs(5), [0, 2]);
    fixture.end_attempt(0, 1, nack());
    fixture.end_attempt(2, 1, Disposition::Ack);
    assert_eq!(fixture.claim_seqs(5), [4, 1]);
    fixture.end_attempt(4, 1, Disposition::Ack);
    fixture.pass(150);
    fixture.assert_survives_a_snapshot();
    assert_eq!(fixture.claim_seqs(5), [3]);
    fixture.end_attempt(1, 1, Disposition::Ack);
    assert_eq!(fixture.claim_seqs(5), [0]);
    assert_eq!(fixture.end_attempt(0, 2, Disposition::Ack), Settled::Done);
}

#[test]
fn a_rate_spaces_each_flow_and_refunds_a_release() {
    let mut fixture = with_flows("aab");
    let flow_rate = Some(Rate { count: 10, period: Nanos::from_secs(60) });
    fixture.limit(GroupLimits { flow_rate, ..GroupLimits::default() });
    assert_eq!(fixture.claim_seqs(5), [0, 2]);
    fixture.end_attempt(2, 1, Disposition::Ack);
    fixture.end_attempt(0, 1, Disposition::Release);
    fixture.pass(1);
    assert_eq!(fixture.work(5), [0]);
    fixture.assert_survives_a_snapshot();
    fixture.pass(5990);
    assert_eq!(fixture.claim_seqs(5), []);
    fixture.pass(20);
    assert_eq!(fixture.work(5), [1]);
}

#[test]
fn many_paces_outlast_seeks_and_end_in_steps_after_a_change_of_the_rate() {
    const FLOWS: usize = 10_000;
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let flow_rate = Some(Rate { count: 1, period: Nanos::from_secs(3600) });
    fixture.limit(GroupLimits { flow_rate, ..GroupLimits::default() });
    for index in 0..2 * FLOWS {
        fixture.publish_job(&format!("e{index}"), "", Due::In(0), in_flow(&format!("f{}", index % FLOWS)));
    }
    let claim_all = |fixture: &mut Fixture| (0..30).map(|_| fixture.claim_seqs(1000).len()).sum::<usize>();
    assert_eq!(claim_all(&mut fixture), FLOWS);
    for _ in 0..2 {
        fixture
            .ask(EventsCommand::Seek { topic: "t".into(), group: "g".to_string(), to: Start::Earliest })
            .unwrap();
        fixture.pass(1);
    }
    assert_eq!(claim_all(&mut fixture), 0);
    let flow_rate = Some(Rate { count: 2, period: Nanos::from_secs(3600) });
    fixture.limit(GroupLimits { flow_rate, ..GroupLimits::default() });
    assert!(fixture.state.agenda.due(Timestamp::from_nanos(u64::MAX)).count() > 1000, "some paces are left");
    assert!(fixture.equals_its_rows());
    fixture.pass(1);
    assert_eq!(claim_all(&mut fixture), FLOWS);
}

#[test]
fn a_crowd_of_groups_sorts_in_steps_and_grants_meanwhile() {
    let mut fixture = with_flows("a");
    for index in 0..127 {
        let group = format!("other{index}");
        fixture
            .ask(EventsCommand::MakeGroup { topic: "t".into(), group, options: options(Mode::Shared) })
            .unwrap();
    }
    let events = (0..2000).map(|index| event(&format!("bulk{index}"), "", Due::In(0))).collect();
    fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).unwrap();
    let sorted_count = |fixture: &Fixture| {
        let groups = fixture.state.partition_of(&"t".into()).unwrap().groups.values();
        groups.map(|group| group.head.next).sum::<u64>()
    };
    assert!(sorted_count(&fixture) < 66_000);
    assert_eq!(fixture.claim_seqs(2), [0, 1]);
    fixture.pass(1);
    assert_eq!(sorted_count(&fixture), 128 * 2001);
}

#[test]
fn a_seek_keeps_to_the_rates() {
    let rate = Some(Rate { count: 10, period: Nanos::from_secs(60) });
    for limits in [
        GroupLimits { rate, ..GroupLimits::default() },
        GroupLimits { flow_rate: rate, ..GroupLimits::default() },
    ] {
        let mut fixture = with_flows("aa");
        fixture.limit(limits);
        assert_eq!(fixture.claim_seqs(5), [0]);
        fixture
            .ask(EventsCommand::Seek { topic: "t".into(), group: "g".to_string(), to: Start::Earliest })
            .unwrap();
        fixture.pass(5990);
        assert_eq!(fixture.claim_seqs(5), []);
        fixture.assert_survives_a_snapshot();
        fixture.pass(20);
        assert_eq!(fixture.claim_seqs(5), [0]);
    }
}

#[test]
fn a_delivery_from_before_the_first_limits_counts_for_its_flow() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let events = ["a", "b"].map(|id| event(id, "", Due::In(0))).into();
    fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).unwrap();
    assert_eq!(fixture.attach("g", 1, 1, options(Mode::Shared)).len(), 1);
    fixture.limit(GroupLimits { flow_concurrency: Some(1), ..GroupLimits::default() });
    assert_eq!(fixture.attach("g", 2, 1, options(Mode::Shared)), []);
    fixture.assert_survives_a_snapshot();
    fixture.end_attempt(0, 1, Disposition::Ack);
    assert_eq!(fixture.deliveries("g", 2).len(), 1);
}

#[test]
fn renewals_do_not_extend_a_timeout_and_its_ack_comes_too_late() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let job =
        JobOptions { timeout: Some(Nanos::from_secs(1)), attempts_max: Some(1), ..JobOptions::default() };
    fixture.publish_job("slow", "", Due::In(0), job);
    fixture.claim_seqs(1);
    let granted = fixture.deliveries("g", 1)[0].grant.op;
    for _ in 0..3 {
        fixture.pass(300);
        assert_eq!(fixture.end_attempt(0, 1, Disposition::InProgress), Settled::Done);
    }
    fixture.assert_survives_a_snapshot();
    fixture.pass(110);
    let late = Settlement { granted, ..settlement(0, 1, Disposition::Ack) };
    assert_ne!(fixture.settle("g", 1, vec![late]).unwrap(), [Settled::Done]);
    assert_eq!(fixture.status_of("slow"), EventStatus::Dead);
}

#[test]
fn lost_leases_have_their_own_limit_and_a_dead_letter_gets_a_notice() {
    let mut fixture = Fixture::for_jobs(GroupOptions { attempts_max: 1, ..options(Mode::Shared) });
    fixture.limit(GroupLimits {
        lost_leases_max: Some(1),
        failure_topic: "failures".into(),
        ..GroupLimits::default()
    });
    fixture.publish("lost", "", Due::In(0));
    for status in [EventStatus::Ready, EventStatus::Dead] {
        assert_eq!(fixture.claim_seqs(1), [0]);
        fixture.pass(1000);
        assert_eq!(fixture.status_of("lost"), status);
        fixture.assert_survives_a_snapshot();
    }
    let EventsView::Notices(Some(page)) = fixture.job_view(EventsQuery::Notices { after: 0 }) else {
        panic!("no notice")
    };
    assert_eq!(page.rows.len(), 1);
    fixture.job_command(EventsCommand::Noticed { topic: "t".into(), numbers: vec![page.rows[0].0] });
    assert_eq!(fixture.job_view(EventsQuery::Notices { after: 0 }), EventsView::Notices(None));
}

#[test]
fn a_debounce_fires_after_its_longest_wait() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let job = JobOptions { wait_max: Some(Nanos::from_millis(1000)), ..JobOptions::default() };
    for _ in 0..3 {
        assert_eq!(fixture.claim_seqs(1), []);
        let replace =
            EventsCommand::Replace { topic: "t".into(), event: event("d", "", Due::In(600)), rearms: true };
        fixture.run_body(&TAGGED.encode_with(replace, fields(job.clone())));
        fixture.pass(340);
    }
    assert_eq!(fixture.claim_seqs(2), [0]);
}

#[test]
fn a_run_is_skipped_while_the_last_is_unfinished() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    for (id, delay_ms) in [("first", 100), ("second", 200), ("third", 300)] {
        fixture.publish_job(
            id,
            "",
            Due::In(delay_ms),
            JobOptions { singleton: "s".to_string(), ..JobOptions::default() },
        );
    }
    fixture.pass(250);
    fixture.assert_survives_a_snapshot();
    assert_eq!(fixture.work(3), [0]);
    fixture.pass(100);
    assert_eq!(fixture.work(3), [1]);
    assert_eq!(
        ["second", "third"].map(|id| fixture.status_of(id)),
        [EventStatus::Skipped, EventStatus::Processed]
    );
}

#[test]
fn an_outcome_has_the_result_and_each_attempts_worker_duration_and_trace() {
    let mut fixture = with_flows("a");
    let result = Blob::from(b"42".to_vec());
    let failure = AttemptReport { trace: "line 7".to_string(), ..AttemptReport::default() };
    let success = AttemptReport { result: Some(result.clone()), ..AttemptReport::default() };
    for (attempt, disposition, report) in [(1, nack(), failure), (2, Disposition::Ack, success)] {
        fixture.claim_seqs(1);
        fixture.pass(50);
        let granted = fixture.deliveries("g", 1)[0].grant.op;
        let settlements = vec![Settlement { granted, ..settlement(0, attempt, disposition) }];
        let settle = EventsCommand::Settle {
            topic: "t".into(),
            group: "g".to_string(),
            member: MemberId(1),
            settlements,
            after: None,
            notes: SettleNotes { reports: vec![report], ..SettleNotes::default() },
        };
        fixture.run_body(&TAGGED.encode(settle));
        fixture.pass(200);
    }
    fixture.assert_survives_a_snapshot();
    let EventsView::Outcome(outcome) =
        fixture.job_view(EventsQuery::Outcome { topic: "t".into(), offset: 0 })
    else {
        panic!("another answer")
    };
    assert_eq!(outcome.results, [("g".to_string(), result)]);
    let attempts = outcome.attempts.iter().map(|detail| {
        (
            detail.worker.as_str(),
            detail.duration.map(|span| span.as_nanos() / 1_000_000),
            detail.trace.as_str(),
        )
    });
    assert_eq!(Vec::from_iter(attempts), [("w", Some(50), "line 7"), ("w", Some(50), "")]);
}

#[test]
fn a_run_of_acknowledgements_names_a_worker_that_got_its_name_after_the_grant() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    fixture.publish("b", "", Due::In(0));
    let unnamed_claim = EventsCommand::Claim {
        topic: "t".into(),
        group: "g".to_string(),
        options: options(Mode::Shared),
        insists: false,
        member: MemberId(1),
        count: 2,
        lease: LEASE,
        worker: None,
    };
    fixture.ask(unnamed_claim).unwrap();
    fixture.claim_seqs(2);

    let granted = fixture.deliveries("g", 1)[0].grant.op;
    let acks = [0, 1].map(|seq| Settlement { granted, ..settlement(seq, 1, Disposition::Ack) });
    let settle = EventsCommand::Settle {
        topic: "t".into(),
        group: "g".to_string(),
        member: MemberId(1),
        settlements: acks.to_vec(),
        after: None,
        notes: SettleNotes::default(),
    };
    fixture.run_body(&TAGGED.encode(settle));

    for offset in [0, 1] {
        let query = EventsQuery::Outcome { topic: "t".into(), offset };
        let EventsView::Outcome(outcome) = fixture.job_view(query) else { panic!("another answer") };
        assert_eq!(Vec::from_iter(outcome.attempts.iter().map(|detail| detail.worker.as_str())), ["w"]);
    }
}

#[test]
fn a_reservation_takes_only_its_events_and_none_that_another_member_holds() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    for id in ["a", "b", "c", "d"] {
        fixture.publish(id, "", Due::In(0));
    }
    assert_eq!(fixture.claim_seqs(1), [0]);
    let reserve = EventsCommand::Reserve {
        topic: "t".into(),
        group: "g".to_string(),
        member: MemberId(9),
        offsets: vec![0, 2],
    };
    let EventsAnswer::Reserved(held) = fixture.job_command(reserve) else { panic!("another answer") };
    assert_eq!(Vec::from_iter(held.iter().map(|delivery| delivery.offset)), [2]);
    assert_eq!(fixture.claim_seqs(5), [1, 3]);
}

#[test]
fn a_cancelled_job_keeps_its_place_until_its_worker_is_told_or_its_lease_ends() {
    let limits = [
        GroupLimits { flow_concurrency: Some(1), ..GroupLimits::default() },
        GroupLimits { concurrency: Some(1), ..GroupLimits::default() },
    ];
    for limits in limits {
        let mut fixture = Fixture::for_jobs(options(Mode::Shared));
        fixture.limit(limits);
        ["a", "b", "c"].into_iter().for_each(|id| fixture.publish_job(id, "", Due::In(0), in_flow("site")));
        assert_eq!(fixture.claim_seqs(3), [0]);
        fixture.job_command(EventsCommand::CancelUnfinished { topic: "t".into(), event: name("a") });
        assert_eq!(fixture.claim_seqs(3), []);
        fixture.assert_survives_a_snapshot();

        assert!(matches!(fixture.end_attempt(0, 1, Disposition::InProgress), Settled::Stale { .. }));
        assert_eq!(fixture.claim_seqs(3), [1]);

        fixture.job_command(EventsCommand::CancelUnfinished { topic: "t".into(), event: name("b") });
        fixture.pass(499);
        assert_eq!(fixture.claim_seqs(3), []);
        fixture.pass(2);
        assert_eq!(fixture.claim_seqs(3), [2]);
    }
}

#[test]
fn an_idle_group_skips_runs_for_itself_alone() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    fixture.attach("idle", 2, 0, options(Mode::Shared));
    let alone = || JobOptions { singleton: "s".to_string(), ..JobOptions::default() };
    for seq in 0..3 {
        fixture.publish_job(&format!("run-{seq}"), "", Due::In(0), alone());
        assert_eq!(fixture.work(1), [seq]);
        fixture.assert_survives_a_snapshot();
    }
    assert_eq!(fixture.status_of("run-2"), EventStatus::Processed);
    let waiting = fixture.attach("idle", 2, 10, options(Mode::Shared));
    assert_eq!(Vec::from_iter(waiting.iter().map(|delivery| delivery.grant.seq)), [0]);
}

#[test]
fn an_event_keeps_its_redrives_and_attempts_beyond_its_cancel_and_names_its_worker() {
    let mut fixture = with_flows("a");
    let trail = |fixture: &Fixture, seq| {
        let query = EventsQuery::Trail { topic: "t".into(), offset: 0, seq };
        let EventsView::Trail(trail) = fixture.job_view(query) else { panic!("another answer") };
        trail
    };
    fixture.claim_seqs(1);
    assert_eq!(trail(&fixture, Some(0)).workers, [("g".to_string(), "w".to_string())]);
    fixture.end_attempt(0, 1, Disposition::Term { why: "no card".to_string() });
    assert_eq!(trail(&fixture, Some(0)).workers, []);
    let letters = vec![0, 0];
    let redrive = EventsCommand::Redrive { topic: "t".into(), group: "g".to_string(), letters };
    assert_eq!(fixture.ask(redrive), Ok(EventsAnswer::Revived(1)));
    fixture.job_command(EventsCommand::CancelAt { topic: "t".into(), places: vec![EventPlace::Ready(0)] });
    for number in 0..=1000 {
        let id = format!("waiting {number}");
        fixture.publish(&id, "", Due::In(5000));
        fixture.job_command(EventsCommand::CancelUnfinished { topic: "t".into(), event: name(&id) });
    }
    assert!(fixture.equals_its_rows());

    let kept = trail(&fixture, None);
    assert_eq!(kept.redrives.len(), 1);
    let (group, attempts) = kept.cancellation.expect("a mass cancel spares it").attempts.remove(0);
    assert_eq!(group, "g");
    assert_eq!(attempts[0].reason, "no card");
}

#[test]
fn a_schedule_remembers_its_last_runs_until_it_is_deleted() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let declare = || EventsCommand::Recur {
        topic: "t".into(),
        schedule: "s".to_string(),
        rule: Rule::Every { ms: 1000 },
        event: event("", "", Due::In(0)),
        succession: Succession::Resumes,
    };
    let id = |second: u32| format!("s@2027-01-05T09:00:{second:02}Z");
    let runs = || EventsQuery::Runs { topic: "t".into(), schedule: "s".to_string() };
    fixture.ask(declare()).unwrap();
    for second in (10..30).chain([1]) {
        fixture.publish(&id(second), "", Due::In(0));
    }
    fixture.publish("s@no time", "", Due::In(0));
    fixture.publish(&id(59), "", Due::In(5000));
    fixture.ask(declare()).unwrap();
    assert_eq!(fixture.job_view(runs()), EventsView::Runs((14..30).rev().map(id).collect()));
    fixture.assert_survives_a_snapshot();

    fixture.ask(EventsCommand::Forget { topic: "t".into(), schedule: "s".to_string() }).unwrap();
    fixture.ask(declare()).unwrap();
    assert_eq!(fixture.job_view(runs()), EventsView::Runs(Vec::new()));
}
