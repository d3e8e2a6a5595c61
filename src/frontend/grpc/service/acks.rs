//! Handles the `Ack` stream. Acknowledgements that arrive together are sent to their partitions as
//! a batch, and are answered in order.

use std::collections::BTreeMap;
use std::pin::pin;

use chronon_core::types::{Blob, Nanos};
use chronon_db::events::{
    AttemptReport, Disposition, RESULT_BYTES_MAX, Settled, Settlement, TRACE_BYTES_MAX, WHY_BYTES_MAX,
};
use futures_util::future::{BoxFuture, lazy};
use futures_util::stream::TryReadyChunksError;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use prost::bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Api, status};
use crate::shared::convert;
use crate::shared::delivery_ids::{DELIVERY_ID_BYTES_MAX, read_delivery_id};
use chronon_broker::api::{Membership, Refused, Settle, Settlements};
use chronon_broker::drain::ServingState;
use chronon_server::broker::Pending;
use chronon_wire::limits::shorten;
use chronon_wire::proto::cronos_db as pb;

/// A batch of acknowledgements in flight.
struct Burst {
    /// One response per acknowledgement, none marked as successful yet.
    answers: Vec<pb::AckResponse>,
    by_member: Vec<(Vec<PendingAck>, Pending<Settle>)>,
}

/// One acknowledgement of a batch.
struct PendingAck {
    /// Its index among the responses.
    place: usize,
    seq: u64,
    /// True if it has a result or a stack trace.
    /// Its disposition, as a metric label.
    how: &'static str,
}

impl Api {
    /// Serves an `Ack` stream. Responses keep the order of the requests, because older clients
    /// match them by position.
    pub(super) fn settle_stream(
        &self,
        acks: Streaming<pb::AckRequest>,
        transaction: Option<String>,
    ) -> impl Stream<Item = Result<pb::AckResponse, Status>> + use<> {
        let (sender, receiver) = mpsc::channel(BURSTS_MAX);
        let api = self.for_stream();
        let mut bursts = acks.map_ok(shortened).try_ready_chunks(BURST_ACKS_MAX);
        tokio::spawn(async move {
            let mut credential_ends = pin!(api.credential_ends());
            loop {
                let (acks, error) = tokio::select! {
                    burst = bursts.next() => match burst {
                        Some(Ok(acks)) => (acks, None),
                        Some(Err(TryReadyChunksError(acks, error))) => (acks, Some(error)),
                        None => return,
                    },
                    why = api.0.broker.until(|state| *state != ServingState::Open) => (Vec::new(), Some(Status::unavailable(why))),
                    error = &mut credential_ends => (Vec::new(), Some(error)),
                };
                // Start nothing while cut off: it might take effect without the client learning of
                // it.
                let burst = api.unless_cut_off(lazy(|_| api.begin_burst(acks, transaction.clone()))).await;
                if sender.send(burst).await.is_err() {
                    return;
                }
                if let Some(error) = error {
                    let _nobody_listens = sender.send(Err(error)).await;
                    return;
                }
            }
        });
        let api = self.clone();
        let answers = ReceiverStream::new(receiver).then(move |burst| {
            let api = api.clone();
            async move { api.unless_cut_off(burst?).await? }
        });
        answers.map_ok(|answers| stream::iter(answers).map(Ok)).try_flatten()
    }

    /// Returns the response, and after a renewal the group's ack timeout.
    pub(super) async fn settle_one(
        &self,
        ack: pb::AckRequest,
    ) -> Result<(pb::AckResponse, Option<Nanos>), Status> {
        // A worker stops renewing a lease that it was told is lost, so an outage must not look like that.
        let is_renewal = ack.disposition() == pb::Disposition::InProgress;
        let outage = if is_renewal { Outage::FailsCall } else { Outage::InAnswer };
        let burst = self.begin_to_settle(vec![shortened(ack)]);
        let (mut answers, ack_timeout) = self.settled(burst, outage).await?;
        Ok((answers.remove(0), ack_timeout))
    }

    pub(super) async fn unless_cut_off<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        tokio::select! {
            biased;
            why = self.0.broker.until(|state| matches!(state, ServingState::CutOff(_))) => Err(Status::unavailable(why)),
            done = work => Ok(done),
        }
    }

    /// Sends a batch to the broker at once, and returns a future of its responses.
    fn begin_burst(
        &self,
        acks: Vec<pb::AckRequest>,
        transaction: Option<String>,
    ) -> BoxFuture<'static, Result<Vec<pb::AckResponse>, Status>> {
        if let Some(id) = transaction.filter(|_| !acks.is_empty()) {
            return Box::pin(self.stage_acks(id, acks));
        }
        let api = self.clone();
        let burst = self.begin_to_settle(acks);
        Box::pin(async move { Ok(api.settled(burst, Outage::InAnswer).await?.0) })
    }

    fn begin_to_settle(&self, acks: Vec<pb::AckRequest>) -> Burst {
        let mut answers = Vec::with_capacity(acks.len());
        let mut members: BTreeMap<Membership, (Vec<PendingAck>, Vec<Settlement>)> = BTreeMap::new();
        let mut by_member = Vec::new();
        let mut begin = |membership, (pending, settlements), reports| {
            by_member.push((pending, self.begin(Settle { membership, settlements, reports })));
        };
        for (place, mut ack) in acks.into_iter().enumerate() {
            let disposition = disposition(&ack);
            let report = take_report(&mut ack, &disposition);
            let mut answer = pb::AckResponse { delivery_id: ack.delivery_id, ..pb::AckResponse::default() };
            match (read_delivery_id(&answer.delivery_id), report) {
                (Some((membership, grant, attempt)), Ok(report)) => {
                    let seq = grant.seq;
                    let pending = PendingAck { place, seq, how: word(&disposition) };
                    let settlement = Settlement { seq, attempt, granted: grant.op, disposition };
                    if let Some(report) = report {
                        // In a call of its own, a refused report fails no other settlement. The broker joins
                        // the calls of a member again, in their order.
                        if let Some((membership, earlier)) = members.remove_entry(&membership) {
                            begin(membership, earlier, Vec::new());
                        }
                        begin(membership, (vec![pending], vec![settlement]), vec![report]);
                    } else {
                        let (all_pending, settlements) = members.entry(membership).or_default();
                        all_pending.push(pending);
                        settlements.push(settlement);
                    }
                }
                (Some(_), Err(error)) => answer.error = error,
                (None, _) => {
                    answer.error = format!(
                        "delivery_id {:?} is malformed; pass the delivery_id of a delivery unchanged",
                        answer.delivery_id
                    )
                }
            }
            answers.push(answer);
        }
        for (membership, rest) in members {
            begin(membership, rest, Vec::new());
        }
        Burst { answers, by_member }
    }

    /// Waits for the responses. Only a refusal by access control fails the whole batch.
    /// Also returns the ack timeout of the last member.
    async fn settled(
        &self,
        Burst { mut answers, by_member }: Burst,
        outage: Outage,
    ) -> Result<(Vec<pb::AckResponse>, Option<Nanos>), Status> {
        let mut last_ack_timeout = None;
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for (pending, begun) in by_member {
            let Settlements { results: settled, floor, ack_timeout, cancelled, .. } =
                match begun.reply().await {
                    Ok(ends) => ends,
                    Err(error @ (Refused::Unauthenticated(_) | Refused::Denied(_))) => {
                        return Err(status(&error));
                    }
                    Err(error @ (Refused::Unavailable(_) | Refused::Overloaded(_)))
                        if outage == Outage::FailsCall =>
                    {
                        return Err(status(&error));
                    }
                    Err(error) => {
                        pending.iter().for_each(|pending| answers[pending.place].error = error.to_string());
                        continue;
                    }
                };
            last_ack_timeout = ack_timeout;
            for (PendingAck { place, seq, how }, settled) in pending.into_iter().zip(settled) {
                let answer = &mut answers[place];
                answer.committed_offset = convert::signed(floor);
                match settled {
                    Settled::Done => answer.success = true,
                    Settled::Stale { why } => {
                        answer.error = why;
                        answer.cancelled = cancelled.contains(&seq);
                    }
                }
                *counts.entry(if answer.success { how } else { "stale" }).or_default() += 1;
            }
        }
        counts.into_iter().for_each(|(how, count)| self.0.metrics.settled(how, count));
        Ok((answers, last_ack_timeout))
    }
}

/// The way in which a caller learns that a partition could not take a settlement.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Outage {
    InAnswer,
    FailsCall,
}

/// Truncates the texts of an acknowledgement. The state retains no longer reason, and an oversized
/// one would fail its whole batch. The response quotes the id, and valid ids are much shorter.
fn shortened(mut ack: pb::AckRequest) -> pb::AckRequest {
    shorten(&mut ack.error, WHY_BYTES_MAX);
    shorten(&mut ack.delivery_id, DELIVERY_ID_BYTES_MAX);
    shorten(&mut ack.stack, TRACE_BYTES_MAX);
    if let Some(result) = &mut ack.result {
        // A slice would keep the whole request in memory. One byte beyond the limit shows the excess.
        *result = Bytes::copy_from_slice(&result[..result.len().min(RESULT_BYTES_MAX + 1)]);
    }
    ack
}

/// Takes the result or the stack trace out of an acknowledgement, for a call with no other settlement.
fn take_report(ack: &mut pb::AckRequest, disposition: &Disposition) -> Result<Option<AttemptReport>, String> {
    if ack.result.is_none() && ack.stack.is_empty() {
        return Ok(None);
    }
    if ack.result.as_ref().is_some_and(|result| result.len() > RESULT_BYTES_MAX) {
        return Err(format!(
            "result has more than {RESULT_BYTES_MAX} bytes; store the data elsewhere and return a reference"
        ));
    }
    let is_failure = matches!(disposition, Disposition::Nack { .. } | Disposition::Term { .. });
    if !is_failure && !ack.stack.is_empty() {
        return Err("stack applies only to the dispositions NACK, DELAY and TERM".to_owned());
    }
    let trace = std::mem::take(&mut ack.stack);
    Ok(Some(AttemptReport { index: 0, trace, result: ack.result.take().map(Blob) }))
}

fn disposition(ack: &pb::AckRequest) -> Disposition {
    let rest = u64::try_from(ack.retry_delay_ms).ok().filter(|ms| *ms > 0).map(convert::span);
    let why = ack.error.clone();
    match ack.disposition() {
        pb::Disposition::Ack => Disposition::Ack,
        pb::Disposition::Unspecified if ack.success => Disposition::Ack,
        pb::Disposition::Unspecified | pb::Disposition::Nack | pb::Disposition::Delay => {
            Disposition::Nack { rest, why }
        }
        pb::Disposition::InProgress => Disposition::InProgress,
        pb::Disposition::Term => Disposition::Term { why },
        pb::Disposition::Release => rest.map_or(Disposition::Release, |wait| Disposition::Postpone { wait }),
    }
}

fn word(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "ack",
        Disposition::Nack { .. } => "nack",
        Disposition::Term { .. } => "term",
        Disposition::InProgress => "in_progress",
        Disposition::Release | Disposition::Postpone { .. } => "release",
    }
}

/// Maximum number of acknowledgements in a batch.
const BURST_ACKS_MAX: usize = 256;
/// Maximum number of unanswered batches per stream, beyond which the client waits.
const BURSTS_MAX: usize = 64;
