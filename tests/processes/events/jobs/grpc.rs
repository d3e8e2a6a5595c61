//! Jobs through the gRPC messages, with the input that the Rust client never sends.

use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::cronos_db::{AckRequest, Disposition, Event, JobOptions, PublishRequest};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::ext::job_service_client::JobServiceClient;
use tonic::Code;

use crate::common::node::Node;

#[test]
fn a_bad_option_or_limit_is_refused_by_its_name() {
    let node = Node::start("jobs-refusals");
    node.json("consumers create t g");
    node.with_events(&[], async |events| {
        let channel = events.channel().await.unwrap();
        let none = JobOptions::default;
        for (field, job) in [
            ("priority", JobOptions { priority: Some(257), ..none() }),
            ("flow", JobOptions { flow: "f".repeat(256), ..none() }),
            ("max_attempts", JobOptions { max_attempts: Some(1_000_001), ..none() }),
            ("backoff_ms", JobOptions { backoff_ms: Some(u64::MAX), ..none() }),
            ("max_backoff_ms", JobOptions { backoff_ms: Some(2), max_backoff_ms: Some(1), ..none() }),
            ("backoff_jitter", JobOptions { backoff_jitter: Some(256), ..none() }),
            ("timeout_ms", JobOptions { timeout_ms: Some(999), ..none() }),
            ("max_wait_ms", JobOptions { max_wait_ms: Some(1), ..none() }),
            ("overlap", JobOptions { overlap: "skip".to_owned(), ..none() }),
        ] {
            let event = Event {
                topic: "t".to_owned(),
                message_id: field.to_owned(),
                payload: "x".into(),
                schedule_ts: 1,
                job: Some(Box::new(job)),
                ..Event::default()
            };
            let request = PublishRequest { event: Some(event), allow_duplicate: false };
            let error =
                EventServiceClient::new(channel.clone()).publish(request).await.unwrap().into_inner().error;
            assert!(error.starts_with(&format!("{field} ")), "{field}: {error}");
        }
        let none = ext::GroupLimits::default;
        for (field, limits) in [
            ("limits", None),
            ("concurrency", Some(ext::GroupLimits { concurrency: Some(0), ..none() })),
            ("flow_rate", Some(ext::GroupLimits { flow_rate: Some(ext::Rate::default()), ..none() })),
            ("timeout_ms", Some(ext::GroupLimits { timeout_ms: Some(1), ..none() })),
            ("failure_topic", Some(ext::GroupLimits { failure_topic: "t".to_owned(), ..none() })),
        ] {
            let request =
                ext::SetLimitsRequest { topic: "t".to_owned(), consumer_group: "g".to_owned(), limits };
            let status = JobServiceClient::new(channel.clone()).set_limits(request).await.unwrap_err();
            assert_eq!(status.code(), Code::InvalidArgument);
            assert_eq!(status.metadata().get("chronon-field").unwrap(), field);
        }
    });
}

#[test]
fn a_bad_report_fails_only_its_own_settlement_on_a_stream() {
    Node::start("jobs-reports").with_events(&[&b"x"[..]; COUNT], async |events| {
        let channel = events.channel().await.unwrap();
        let claim = ext::ClaimRequest {
            topic: "t".to_owned(),
            consumer_group: "g".to_owned(),
            worker: "w".to_owned(),
            count: 100,
            wait_ms: 20_000,
            ..Default::default()
        };
        let claimed = EffectServiceClient::new(channel.clone()).claim(claim).await.unwrap().into_inner();
        assert_eq!(claimed.deliveries.len(), COUNT);
        let settle =
            |index: usize, disposition: Disposition, result_bytes: Option<usize>, stack: &str| AckRequest {
                delivery_id: claimed.deliveries[index].delivery_id.clone(),
                disposition: disposition.into(),
                result: result_bytes.map(|bytes| vec![7; bytes].into()),
                stack: stack.to_owned(),
                ..AckRequest::default()
            };
        let mut acks = vec![
            settle(0, Disposition::Ack, Some(RESULT_BYTES_MAX + 1), ""),
            settle(0, Disposition::Nack, Some(1), ""),
            settle(0, Disposition::Ack, None, "at main"),
            settle(0, Disposition::InProgress, None, ""),
        ];
        // Together, these results exceed the limit of one call to the broker.
        acks.extend((0..COUNT).map(|index| settle(index, Disposition::Ack, Some(RESULT_BYTES_MAX), "")));
        let mut client = EventServiceClient::new(channel);
        let mut answers = client.ack(tokio_stream::iter(acks)).await.unwrap().into_inner();
        for cause in ["result has more than", "only an acknowledgement", "stack applies only"] {
            let answer = answers.message().await.unwrap().unwrap();
            assert!(!answer.success && answer.error.contains(cause), "{answer:?}");
        }
        for _ in 0..=COUNT {
            let answer = answers.message().await.unwrap().unwrap();
            assert!(answer.success && !answer.report_dropped, "{answer:?}");
        }
        let id = claimed.deliveries[COUNT - 1].event.as_ref().unwrap().message_id.as_str();
        let outcome = events.outcome("t", id, None, std::time::Duration::ZERO).await.unwrap();
        assert_eq!(outcome.results[0].result.len(), RESULT_BYTES_MAX);
    });
}

const COUNT: usize = 20;
const RESULT_BYTES_MAX: usize = 64 << 10;
