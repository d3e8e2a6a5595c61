//! Acknowledgements. Those that have arrived together go to their partitions together, and are answered in their order.

use std::collections::BTreeMap;

use chronon_core::events::{Disposition, Settled, Settlement, WHY_BYTES_MAX};
use futures_util::stream::TryReadyChunksError;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Api, convert};
use chronon_gateway::flow_control::Membership;
use chronon_gateway::settling::{Begun, Ends};
use chronon_wire::limits::shorten;
use chronon_wire::proto::cronos_db as pb;

/// Acknowledgements on their way.
struct Burst {
    /// One for each; none says yet that it succeeded.
    answers: Vec<pb::AckResponse>,
    by_member: Vec<(Vec<Said>, Begun)>,
}

/// One of them.
struct Said {
    /// Among the answers.
    place: usize,
    /// What the consumer says, for metrics.
    how: &'static str,
}

impl Api {
    /// Earlier clients tell answers by their order: it is that of what they answer.
    pub(super) fn settle_stream(
        &self,
        acks: Streaming<pb::AckRequest>,
    ) -> impl Stream<Item = Result<pb::AckResponse, Status>> + use<> {
        let (sender, receiver) = mpsc::channel(BURSTS_MAX);
        let (api, mut bursts) = (self.clone(), acks.map_ok(shortened).try_ready_chunks(BURST_ACKS_MAX));
        tokio::spawn(async move {
            loop {
                let (acks, error) = tokio::select! {
                    burst = bursts.next() => match burst {
                        Some(Ok(acks)) => (acks, None),
                        Some(Err(TryReadyChunksError(acks, error))) => (acks, Some(error)),
                        None => return,
                    },
                    why = api.0.leaving.begins() => (Vec::new(), Some(Status::unavailable(why))),
                };
                // What a node began while it is cut off might be done, and nobody told.
                let burst = api.unless_cut_off(api.begin_to_settle(acks)).await;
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
            async move { api.unless_cut_off(api.settled(burst?)).await }
        });
        answers.map_ok(|answers| stream::iter(answers).map(Ok)).try_flatten()
    }

    pub(super) async fn settle_one(&self, ack: pb::AckRequest) -> pb::AckResponse {
        let burst = self.begin_to_settle(vec![shortened(ack)]).await;
        self.settled(burst).await.remove(0)
    }

    async fn unless_cut_off<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        tokio::select! {
            biased;
            why = self.0.leaving.is_cut_off() => Err(Status::unavailable(why)),
            done = work => Ok(done),
        }
    }

    async fn begin_to_settle(&self, acks: Vec<pb::AckRequest>) -> Burst {
        let mut answers = Vec::with_capacity(acks.len());
        let mut members: BTreeMap<Membership, (Vec<Said>, Vec<Settlement>)> = BTreeMap::new();
        for (place, ack) in acks.into_iter().enumerate() {
            let disposition = disposition(&ack);
            let mut answer = pb::AckResponse { delivery_id: ack.delivery_id, ..pb::AckResponse::default() };
            match convert::read_delivery_id(&answer.delivery_id) {
                Some((of, grant, attempt)) => {
                    let (said, settlements) = members.entry(of).or_default();
                    said.push(Said { place, how: word(&disposition) });
                    settlements.push(Settlement { seq: grant.seq, attempt, granted: grant.op, disposition });
                }
                None => answer.error = format!("delivery_id {:?} names no delivery", answer.delivery_id),
            }
            answers.push(answer);
        }
        let mut by_member = Vec::with_capacity(members.len());
        for (of, (said, settlements)) in members {
            match self.0.settling.begin(&of, settlements).await {
                Ok(begun) => by_member.push((said, begun)),
                Err(error) => said.iter().for_each(|said| answers[said.place].error = error.to_string()),
            }
        }
        Burst { answers, by_member }
    }

    async fn settled(&self, Burst { mut answers, by_member }: Burst) -> Vec<pb::AckResponse> {
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for (said, begun) in by_member {
            let Ends { settled, floor, .. } = match begun.end().await {
                Ok(ends) => ends,
                Err(error) => {
                    said.iter().for_each(|said| answers[said.place].error = error.to_string());
                    continue;
                }
            };
            for (Said { place, how }, settled) in said.into_iter().zip(settled) {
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
        answers
    }
}

/// Cuts the texts of an acknowledgement. No more of a reason is kept, and one that no command holds
/// would fail all that came with it. The answer quotes the id, and no valid id is nearly so long.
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

const DELIVERY_ID_BYTES_MAX: usize = 1024;
/// Acknowledgements that are taken from a stream at once.
const BURST_ACKS_MAX: usize = 256;
/// Bursts of a stream that have no answers yet: who sends more waits.
const BURSTS_MAX: usize = 64;
