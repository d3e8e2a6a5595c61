//! Sends settlements (ack, nack, term and others) to partitions. Each member has one command in
//! flight, and settlements that arrive meanwhile are combined into the next.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::events::{
    AttemptReport, Delivery, Disposition, GrantId, SettleNotes, Settled, Settlement, answer, command, query,
};

use crate::api::{Membership, Refused};
use crate::batches::Batches;
use crate::report::Holdings;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use crate::task::{Catch, Context, Step, Tasks};
use crate::topics;
use crate::units::u32_of;

/// The unanswered settlements of one owner, which identifies each request by a `K`.
#[derive(Clone)]
pub(crate) struct Settler<K> {
    tasks: Tasks<(Arc<Membership>, Option<Answer>)>,
    /// A member has a queue exactly while it has a task.
    queues: SortedMap<Arc<Membership>, Queue<K>>,
    /// True if renewals come from clients, which must learn of a changed ack timeout.
    serves_clients: bool,
}

/// The result of a command. A timer that collects the first batch ends without one.
type Answer = Result<(answer::Settled, Aftermath), Refused>;

/// The facts beside its results that a client learns from a command.
#[derive(Clone, Default)]
pub(crate) struct Aftermath {
    pub ack_timeout: Option<Nanos>,
    /// The sequence numbers of the stale settlements whose events were cancelled.
    pub cancelled: Vec<u64>,
}

#[derive(Clone)]
struct Queue<K> {
    waiting: Batches<Request<K>>,
    in_flight: Vec<Request<K>>,
}

#[derive(Clone)]
struct Request<K> {
    /// `None` if nobody needs the result.
    ticket: Option<K>,
    settlements: Vec<Settlement>,
    /// True if these acknowledge events that the group's filter left out.
    are_filtered: bool,
    /// The HTTP status with which a receiver answered.
    status: Option<u16>,
    /// Each has the index of its settlement in this request.
    reports: Vec<AttemptReport>,
}

/// The result of one request.
pub(crate) struct Ended<K> {
    pub ticket: K,
    pub membership: Arc<Membership>,
    pub settlements: Vec<Settlement>,
    pub result: Result<Applied, Refused>,
}

/// The results of settlements, and the progress of their consumer group.
pub(crate) struct Applied {
    /// One result per settlement, in order.
    pub results: Vec<Settled>,
    /// Every event below this position of the ready sequence is settled or dead.
    pub floor: u64,
    /// No delivery below this position was open as of its op.
    pub watermark: GrantId,
    pub aftermath: Aftermath,
}

impl<K> Request<K> {
    fn new(ticket: Option<K>, settlements: Vec<Settlement>) -> Self {
        Self { ticket, settlements, are_filtered: false, status: None, reports: Vec::new() }
    }
}

impl<K> Settler<K> {
    pub(crate) fn new(owner: Owner) -> Self {
        Self {
            tasks: Tasks::new(owner),
            queues: SortedMap::new(),
            serves_clients: owner == Owner::SubscriptionSettler,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    /// Queues settlements whose results come back with `ticket`.
    pub(crate) fn settle(
        &mut self,
        shared: &mut Shared,
        of: &Arc<Membership>,
        ticket: K,
        settlements: Vec<Settlement>,
        reports: Vec<AttemptReport>,
    ) {
        self.push(shared, of, Request { reports, ..Request::new(Some(ticket), settlements) });
    }

    /// Queues settlements whose results nobody waits for, unless a whole command's worth is waiting.
    pub(crate) fn settle_unanswered(
        &mut self,
        shared: &mut Shared,
        membership: &Arc<Membership>,
        settlements: Vec<Settlement>,
        reports: Vec<AttemptReport>,
    ) {
        let limits = &shared.config.limits;
        if !self.queues.get(membership).is_some_and(|queue| queue.waiting.fills_batch(limits)) {
            self.push(shared, membership, Request { reports, ..Request::new(None, settlements) });
        }
    }

    /// Like [`Self::settle`], for the outcome of a post and its HTTP status.
    pub(crate) fn settle_post(
        &mut self,
        shared: &mut Shared,
        of: &Arc<Membership>,
        ticket: K,
        (outcome, status): (Settlement, Option<u16>),
    ) {
        self.push(shared, of, Request { status, ..Request::new(Some(ticket), vec![outcome]) });
    }

    /// Releases a delivery that no consumer has seen. If the release is lost, the delivery times out.
    pub(crate) fn release(&mut self, shared: &mut Shared, of: &Arc<Membership>, delivery: &Delivery) {
        let settlements = vec![settlement(delivery, Disposition::Release)];
        self.push(shared, of, Request::new(None, settlements));
    }

    /// Acknowledges an event that the group's filter excludes. If the ack is lost, the event is
    /// delivered and filtered again.
    pub(crate) fn filter_out(&mut self, shared: &mut Shared, of: &Arc<Membership>, delivery: &Delivery) {
        let settlements = vec![settlement(delivery, Disposition::Ack)];
        self.push(shared, of, Request { are_filtered: true, ..Request::new(None, settlements) });
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) -> Vec<Ended<K>> {
        let Some((membership, answer)) = self.tasks.resume(shared, waiter, outcome) else {
            return Vec::new();
        };
        let Some(mut queue) = self.queues.remove(&membership) else { return Vec::new() };
        let mut requests = std::mem::take(&mut queue.in_flight);
        if self.serves_clients && matches!(answer, Some(Err(Refused::Unavailable(_)))) {
            // The partition has not answered for a whole timeout. The clients that queued meanwhile are
            // told now, instead of waiting one more timeout for each batch.
            for request in queue.waiting.items_mut() {
                let Some(ticket) = request.ticket.take() else { continue };
                let settlements = request.settlements.clone();
                requests.push(Request::new(Some(ticket), settlements));
            }
            queue.waiting.truncate_to_batch(&shared.config.limits);
        } else if self.serves_clients && matches!(answer, Some(Err(Refused::Overloaded(_)))) {
            // The command may have waited as long for a session. This refusal says that nothing is sent.
            for request in queue.waiting.items_mut().filter(|request| request.ticket.is_some()) {
                let settlements = std::mem::take(&mut request.settlements);
                requests.push(Request::new(request.ticket.take(), settlements));
            }
            queue.waiting.retain(|request| !request.settlements.is_empty());
        }
        if !queue.waiting.is_empty() {
            queue.in_flight = queue.waiting.take(&shared.config.limits);
            let mut all = Vec::new();
            let mut reports = Vec::new();
            for Request { settlements, are_filtered, reports: own, .. } in &queue.in_flight {
                reports.extend(own.iter().map(|report| AttemptReport {
                    index: report.index + u32_of(all.len()),
                    ..report.clone()
                }));
                all.extend(settlements.iter().map(|one| (one.clone(), *are_filtered)));
            }
            let statuses =
                queue.in_flight.iter().flat_map(|of| std::iter::repeat_n(of.status, of.settlements.len()));
            let has_status = queue.in_flight.iter().any(|of| of.status.is_some());
            let statuses: Vec<_> = if has_status { statuses.collect() } else { Vec::new() };
            let tells_lease = self.serves_clients
                && all.iter().any(|(settlement, _)| settlement.disposition == Disposition::InProgress);
            let is_from_consumer = self.serves_clients
                && all.iter().any(|(settlement, is_filtered)| {
                    !is_filtered && settlement.disposition != Disposition::Release
                });
            let of = Arc::clone(&membership);
            let key = Arc::clone(&membership);
            self.tasks.spawn(
                shared,
                move |cx| {
                    let answer = settle(cx, &of, &all, &statuses, &reports).catch()?;
                    if is_from_consumer && matches!(answer, Err(Refused::NotAMember)) {
                        cx.attempt("record a former member's late settlement", |cx| note_stale(cx, &of))?;
                    }
                    let answer = answer?;
                    let ack_timeout = if tells_lease { read_ack_timeout(cx, &of)? } else { None };
                    let cancelled =
                        if is_from_consumer { read_cancelled(cx, &of, &all, &answer)? } else { Vec::new() };
                    Ok((answer, Aftermath { ack_timeout, cancelled }))
                },
                move |answer| (Arc::clone(&key), Some(answer)),
            );
            self.queues.insert(Arc::clone(&membership), queue);
        }
        answer.map_or_else(Vec::new, |answer| distribute(shared, &membership, requests, answer))
    }

    pub(crate) fn holdings(&self) -> Holdings {
        vec![("tasks of settlements", self.tasks.len()), ("queues of settlements", self.queues.len())]
    }

    fn push(&mut self, shared: &mut Shared, of: &Arc<Membership>, request: Request<K>) {
        let queue = self.queues.entry(Arc::clone(of)).or_insert_with(|| {
            self.tasks.timer(shared, shared.now(), (Arc::clone(of), None));
            Queue { waiting: Batches::default(), in_flight: Vec::new() }
        });
        let report_bytes = request.reports.iter().map(|report| {
            report.trace.len() + report.result.as_ref().map_or(0, |result| result.as_slice().len())
        });
        let bytes = request.settlements.len() * SETTLEMENT_BYTES + report_bytes.sum::<usize>();
        queue.waiting.push(request, bytes);
    }
}

/// Returns the settlement of a delivery's attempt.
pub(crate) fn settlement(delivery: &Delivery, disposition: Disposition) -> Settlement {
    let Delivery { grant: GrantId { op, seq }, attempt, .. } = *delivery;
    Settlement { seq, attempt, granted: op, disposition }
}

/// Executes settlements, each marked with true if a filter left its event out. `statuses` is empty,
/// or has the HTTP status of each.
pub(super) fn settle(
    cx: &mut Context<'_>,
    of: &Membership,
    marked: &[(Settlement, bool)],
    statuses: &[Option<u16>],
    reports: &[AttemptReport],
) -> Step<answer::Settled> {
    let partition = topics::partition(cx, of.partition)?;
    if marked.iter().any(|(one, _)| matches!(one.disposition, Disposition::Postpone { .. })) {
        topics::require_newest_schema(cx, partition.group)?;
    }
    let has_filtered = marked.iter().any(|(_, is_filtered)| *is_filtered);
    let filtered =
        if has_filtered { marked.iter().map(|(_, is_filtered)| *is_filtered).collect() } else { Vec::new() };
    let command = || command::Settle {
        topic: partition.name(),
        group: of.group.clone(),
        member: of.member,
        settlements: marked.iter().map(|(one, _)| one.clone()).collect(),
        after: None,
        notes: SettleNotes {
            filtered: filtered.clone(),
            statuses: statuses.to_vec(),
            reports: reports.to_vec(),
        },
    };
    Ok(topics::execute::<command::Settle>(cx, &partition, &|encoding| encoding.encode(command()))?.1)
}

/// Reads which of the stale settlements belong to cancelled events. The results stand even if this fails.
fn read_cancelled(
    cx: &mut Context<'_>,
    membership: &Membership,
    marked: &[(Settlement, bool)],
    answer: &answer::Settled,
) -> Step<Vec<u64>> {
    let stale = marked.iter().zip(&answer.results).filter(|(_, result)| **result != Settled::Done);
    let seqs: Vec<u64> = stale.map(|((settlement, _), _)| settlement.seq).collect();
    if seqs.is_empty() {
        return Ok(seqs);
    }
    let view = cx.attempt("tell whether the event of a stale settlement was cancelled", |cx| {
        let partition = topics::partition(cx, membership.partition)?;
        topics::ask(cx, &partition, query::Revoked { topic: partition.name(), seqs: seqs.clone() })
    })?;
    Ok(view.flatten().map(Arc::unwrap_or_clone).unwrap_or_default())
}

/// Lets other nodes learn that a consumer still works on the deliveries of an earlier stream.
fn note_stale(cx: &mut Context<'_>, membership: &Membership) -> Step<()> {
    let partition = topics::partition(cx, membership.partition)?;
    let command = command::NoteStale { topic: partition.name(), group: membership.group.clone() };
    topics::command(cx, &partition, &command)
}

/// Reads the length of a renewed lease. The settlements stand even if this fails.
fn read_ack_timeout(cx: &mut Context<'_>, membership: &Membership) -> Step<Option<Nanos>> {
    let group = cx.attempt("read the length of a renewed lease", |cx| {
        let partition = topics::partition(cx, membership.partition)?;
        topics::group_view(cx, &partition, &membership.group)
    })?;
    Ok(group.flatten().map(|group| group.options.ack_timeout))
}

/// Gives each request its part of the answer to their command.
fn distribute<K>(
    shared: &mut Shared,
    membership: &Arc<Membership>,
    requests: Vec<Request<K>>,
    answer: Answer,
) -> Vec<Ended<K>> {
    let aftermath = answer.as_ref().map(|(_, aftermath)| aftermath.clone()).unwrap_or_default();
    let mut answer = answer.map(|(settled, _)| (settled.results.into_iter(), settled.floor, settled.in_hand));
    if let Err(error) = &answer
        && requests.iter().any(|request| request.ticket.is_none())
    {
        shared.report_retry("settle a delivery whose result nobody waits for", error.clone());
    }
    let ended = requests.into_iter().filter_map(|Request { ticket, settlements, .. }| {
        let result = match &mut answer {
            Ok((results, floor, watermark)) => {
                let results = results.take(settlements.len()).collect();
                let is_own = |seq: &u64| settlements.iter().any(|settlement| settlement.seq == *seq);
                let aftermath = Aftermath {
                    ack_timeout: aftermath.ack_timeout,
                    cancelled: aftermath.cancelled.iter().copied().filter(is_own).collect(),
                };
                Ok(Applied { results, floor: *floor, watermark: *watermark, aftermath })
            }
            Err(error) => Err(error.clone()),
        };
        Some(Ended { ticket: ticket?, membership: Arc::clone(membership), settlements, result })
    });
    ended.collect()
}

/// The assumed size of a settlement, including a short reason.
pub(super) const SETTLEMENT_BYTES: usize = 256;
