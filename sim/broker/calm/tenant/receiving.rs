//! A tenant's consumer and its webhook receiver.

use std::time::Duration;

use chronon_broker::api::{
    Claim, Delivered, Fetch, FetchFrom, Fetched, GroupRequest, Request, Response, Settle, Subscribe,
};
use chronon_broker::io::{Post, PostOutcome};
use chronon_broker::records::{Records, split_batch};
use chronon_db::events::{Disposition, Settled};

use super::super::super::fields::{header, settlement};
use super::super::super::history::Findings;
use super::super::super::names::START_MS;
use super::super::super::receiver::Handling;
use super::super::label::Label;
use super::super::line::{Aim, OpenCall, Turn};
use super::super::plan::{CREDITS, Failure, Outlet, RETRY_AFTER_NS, SLOW_LEASE_NS, Trouble};
use super::super::posts::OUTAGE_NS;
use super::{Act, GROUP, Tenant};
use crate::time::{MILLISECOND, WorldTime};

impl Tenant {
    /// Takes the deliveries of a stream or a claim.
    pub(in super::super) fn receive(&mut self, deliveries: Vec<Delivered>, turn: &mut Turn<'_>) {
        let handling_ns =
            if self.habits.outlet == Outlet::Forward { 0 } else { self.habits.trouble.handling_ns() };
        let mut handled = Vec::new();
        for delivered in deliveries {
            // A stream that resumes begins with the deliveries that its member holds.
            let is_new = self.grants.insert((delivered.membership.partition, delivered.delivery.grant));
            if !is_new && self.habits.trouble == Trouble::ExpiringJwts {
                continue;
            }
            self.excuse_late_ack(&delivered, turn);
            let payload = delivered.event.payload.as_slice();
            // A copy has arrived once its topic has accepted it.
            let accepted_at =
                WorldTime::from_nanos(delivered.accepted.as_nanos() - START_MS as u64 * MILLISECOND);
            let arrived_at = if self.habits.outlet == Outlet::Forward { accepted_at } else { turn.now };
            match self.recognize(arrived_at, payload, delivered.delivery.due_ms, turn.findings) {
                Some(label) if handling_ns == 0 || matches!(label, Label::Scout(_)) => {
                    handled.push((label, delivered))
                }
                Some(label) => {
                    self.inbox.push_back((label, delivered));
                    self.agenda.entry(Act::Finish).or_insert_with(|| turn.now.after(handling_ns));
                }
                None => {}
            }
        }
        let waiting_count = self.inbox.len();
        self.oracle().check_inbox(waiting_count, turn.findings);
        for same_member in handled.chunk_by(|(_, first), (_, next)| first.membership == next.membership) {
            self.settle(same_member, turn);
        }
    }

    /// The cluster may take longer for a call than a slow consumer's lease lasts. If it has kept an acknowledgement
    /// waiting for half of that, the event may come once more.
    fn excuse_late_ack(&mut self, delivered: &Delivered, turn: &mut Turn<'_>) {
        let place = (delivered.membership.partition, delivered.delivery.grant.seq);
        let is_waiting = |open: &OpenCall| {
            let Request::Settle(call) = &open.request else { return false };
            self.has_outwaited(open, turn.now)
                && call
                    .settlements
                    .iter()
                    .any(|settlement| (call.membership.partition, settlement.seq) == place)
        };
        let is_late = turn.line.find(self.index, is_waiting).is_some() | self.late_acks.remove(&place);
        if is_late {
            let label = self.handled[&place];
            self.oracle().expect_again(label, turn.findings);
        }
    }

    fn has_outwaited(&self, open: &OpenCall, now: WorldTime) -> bool {
        matches!(self.habits.trouble, Trouble::SlowConsumer { .. })
            && now > open.asked_at.after(SLOW_LEASE_NS / 2)
    }

    pub(in super::super) fn receives(&self, post: &Post) -> bool {
        post.target.starts_with(&self.origin)
    }

    pub(in super::super) fn posted(
        &mut self,
        now: WorldTime,
        machine: usize,
        post: &Post,
        findings: &mut Findings,
    ) -> Handling {
        let handling = self.handle(now, post, findings);
        // Before the start, a broker may still have an endpoint's earlier settings.
        let conditions = self.oracle.as_ref().map(|oracle| oracle.conditions);
        if conditions.is_some_and(|conditions| conditions.silence.is_none() && now >= conditions.start) {
            self.posts.check(now, machine, self.habits, post, &handling, findings);
        }
        handling
    }

    fn handle(&mut self, now: WorldTime, post: &Post, findings: &mut Findings) -> Handling {
        let accepted = Handling {
            is_processed: true,
            outcome: PostOutcome::Accepted { status: 200 },
            after_ns: MILLISECOND,
        };
        if self.oracle.is_none() || post.target.ends_with("/moved") {
            return accepted;
        }
        let start = self.oracle().conditions.start;
        if self.habits.trouble == Trouble::ReceiverDown && (start..start.after(OUTAGE_NS)).contains(&now) {
            let why = "the receiver is down".to_owned();
            let outcome = PostOutcome::Failed { status: Some(503), why, retry_after: Duration::ZERO };
            return Handling { is_processed: false, outcome, after_ns: MILLISECOND };
        }
        let due_ms = header(post, "Chronon-Due").and_then(|due| due.parse().ok()).unwrap_or_default();
        let Some(label @ Label::Ballast(_)) = self.recognize(now, &post.body, due_ms, findings) else {
            return accepted;
        };
        let why = "the event is bad".to_owned();
        let outcome = match self.habits.trouble {
            Trouble::BadEvents(Failure::Status(status @ ..500)) => PostOutcome::Rejected { status, why },
            Trouble::BadEvents(Failure::Status(status)) => {
                PostOutcome::Failed { status: Some(status), why, retry_after: Duration::ZERO }
            }
            Trouble::BadEvents(Failure::RetryAfter) => PostOutcome::Failed {
                status: Some(429),
                why,
                retry_after: Duration::from_nanos(RETRY_AFTER_NS),
            },
            Trouble::BadEvents(Failure::NoAnswer) | Trouble::DeadPath | Trouble::HangingReceivers { .. } => {
                PostOutcome::Failed { status: None, why, retry_after: Duration::ZERO }
            }
            _ => {
                self.oracle().finished(label);
                return accepted;
            }
        };
        let after_ns = if outcome.status().is_some() { MILLISECOND } else { post.timeout.as_nanos() as u64 };
        Handling { is_processed: false, outcome, after_ns }
    }

    pub(super) fn ask_for_events(&mut self, turn: &mut Turn<'_>) {
        let topic = self.read_topic();
        let group = GROUP.to_owned();
        let options = GroupRequest::default();
        let trouble = self.habits.trouble;
        let request: Request = match self.habits.outlet {
            Outlet::Endpoint { .. } => return,
            Outlet::Stream | Outlet::Forward => {
                let credits =
                    if matches!(trouble, Trouble::Recalled(_) | Trouble::Backlog) { 1 } else { CREDITS };
                let subscription_id =
                    if trouble == Trouble::ExpiringJwts { self.name.clone() } else { String::new() };
                Subscribe {
                    topic,
                    group,
                    partition_id: -1,
                    options,
                    subscription_id,
                    credits,
                    deliveries_max: u64::MAX,
                    worker: String::new(),
                }
                .into()
            }
            Outlet::Claims { wait } => {
                let count = if matches!(trouble, Trouble::Backlog | Trouble::BlockedKey(_)) { 1 } else { 10 };
                Claim { topic, group, options, worker: self.name.clone(), count, wait }.into()
            }
            Outlet::Fetch => {
                let from = |(position, offset): (u32, &i64)| FetchFrom {
                    partition: (topic.clone(), position),
                    offset: *offset,
                    bytes_max: FETCH_BYTES,
                };
                let partitions = (0..).zip(&self.offsets).map(from).collect();
                Fetch { partitions, bytes_min: 1, wait: Duration::from_secs(2), bytes_max: FETCH_BYTES }
                    .into()
            }
        };
        turn.call_with(self.credential(turn.now), self.index, self.receives_at, Aim::Receive, request);
    }

    /// Takes the end of a subscription, a claim or a fetch, and plans the next.
    pub(super) fn answered_with_events(
        &mut self,
        open: &OpenCall,
        response: Option<Response>,
        turn: &mut Turn<'_>,
    ) {
        let mut pause_ns = self.habits.trouble.handling_ns();
        match response {
            Some(Response::Claim(claimed)) if claimed.deliveries.is_empty() && !claimed.more => {
                self.oracle().waited(turn.now, open, turn.findings);
                if self.settled_at < open.asked_at && !self.is_settling(turn) {
                    self.oracle().found_nothing(open.asked_at, turn.findings);
                }
                pause_ns = IDLE_PAUSE_NS;
            }
            Some(Response::Claim(claimed)) => self.receive(claimed.deliveries, turn),
            Some(Response::Fetch(results)) => {
                if results
                    .iter()
                    .all(|result| result.as_ref().is_ok_and(|fetched| fetched.batches.0.is_empty()))
                {
                    self.oracle().waited(turn.now, open, turn.findings);
                }
                for (position, result) in results.into_iter().enumerate() {
                    match result {
                        Ok(fetched) => self.read_records(position, fetched, turn),
                        Err(_) => pause_ns = IDLE_PAUSE_NS,
                    }
                }
            }
            _ => pause_ns = IDLE_PAUSE_NS,
        }
        self.agenda.insert(Act::Receive, turn.now.after(pause_ns));
    }

    /// Opens a new stream, and goes on with the deliveries of the old one.
    pub(super) fn resubscribe(&mut self, turn: &mut Turn<'_>) {
        // Closing the stream gives its deliveries back, and only ballast may arrive twice.
        let settles_good_event = |open: &OpenCall| {
            let Request::Settle(call) = &open.request else { return false };
            let mut labels = call
                .settlements
                .iter()
                .map(|settlement| self.handled[&(call.membership.partition, settlement.seq)]);
            labels.any(|label| !matches!(label, Label::Ballast(_)))
        };
        if turn.line.find(self.index, settles_good_event).is_some() {
            self.agenda.insert(Act::Intervene, turn.now.after(IDLE_PAUSE_NS));
        } else if let Some(call) = turn.line.find(self.index, |open| open.aim == Aim::Receive) {
            turn.line.cancel(call);
            self.ask_for_events(turn);
        }
    }

    pub(super) fn finish_oldest(&mut self, turn: &mut Turn<'_>) {
        let oldest = self.inbox.pop_front().expect("the consumer has a delivery");
        self.settle(&[oldest], turn);
        if !self.inbox.is_empty() {
            self.agenda.insert(Act::Finish, turn.now.after(self.habits.trouble.handling_ns()));
        }
    }

    pub(super) fn settled(&mut self, now: WorldTime, open: &OpenCall, results: &[Settled]) {
        let Request::Settle(call) = &open.request else { unreachable!("the answer is to a settlement") };
        self.settled_at = now;
        for (settlement, result) in call.settlements.iter().zip(results) {
            if settlement.disposition == Disposition::Ack && *result == Settled::Done {
                let label = self.handled[&(call.membership.partition, settlement.seq)];
                self.oracle().finished(label);
            } else if self.has_outwaited(open, now) {
                self.late_acks.insert((call.membership.partition, settlement.seq));
            }
        }
    }

    fn settle(&mut self, deliveries: &[(Label, Delivered)], turn: &mut Turn<'_>) {
        let mut settlements = Vec::new();
        for (label, delivered) in deliveries {
            let place = (delivered.membership.partition, delivered.delivery.grant.seq);
            let is_first = self.handled.insert(place, *label).is_none();
            let why = "the event is bad".to_owned();
            let disposition = match self.habits.trouble {
                _ if !matches!(label, Label::Ballast(_)) => Disposition::Ack,
                Trouble::BadEvents(Failure::NoAnswer) | Trouble::BlockedKey(_) => continue,
                Trouble::BadEvents(_) => Disposition::Nack { rest: None, why },
                Trouble::ExpiringJwts if is_first => Disposition::Term { why },
                _ => Disposition::Ack,
            };
            settlements.push(settlement(delivered, disposition));
        }
        if !settlements.is_empty() {
            let (_, first) = &deliveries[0];
            let call = Settle { membership: (*first.membership).clone(), settlements, reports: Vec::new() };
            let aim = Aim::Settle(first.partition.group);
            turn.call_with(self.credential(turn.now), self.index, self.settles_at, aim, call.into());
        }
    }

    fn read_records(&mut self, position: usize, fetched: Fetched, turn: &mut Turn<'_>) {
        let mut batches = fetched.batches.0;
        while let Some(batch) = split_batch(&mut batches) {
            let records = Records::parse(&batch).expect("a broker sends valid batches");
            let first = self.offsets[position];
            for (_, record) in records.iter().filter(|(offset, _)| *offset >= first) {
                self.recognize(turn.now, record.value.unwrap_or_default(), record.timestamp, turn.findings);
            }
            self.offsets[position] = records.offsets().end;
        }
    }

    /// Shows an arrival to the oracle.
    fn recognize(
        &mut self,
        now: WorldTime,
        payload: &[u8],
        due_ms: i64,
        findings: &mut Findings,
    ) -> Option<Label> {
        let label = Label::of(payload, due_ms);
        findings.check("PayloadIntact", label.is_some(), || {
            format!("expected an event of topic {}, but got {}", self.topic, payload.escape_ascii())
        });
        self.oracle().arrived(now, label?, findings);
        label
    }
}

const FETCH_BYTES: u32 = 1 << 20;
/// The pause of a consumer that has got nothing.
const IDLE_PAUSE_NS: u64 = 200 * MILLISECOND;
