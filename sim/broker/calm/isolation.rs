//! Checks that trouble delays only itself.
//!
//! Each call and each good event of a tenant has a deadline. It follows from the tenant's own trouble, as the
//! manual bounds that, and never from another tenant's. A silent group excuses only the work that needs it.

use chronon_broker::api::{CatchUp, Refused, Request};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;

use super::super::history::Findings;
use super::label::Label;
use super::line::{Aim, Lane, OpenCall};
use super::plan::{
    CREDITS, Failure, HANGING_ENDPOINTS, Habits, ID_WINDOW_S, Intake, Outlet, RETRY_AFTER_NS, Resource,
    Trouble,
};
use super::posts::OUTAGE_NS;
use crate::config::CalmTrial;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::units::show_span;

/// The circumstances that all tenants of a trial share.
#[derive(Clone, Copy)]
pub(super) struct Conditions {
    pub trial: CalmTrial,
    pub start: WorldTime,
    /// The time at which the tenants stop publishing.
    pub end: WorldTime,
    pub silence: Option<Silence>,
    /// The time that one post of a hanging endpoint takes.
    pub hanging_ns: u64,
    /// The most single publishes that a broker has on their way to one group.
    pub sending_max: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Silence {
    pub group: GroupId,
    pub start: WorldTime,
    pub end: WorldTime,
}

/// The oracle of one tenant.
#[derive(Clone)]
pub(super) struct Isolation {
    pub conditions: Conditions,
    /// The number of deliveries, posts and fetched records so far.
    pub arrival_count: u64,
    topic: String,
    habits: Habits,
    ballast_lane: Lane,
    /// The group of the topic to which the events are forwarded.
    target_group: Option<GroupId>,
    owed: SortedMap<Label, Debt>,
    arrived: SortedSet<Label>,
    /// The number of times that ballast has arrived.
    ballast_count: u64,
    /// The time from which no ballast may arrive.
    recalled_at: Option<WorldTime>,
    /// The publishes that ended so early in the silence that no broker may send them afterwards.
    abandoned: SortedSet<Label>,
    /// Those that ended later in it. Only the ones that were on their way may arrive.
    dropped: SortedSet<Label>,
    /// The number of these that have arrived.
    straggler_count: usize,
    /// The time of the first publish that the silent group left unanswered.
    unanswered_since: Option<WorldTime>,
}

#[derive(Clone, Copy)]
struct Debt {
    due: WorldTime,
    deadline: WorldTime,
    /// True if the event is known to be ready from `due` on, in a group that answers.
    is_ready: bool,
}

impl Isolation {
    pub(super) fn new(
        conditions: Conditions,
        topic: String,
        habits: Habits,
        ballast_lane: Lane,
        target_group: Option<GroupId>,
    ) -> Self {
        Self {
            conditions,
            arrival_count: 0,
            topic,
            habits,
            ballast_lane,
            target_group,
            owed: SortedMap::new(),
            arrived: SortedSet::new(),
            ballast_count: 0,
            recalled_at: None,
            abandoned: SortedSet::new(),
            dropped: SortedSet::new(),
            straggler_count: 0,
            unanswered_since: None,
        }
    }

    pub(super) fn is_served(&self) -> bool {
        self.owed.is_empty()
    }

    /// Records an event that the cluster must deliver, and that is due at `due` at the latest.
    pub(super) fn owe(&mut self, label: Label, lane: Lane, due: WorldTime, is_ready: bool) {
        if self.arrived.contains(&label) {
            return;
        }
        let (grace_ns, allowance_ns) = self.own_delay(label, lane);
        // Endpoints that have never posted take their first turns in any order.
        let first_turns_ns =
            if self.waits_for_slots() { (HANGING_ENDPOINTS - 1) * self.conditions.hanging_ns } else { 0 };
        let start = self.conditions.start.after(self.habits.receives_after_ns + grace_ns + first_turns_ns);
        let mut deadline = due.max(start).after(allowance_ns + self.shared_delay_ns() + SLACK_NS);
        let silence =
            self.silence_of(lane.group).or(self.target_group.and_then(|group| self.silence_of(group)));
        if let Some(silence) = silence {
            deadline = deadline.max(silence.end.after(RECOVERY_NS));
        }
        self.owed.insert(label, Debt { due, deadline, is_ready: is_ready && silence.is_none() });
    }

    /// Lets an event that has arrived do so once more.
    pub(super) fn expect_again(&mut self, label: Label, findings: &mut Findings) {
        if !matches!(label, Label::Ballast(_)) && self.arrived.remove(&label) {
            findings.waive("Isolated: an acknowledgement waited for half of its lease");
        }
    }

    /// Checks a delivery, a post or a fetched record.
    pub(super) fn arrived(&mut self, now: WorldTime, label: Label, findings: &mut Findings) {
        self.arrival_count += 1;
        // A consumer that claims takes its few scouts one by one, before any probe.
        if matches!(label, Label::Scout(_)) && matches!(self.habits.outlet, Outlet::Claims { .. }) {
            self.postpone_debts(now);
        }
        if !matches!(label, Label::Ballast(_)) {
            let is_first = !self.arrived.contains(&label);
            findings.check("Isolated", is_first || self.conditions.silence.is_some(), || {
                format!(
                    "expected {} to arrive once, since nothing failed, but it came again{}",
                    label.id(),
                    self.whose()
                )
            });
            return self.finished(label);
        }
        self.ballast_count += 1;
        if self.is_busy_with_bad_events() {
            self.postpone_debts(now);
        }
        if let Some(recalled_at) = self.recalled_at {
            findings.check("RecallHolds", now <= recalled_at.after(SLACK_NS), || {
                let late = span(now.since(recalled_at));
                format!(
                    "expected no event after its recall, but {} came {late} later{}",
                    label.id(),
                    self.whose()
                )
            });
        }
        self.straggler_count += usize::from(self.dropped.remove(&label));
        let was_on_its_way =
            !self.abandoned.contains(&label) && self.straggler_count <= self.conditions.sending_max;
        findings.check("RecallHolds", was_on_its_way, || {
            format!(
                "expected no broker to send {} long after its call had ended, but it arrived{}",
                label.id(),
                self.whose()
            )
        });
    }

    /// Records that the tenant has got all that it wants of an event.
    pub(super) fn finished(&mut self, label: Label) {
        self.arrived.insert(label);
        self.owed.remove(&label);
    }

    pub(super) fn recall(&mut self, at: WorldTime) {
        // A forward that is on its way to a silent target is retried.
        self.recalled_at = Some(if self.conditions.silence.is_some() { at.after(REQUEST_NS) } else { at });
    }

    /// Records a warning that a catch-up policy has left out occurrences. Only a silence is a cause for that.
    pub(super) fn skipped(&mut self, first_second: u64, count: u64) {
        if self.habits.intake != Intake::Schedule(CatchUp::All)
            && self.silence_of(self.ballast_lane.group).is_some()
        {
            (first_second..first_second + count).for_each(|second| self.finished(Label::Occurrence(second)));
        }
    }

    /// Records a publish that was cancelled or has failed. A command that is on its way may still be retried.
    pub(super) fn abandon(&mut self, now: WorldTime, open: &OpenCall) {
        if let Aim::Send { label, lane, .. } = open.aim
            && let Some(silence) = self.silence_of(lane.group)
            && open.asked_at > silence.start
            && now.after(SLACK_NS) < silence.end
        {
            let is_early = now.after(REQUEST_NS + SLACK_NS) < silence.end;
            let labels = if is_early { &mut self.abandoned } else { &mut self.dropped };
            labels.insert(label);
        }
    }

    /// Checks a claim that has found no event, and says that there is none.
    pub(super) fn found_nothing(&self, asked_at: WorldTime, findings: &mut Findings) {
        let missed = self.owed.iter().find(|(_, debt)| debt.is_ready && debt.due < asked_at);
        findings.check("Isolated", missed.is_none(), || {
            let id = missed.map(|(label, _)| label.id()).unwrap_or_default();
            format!(
                "expected a claim to find {id} or to ask for another call, but it ended as idle{}",
                self.whose()
            )
        });
    }

    /// Checks that a stream does not keep sending to a consumer that is behind. It may need two leases to notice.
    pub(super) fn check_inbox(&self, count: usize, findings: &mut Findings) {
        findings.check("BuffersBounded", count < 4 * CREDITS as usize, || {
            format!(
                "expected a stream to wait for a slow consumer, but {count} deliveries pile up{}",
                self.whose()
            )
        });
    }

    /// Checks that a long poll ends empty only after its whole wait. Its client would otherwise spin.
    pub(super) fn waited(&self, now: WorldTime, open: &OpenCall, findings: &mut Findings) {
        let waited_ns = now.since(open.asked_at);
        findings.check("ReplyTrue", waited_ns >= wait_ns(&open.request) / 100 * 99, || {
            format!(
                "expected {} to wait, but it ended empty after {}{}",
                open.request.name(),
                span(waited_ns),
                self.whose()
            )
        });
    }

    /// Records that the consumer has been busy with its own earlier events until now.
    fn postpone_debts(&mut self, now: WorldTime) {
        let deadline = now.after(SLACK_NS);
        self.owed.values_mut().for_each(|debt| debt.deadline = debt.deadline.max(deadline));
    }

    /// Returns true while a consumer's own bad events may still go before later ones, however slow the cluster is. Each
    /// has a first attempt, a first retry, and one later retry that alternates with a new event.
    fn is_busy_with_bad_events(&self) -> bool {
        let Habits { trouble, outlet, .. } = self.habits;
        matches!(trouble, Trouble::BadEvents(Failure::Status(_)))
            && matches!(outlet, Outlet::Stream | Outlet::Claims { .. })
            && self.ballast_count <= 3 * trouble.ballast().0
    }

    /// Returns the time for which a call may queue behind its tenant's ballast, all of which is sent at the start.
    fn ballast_left_ns(&self, open: &OpenCall) -> u64 {
        let trouble = self.habits.trouble;
        let batches = trouble.ballast().0.div_ceil(trouble.ballast_batch() as u64);
        let loaded_at = self.conditions.start.after(batches * TURN_NS);
        loaded_at.max(open.asked_at).since(open.asked_at)
    }

    pub(super) fn check_events(&self, now: WorldTime, findings: &mut Findings) {
        if let Some((label, debt)) = self.owed.iter().find(|(_, debt)| now > debt.deadline) {
            findings.check("Isolated", false, || {
                let allowed = span(debt.deadline.since(debt.due));
                format!(
                    "expected {} within {allowed} of its due time, but it still waits{}",
                    label.id(),
                    self.whose()
                )
            });
        }
    }

    pub(super) fn check_open_call(&mut self, now: WorldTime, open: &OpenCall, findings: &mut Findings) {
        let wait_ns = match &open.request {
            Request::Subscribe(_) => return,
            Request::RedriveMatching(_) => self.habits.trouble.ballast().0 * SECOND,
            Request::Publish(_) | Request::PublishBatch(_) => self.ballast_left_ns(open),
            // The trial of cost has so few sessions that the ballast takes all.
            Request::Claim(_) if self.habits.trouble == Trouble::Shuffled => {
                wait_ns(&open.request) + self.ballast_left_ns(open)
            }
            // A schedule that changes its partition twice takes a dozen commands, and so does a split.
            Request::SetSchedule(_) | Request::SplitTopic(_) => SLACK_NS,
            request => wait_ns(request),
        };
        let mut allowed_ns = wait_ns + SLACK_NS;
        if let Some(silence) = self.excuse(open) {
            if matches!(open.request, Request::Produce(_)) && open.asked_at > silence.start {
                self.unanswered_since.get_or_insert(open.asked_at);
            }
            // A Kafka connection answers in order, so its batches for a group that is down fail at once.
            let is_down =
                self.unanswered_since.is_some_and(|at| open.asked_at > at.after(REQUEST_NS + SLACK_NS));
            allowed_ns += match open.request {
                Request::Produce(_) if is_down && open.asked_at < silence.end => 0,
                // The group is back, but the batch queues behind a command that the silence has lost.
                Request::Produce(_) if is_down => STALL_NS,
                Request::PublishBatch(_) => REQUEST_NS + STALL_NS,
                // It may first wait for half of a request behind other publishes.
                Request::Publish(_) => 3 * REQUEST_NS / 2 + STALL_NS,
                _ => 2 * REQUEST_NS,
            };
        }
        if now.since(open.asked_at) > allowed_ns {
            findings.check("Isolated", false, || {
                let name = open.request.name();
                format!(
                    "expected an answer to {name} within {}, but it still waits{}",
                    span(allowed_ns),
                    self.whose()
                )
            });
        }
    }

    /// Checks the end of a call, which has failed if there is a `refusal`.
    pub(super) fn check_answer(&self, open: &OpenCall, refusal: Option<&Refused>, findings: &mut Findings) {
        let has_cause = match (refusal, self.habits.trouble) {
            (None, _) => true,
            (Some(Refused::Unauthenticated(_)), Trouble::ExpiringJwts) => open.aim == Aim::Receive,
            (Some(Refused::NotAMember), Trouble::SlowConsumer { resubscribes }) => resubscribes,
            (Some(Refused::OverQuota { .. }), _)
            | (Some(Refused::Invalid(_)), Trouble::Greedy(Resource::Partitions)) => open.aim == Aim::Spend,
            (Some(Refused::Unavailable(_) | Refused::Overloaded(_) | Refused::NotAMember), _) => {
                self.excuse(open).is_some()
            }
            (Some(_), _) => false,
        };
        findings.check("Isolated", has_cause, || {
            format!("expected {} to succeed, but got {refusal:?}{}", open.request.name(), self.whose())
        });
    }

    /// Returns the delay that a tenant's own trouble may cause: a time from the start in which nothing
    /// need arrive, and a time for each event after that.
    fn own_delay(&self, label: Label, lane: Lane) -> (u64, u64) {
        let Habits { trouble, outlet, .. } = self.habits;
        let (count, _) = trouble.ballast();
        let work_ns = count * (trouble.handling_ns() + TURN_NS);
        match (trouble, outlet) {
            // The breaker probes after 1 and 2 s, then every 4 s, and then searches the untried events.
            (Trouble::BadEvents(Failure::Status(500)), Outlet::Endpoint { breaker: 1.. }) => {
                (3 * SECOND + work_ns, 4 * SECOND)
            }
            // The first attempts and the first retries go before later events.
            (Trouble::BadEvents(Failure::Status(_)), Outlet::Stream | Outlet::Claims { .. }) => (work_ns, 0),
            (Trouble::Edited, _) => (0, 2 * SECOND),
            (Trouble::BadEvents(Failure::Status(_)) | Trouble::Filtered, _) => (work_ns / 2, 0),
            // The answer to a scheduled webhook concerns only that one.
            (Trouble::BadEvents(Failure::RetryAfter), _) if self.habits.intake == Intake::Webhook => (0, 0),
            // The first attempt and the first retry each begin a rest.
            (Trouble::BadEvents(Failure::RetryAfter), _) => (RETRY_AFTER_NS, RETRY_AFTER_NS),
            // First attempts may take all slots once, or until three have failed at the path.
            (Trouble::BadEvents(Failure::NoAnswer), Outlet::Endpoint { .. }) => {
                (trouble.post_timeout_ns(), 0)
            }
            (Trouble::DeadPath, _) => (2 * trouble.post_timeout_ns(), 0),
            (Trouble::Backlog, _) if lane.position == self.ballast_lane.position => (2 * work_ns, work_ns),
            // Each claim or fetch begins at a random partition.
            (Trouble::Backlog, _) => (0, 4 * SECOND),
            // The window narrows only after leases have ended, so some work is done twice.
            (Trouble::SlowConsumer { .. }, _) => (4 * work_ns, 0),
            (Trouble::ExpiringJwts, _) if matches!(label, Label::Ballast(_)) => (4 * count * SECOND, 0),
            (Trouble::ExpiringJwts, _) => (0, SECOND),
            (Trouble::FullOfIds, _) => (0, 2 * ID_WINDOW_S * SECOND),
            (Trouble::ReceiverDown, _) => (OUTAGE_NS + 4 * SECOND + work_ns, 0),
            // The consumer begins late, and takes the events that have piled up one by one.
            (Trouble::BlockedKey(_), _) => (2 * SECOND, 0),
            (Trouble::Shuffled, _) => (work_ns, 0),
            _ => (0, 0),
        }
    }

    /// Returns the delay that the trial may cause to everybody.
    fn shared_delay_ns(&self) -> u64 {
        match (self.conditions.trial, self.habits.outlet) {
            // The next free slot goes to an endpoint that answers.
            _ if self.waits_for_slots() => self.conditions.hanging_ns,
            (CalmTrial::SilentGroup, Outlet::Claims { .. } | Outlet::Fetch) => STALL_NS,
            (CalmTrial::SilentGroup, _) if self.habits.receives_after_ns > 0 => STALL_NS,
            _ => 0,
        }
    }

    fn waits_for_slots(&self) -> bool {
        self.conditions.trial == CalmTrial::HangingReceivers
            && matches!(self.habits.outlet, Outlet::Endpoint { .. } | Outlet::Forward)
    }

    /// Returns the silence that may delay or fail a call.
    fn excuse(&self, open: &OpenCall) -> Option<Silence> {
        let silence = match open.aim {
            // The replaced event may be in any partition, and a webhook's id in the topic of any origin.
            Aim::Send { .. } if matches!(self.habits.intake, Intake::Replace | Intake::Webhook) => {
                self.conditions.silence
            }
            Aim::Send { lane, .. } => {
                let needs_catalog = self.habits.intake == Intake::Transact;
                self.silence_of(lane.group).or(self.catalog_silence().filter(|_| needs_catalog))
            }
            Aim::Settle(group) => self.silence_of(group),
            // The deadlines of the events judge the delay of a consumer's calls.
            Aim::Receive | Aim::Prepare | Aim::Spend | Aim::Intervene | Aim::Check => self.conditions.silence,
        };
        silence.filter(|silence| open.asked_at < silence.end.after(RECOVERY_NS))
    }

    fn silence_of(&self, group: GroupId) -> Option<Silence> {
        self.conditions.silence.filter(|silence| silence.group == group)
    }

    fn catalog_silence(&self) -> Option<Silence> {
        self.conditions.silence.filter(|_| self.conditions.trial == CalmTrial::SilentCatalog)
    }

    fn whose(&self) -> String {
        let Habits { intake, outlet, trouble, .. } = self.habits;
        let trial = self.conditions.trial.word();
        format!(" (trial {trial}, topic {}: {intake:?} to {outlet:?}, own trouble {trouble:?})", self.topic)
    }
}

fn wait_ns(request: &Request) -> u64 {
    match request {
        Request::Claim(call) => call.wait.as_nanos() as u64,
        Request::Fetch(call) => call.wait.as_nanos() as u64,
        _ => 0,
    }
}

fn span(ns: u64) -> String {
    show_span(ns / MILLISECOND * MILLISECOND)
}

/// The time for a few commits, a heartbeat that tells a backup of them, and a controller's round.
const SLACK_NS: u64 = 3 * SECOND / 2;
/// The time that one delivery takes beside its handling.
const TURN_NS: u64 = 100 * MILLISECOND;
/// The shipped time for which a broker retries a request.
const REQUEST_NS: u64 = 8 * SECOND;
/// The shipped time after which a broker passes over a group that does not answer.
const STALL_NS: u64 = 5 * SECOND / 2;
/// The time after a silence in which the leases of lost deliveries end.
const RECOVERY_NS: u64 = 25 * SECOND;
