//! A consumer for benchmarks, which receives and acknowledges a topic's events over gRPC.

use anyhow::Context as _;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;

/// A member of the consumer group `bench`. It leaves the group on drop.
pub(in crate::bench) struct Member {
    _subscriptions: mpsc::Sender<pb::SubscribeRequest>,
    delivered: Streaming<pb::Delivery>,
    acks: mpsc::Sender<pb::AckRequest>,
    answers: Streaming<pb::AckResponse>,
}

impl Member {
    pub(in crate::bench) async fn subscribe(channel: Channel, topic: &str) -> anyhow::Result<Self> {
        let (subscriptions, requests) = mpsc::channel(1);
        subscriptions.send(subscription(topic)).await?;
        let mut client = EventServiceClient::new(channel);
        let delivered = client.subscribe(ReceiverStream::new(requests)).await?.into_inner();
        let (acks, acked) = mpsc::channel(usize::try_from(CREDITS)?);
        let answers = client.ack(ReceiverStream::new(acked)).await?.into_inner();
        Ok(Self { _subscriptions: subscriptions, delivered, acks, answers })
    }

    /// Returns the next delivery, or `None` if the next message confirms an acknowledgement.
    /// Confirmations arrive in the order of the acknowledgements. This method is cancel safe.
    pub(in crate::bench) async fn receive(&mut self) -> anyhow::Result<Option<pb::Delivery>> {
        tokio::select! {
            delivery = self.delivered.next() => {
                Ok(Some(delivery.context("the benchmark's subscription ended before all events were delivered")??))
            }
            answer = self.answers.next() => {
                let answer = answer.context("the node ended the acknowledgement stream before the benchmark finished")??;
                anyhow::ensure!(answer.success, "an acknowledgement was refused: {}", answer.error);
                Ok(None)
            }
        }
    }

    pub(in crate::bench) async fn acknowledge(&self, delivery_id: String) -> anyhow::Result<()> {
        let ack = pb::AckRequest { delivery_id, success: true, ..pb::AckRequest::default() };
        Ok(self.acks.send(ack).await?)
    }
}

pub(super) fn subscription(topic: &str) -> pb::SubscribeRequest {
    pb::SubscribeRequest {
        consumer_group: "bench".to_owned(),
        topic: topic.to_owned(),
        partition_id: -1,
        max_buffer_size: CREDITS,
        ..pb::SubscribeRequest::default()
    }
}

/// The limit of unacknowledged deliveries.
const CREDITS: i32 = 3000;
