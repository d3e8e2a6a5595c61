//! Handles the `Ack` stream. Acknowledgements that arrive together are sent to their partitions as
//! a batch, and are answered in order.

use std::collections::BTreeMap;
use std::pin::pin;

use chronon_core::events::{Disposition, Settled, Settlement, WHY_BYTES_MAX};
use chronon_core::types::Nanos;
use futures_util::future::{BoxFuture, lazy};
use futures_util::stream::TryReadyChunksError;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Api, status};
use crate::shared::convert;
use crate::shared::delivery_ids::{DELIVERY_ID_BYTES_MAX, read_delivery_id};
use chronon_broker::api::internal::{Membership, Refused, Settle, Settlements};
use chronon_broker::drain::ServingState;
use chronon_server::broker::internal::Pending;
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
        let (api, mut bursts) = (self.for_stream(), acks.map_ok(shortened).try_ready_chunks(BURST_ACKS_MAX));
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
        let (api, burst) = (self.clone(), self.begin_to_settle(acks));
        Box::pin(async move { Ok(api.settled(burst, Outage::InAnswer).await?.0) })
    }

    fn begin_to_settle(&self, acks: Vec<pb::AckRequest>) -> Burst {
        let mut answers = Vec::with_capacity(acks.len());
        let mut members: BTreeMap<Membership, (Vec<PendingAck>, Vec<Settlement>)> = BTreeMap::new();
        for (place, ack) in acks.into_iter().enumerate() {
            let disposition = disposition(&ack);
            let mut answer = pb::AckResponse { delivery_id: ack.delivery_id, ..pb::AckResponse::default() };
            match read_delivery_id(&answer.delivery_id) {
                Some((of, grant, attempt)) => {
                    let (pending, settlements) = members.entry(of).or_default();
                    pending.push(PendingAck { place, how: word(&disposition) });
                    settlements.push(Settlement { seq: grant.seq, attempt, granted: grant.op, disposition });
                }
                None => {
                    answer.error = format!(
                        "delivery_id {:?} is malformed; pass the delivery_id of a delivery unchanged",
                        answer.delivery_id
                    )
                }
            }
            answers.push(answer);
        }
        let begin = |(membership, (pending, settlements))| {
            (pending, self.begin(Settle { membership, settlements, reports: Vec::new() }))
        };
        Burst { answers, by_member: members.into_iter().map(begin).collect() }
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
            let Settlements { results: settled, floor, ack_timeout, .. } = match begun.reply().await {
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
            for (PendingAck { place, how }, settled) in pending.into_iter().zip(settled) {
                let answer = &mut answers[place];
                answer.committed_offset = convert::signed(floor);
                match settled {
                    Settled::Done => answer.success = true,
                    Settled::Stale { why } => answer.error = why,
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
    ack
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
        pb::Disposition::Release => Disposition::Release,
    }
}

fn word(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "ack",
        Disposition::Nack { .. } => "nack",
        Disposition::Term { .. } => "term",
        Disposition::InProgress => "in_progress",
        Disposition::Release => "release",
    }
}

/// Maximum number of acknowledgements in a batch.
const BURST_ACKS_MAX: usize = 256;
/// Maximum number of unanswered batches per stream, beyond which the client waits.
const BURSTS_MAX: usize = 64;
