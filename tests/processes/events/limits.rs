//! Size, count and time limits, as seen by gRPC clients with default settings and by health probes.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use axum::http;
use bytes::Bytes;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::ext::cluster_service_client::ClusterServiceClient;
use chronon::client::proto::ext::effect_service_client::EffectServiceClient;
use chronon::client::proto::ext::event_stream_client::EventStreamClient;
use chronon::client::proto::ext::schedule_service_client::ScheduleServiceClient;
use chronon::client::proto::ext::topic_service_client::TopicServiceClient;
use chronon::client::proto::{cronos_db as pb, ext};
use chronon::client::{Connector, events::Events, events::NewEvent};
use chronon_lab::local_cluster::LocalCluster;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{StreamExt as _, iter, pending};
use tonic::codec::CompressionEncoding;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes_of, program_after, started};
use crate::common::node::{Node, http_get};
use crate::common::wait::{WAIT_MAX, block_on, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const MIB: usize = 1 << 20;
const CONTENT_BYTES_MAX: usize = 4 * MIB - 2048;

fn start(program: &Path, folder: &Folder, nodes: u16) -> LocalCluster {
    started(nodes_of(program, folder.path(), nodes).for_events())
}

/// Runs `test` against the first of `nodes` nodes, which have a topic `t` of one partition.
fn with_nodes(name: &str, nodes: u16, test: impl AsyncFnOnce(Channel, &mut LocalCluster)) {
    let folder = Folder::new(name);
    let mut cluster = start(Path::new(CHRONON), &folder, nodes);
    block_on(async {
        let events = Events::connect([format!("http://{}", cluster.grpc_address(0))], TIMEOUT).await.unwrap();
        let topic = ext::CreateTopicRequest { topic: "t".to_owned(), partitions: 1, ..Default::default() };
        let create = |channel, topic| async { TopicServiceClient::new(channel).create_topic(topic).await };
        events.call(topic, create).await.unwrap();
        let test = test(events.channel().await.unwrap(), &mut cluster);
        timeout(2 * TIMEOUT, test).await.expect("the test ends");
    });
}

fn event(id: impl ToString, bytes: usize) -> pb::Event {
    let message_id = id.to_string();
    let topic = "t".to_owned();
    let payload = vec![7; bytes].into();
    pb::Event { message_id, topic, payload, schedule_ts: 1, ..Default::default() }
}

fn batch(events: impl IntoIterator<Item = pb::Event>) -> pb::PublishBatchRequest {
    pb::PublishBatchRequest { events: events.into_iter().collect(), allow_duplicate: false }
}

async fn publish(channel: &Channel, events: impl IntoIterator<Item = pb::Event>) -> pb::PublishBatchResponse {
    EventServiceClient::new(channel.clone()).publish_batch(batch(events)).await.unwrap().into_inner()
}

fn subscription(max_buffer_size: i32) -> pb::SubscribeRequest {
    let topic = "t".to_owned();
    let consumer_group = "g".to_owned();
    pb::SubscribeRequest {
        topic,
        consumer_group,
        max_buffer_size,
        ack_timeout_ms: 600_000,
        ..Default::default()
    }
}

fn claim(count: u32) -> ext::ClaimRequest {
    let [topic, consumer_group, worker] = ["t", "workers", "one"].map(str::to_owned);
    ext::ClaimRequest {
        topic,
        consumer_group,
        worker,
        count,
        max_deliver: 1,
        lease_ms: 600_000,
        ..Default::default()
    }
}

#[test]
fn the_status_of_an_invalid_request_names_its_field() {
    with_nodes("limits-field", 1, async |channel, _| {
        let named = |status: Status| (status.code(), status.metadata().get("chronon-field").cloned());
        let invalid = |field: &str| (Code::InvalidArgument, Some(field.parse().unwrap()));
        let limits =
            ext::AlterTopicRequest { topic: "t".to_owned(), dedup_ids_max: Some(0), ..Default::default() };
        let altered = TopicServiceClient::new(channel.clone()).alter_topic(limits).await;
        assert_eq!(named(altered.unwrap_err()), invalid("dedup_ids_max"));
        let listing =
            ext::ListScheduledRequest { topic: "t".to_owned(), page: "x".to_owned(), ..Default::default() };
        let listed = ScheduleServiceClient::new(channel).list_scheduled(listing).await;
        assert_eq!(named(listed.unwrap_err()), invalid("page"));
    });
}

#[test]
fn a_large_batch_is_accepted_and_claimed_in_parts_without_using_attempts() {
    with_nodes("limits-claim", 1, async |channel, _| {
        let events = (0..9).map(|id| event(id, MIB)).chain([event("largest", CONTENT_BYTES_MAX)]);
        assert_eq!(publish(&channel, events).await.published_count, 10);
        let mut effects = EffectServiceClient::new(channel);
        let mut offsets = Vec::new();
        for expected in [3, 3, 3, 1, 0] {
            let claimed = effects.claim(claim(50)).await.unwrap().into_inner().deliveries;
            assert_eq!(claimed.iter().map(|it| it.attempt).collect::<Vec<_>>(), vec![1; expected]);
            offsets.extend(claimed.into_iter().map(|it| it.event.unwrap().offset));
        }
        assert_eq!(offsets, (0..10).collect::<Vec<_>>());
    });
}

#[test]
fn an_event_that_no_default_client_receives_is_refused_unless_a_backup_has_it() {
    with_nodes("limits-event", 1, async |channel, cluster| {
        let refused = publish(&channel, [event("a", CONTENT_BYTES_MAX + 1), event("b", 4 * MIB + 1)]).await;
        assert!(refused.results[0].error.contains("the limit is 4192256"), "{refused:?}");
        assert_eq!(refused.results[1].error, "payload exceeds 4MB limit");

        use ext::backup_record::What;
        // Its time is in seconds, which earlier versions accepted as well.
        let old = pb::Event { topic: "old".to_owned(), schedule_ts: now_seconds(), ..event("old", 4 * MIB) };
        let records = [
            What::Topic(ext::CreateTopicRequest {
                topic: "old".to_owned(),
                partitions: 1,
                ..Default::default()
            }),
            What::Event(ext::BackedUpEvent { event: Some(old), ..Default::default() }),
            What::End(ext::BackupEnd { records: 2, ..Default::default() }),
        ];
        let records = iter(records.map(|what| ext::BackupRecord { what: Some(what) }));
        assert_eq!(
            ClusterServiceClient::new(channel.clone()).restore(records).await.unwrap().get_ref().events,
            1
        );
        let events = Events::connect([format!("http://{}", cluster.grpc_address(0))], TIMEOUT).await.unwrap();
        let mut deliveries = events.subscribe(chronon::client::events::Subscribe::new("old", "g")).unwrap();
        assert_eq!(deliveries.next().await.unwrap().unwrap().payload().len(), 4 * MIB);
        let mut effects = EffectServiceClient::new(channel).max_decoding_message_size(5 * MIB);
        let claimed = effects.claim(ext::ClaimRequest { topic: "old".to_owned(), ..claim(5) }).await.unwrap();
        assert_eq!(claimed.get_ref().deliveries.len(), 1);
    });
}

#[test]
fn private_meta_is_refused_unless_a_backup_has_it() {
    use chronon_broker::api::BackupRecord;
    use chronon_broker::format::backup::decode;
    use ext::backup_record::What;
    with_nodes("limits-private", 1, async |channel, _| {
        let meta = [("\0chronon-headers".to_owned(), "x-token:secret".to_owned())].into();
        let private = pb::Event { meta, ..event("a", 1) };
        let answer = publish(&channel, [private.clone(), event("b", 1)]).await;
        assert!(answer.results[0].error.contains("are reserved") && answer.results[1].success, "{answer:?}");

        let old = pb::Event { topic: "old".to_owned(), ..private.clone() };
        let schedule = ext::SetRecurringRequest {
            event: Some(old.clone()),
            name: "s".to_owned(),
            every_ms: 3_600_000,
            ..Default::default()
        };
        let refusal =
            ScheduleServiceClient::new(channel.clone()).set_recurring(schedule.clone()).await.unwrap_err();
        assert!(refusal.message().contains("are reserved"), "{refusal}");

        let topic = ext::CreateTopicRequest { topic: "old".to_owned(), partitions: 1, ..Default::default() };
        let records = [
            What::Topic(topic),
            What::Recurring(schedule),
            What::Event(ext::BackedUpEvent { event: Some(old), ..Default::default() }),
            What::End(ext::BackupEnd { records: 3, ..Default::default() }),
        ];
        let mut cluster = ClusterServiceClient::new(channel);
        cluster.restore(iter(records.map(ext::BackupRecord::from))).await.unwrap();
        let request = ext::BackupRequest { topics: vec!["old".to_owned()], ..Default::default() };
        let mut backup = cluster.backup(request).await.unwrap().into_inner();
        let mut events = Vec::new();
        while let Some(record) = backup.message().await.unwrap() {
            let Some(What::Encoded(bytes)) = record.what else { continue };
            match decode(&bytes).unwrap() {
                BackupRecord::Event(backed_up) => events.push(backed_up.event),
                BackupRecord::Schedule(schedule) => events.push(schedule.event),
                _ => {}
            }
        }
        assert!(events.len() >= 2);
        for event in events {
            let headers = event.fields.unwrap().webhook_headers.unwrap();
            assert_eq!(headers, [("x-token".to_owned(), "secret".to_owned())]);
        }
    });
}

#[test]
fn a_batch_may_have_the_fields_that_only_the_server_sets() {
    with_nodes("limits-echo", 1, async |channel, _| {
        let echoed = pb::Event { offset: 7, checksum: 9, ..event("a", 1) };
        let answer = publish(&channel, [echoed, event("", 1), event("a", 1)]).await;
        assert_eq!((answer.published_count, answer.error_count, answer.duplicate_count), (1, 1, 1));
        assert_eq!(answer.results[1].error, "message_id is required");
    });
}

#[test]
fn counts_and_sizes_are_checked_with_and_without_gzip() {
    with_nodes("limits-counts", 1, async |channel, _| {
        let plain = EventServiceClient::new(channel);
        let gzip = plain.clone().send_compressed(CompressionEncoding::Gzip);
        for (name, mut client) in [("plain", plain), ("gzip", gzip)] {
            let refused = client.publish_batch(batch(vec![pb::Event::default(); 65_537])).await.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument, "{name}: {refused}");
            assert!(refused.message().contains("events has more than the limit of 65536"), "{refused}");
            let refused = client.publish_batch(batch([event("long", 16 * MIB)])).await.unwrap_err();
            assert_eq!(refused.code(), Code::OutOfRange, "{name}: {refused}");
            let events = (0..5000).map(|number| event(format!("{name}-{number}"), 1));
            assert_eq!(client.publish_batch(batch(events)).await.unwrap().get_ref().published_count, 5000);
        }
    });
}

fn now_seconds() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().try_into().unwrap()
}

#[test]
fn times_in_the_wrong_unit_are_refused_and_endless_spans_harm_nothing() {
    with_nodes("limits-times", 1, async |channel, _| {
        let seconds = now_seconds() + 3600;
        let events = [
            pb::Event { schedule_ts: seconds, ..event("a", 1) },
            pb::Event { expires_ts: seconds * 1_000_000_000, ..event("b", 1) },
            pb::Event { schedule_ts: seconds * 1000, ..event("later", 1) },
            event("now", 1),
        ];
        let results = publish(&channel, events).await.results;
        assert!(results[0].error.contains("like seconds") && results[1].error.contains("like nanoseconds"));
        assert!(results[2].success && results[3].success, "{results:?}");
        let topic = "t".to_owned();
        let message_id = "later".to_owned();
        let moved = ext::RescheduleRequest {
            topic,
            message_id,
            schedule_ts: seconds * 1_000_000,
            ..Default::default()
        };
        let refused = ScheduleServiceClient::new(channel.clone()).reschedule(moved).await.unwrap_err();
        assert!(refused.message().contains("like microseconds"), "{refused}");

        let topic = "endless".to_owned();
        let [dedup_window_ms, retain_age_ms] = [i64::MAX; 2];
        let endless = ext::CreateTopicRequest {
            topic: topic.clone(),
            dedup_window_ms,
            retain_age_ms,
            ..Default::default()
        };
        TopicServiceClient::new(channel.clone()).create_topic(endless).await.unwrap();
        let twice = publish(&channel, vec![pb::Event { topic, ..event("c", 1) }; 2]).await;
        assert_eq!((twice.published_count, twice.duplicate_count), (1, 1));
        let mut client = EventServiceClient::new(channel);
        let mut deliveries = client.subscribe(iter([subscription(1)])).await.unwrap().into_inner();
        let delivery_id = deliveries.message().await.unwrap().unwrap().delivery_id;
        let nack = pb::AckRequest { delivery_id, retry_delay_ms: i64::MAX, ..Default::default() };
        let mut answers = client.ack(iter([nack])).await.unwrap().into_inner();
        assert!(answers.message().await.unwrap().unwrap().success);
    });
}

#[test]
fn a_stream_answers_what_came_before_a_bad_message_and_ends_with_the_error() {
    with_nodes("limits-streams", 1, async |channel, _| {
        let streamed =
            |id, bytes| ext::StreamedEvent { id, event: Some(event(id, bytes)), allow_duplicate: false };
        let events = iter([streamed(1, 1), streamed(2, 13 * MIB), streamed(3, 17 * MIB), streamed(4, 1)]);
        let mut results =
            EventStreamClient::new(channel.clone()).publish_stream(events).await.unwrap().into_inner();
        let mut answered = BTreeSet::new();
        let error = loop {
            match results.message().await {
                Ok(result) => answered
                    .extend(result.map(|it| (it.id, it.result.unwrap().success)).or_else(|| panic!("OK"))),
                Err(error) => break error,
            }
        };
        assert_eq!((answered, error.code()), ([(1, true), (2, false)].into(), Code::OutOfRange));

        let acks = [5 * MIB, 17 * MIB]
            .map(|bytes| pb::AckRequest { delivery_id: "x".repeat(bytes), ..Default::default() });
        let mut answers = EventServiceClient::new(channel).ack(iter(acks)).await.unwrap().into_inner();
        assert!(
            answers.message().await.unwrap().unwrap().error.contains("is malformed; pass the delivery_id")
        );
        assert_eq!(answers.message().await.unwrap_err().code(), Code::OutOfRange);
    });
}

#[test]
fn a_later_subscribe_request_changes_the_credits() {
    with_nodes("limits-credits", 1, async |channel, _| {
        assert!(publish(&channel, (0..20).map(|id| event(id, 1))).await.success);
        let (requests, stream) = mpsc::channel(4);
        requests.send(subscription(3)).await.unwrap();
        let mut client = EventServiceClient::new(channel.clone());
        let mut deliveries = client.subscribe(ReceiverStream::new(stream)).await.unwrap().into_inner();
        for number in 0..8 {
            if number == 3 {
                requests
                    .send(pb::SubscribeRequest { max_buffer_size: 8, ..Default::default() })
                    .await
                    .unwrap();
            }
            deliveries.message().await.unwrap().unwrap();
        }
        let rest = ext::ClaimRequest { consumer_group: "g".to_owned(), max_deliver: 0, ..claim(20) };
        let rest = EffectServiceClient::new(channel).claim(rest).await.unwrap();
        assert_eq!(rest.get_ref().deliveries.len(), 12, "the subscriber has no more than its credits");
        requests.send(subscription(-1)).await.unwrap();
        assert_eq!(deliveries.message().await.unwrap_err().code(), Code::InvalidArgument);
    });
}

/// Makes a call with a deadline that only the server enforces, and returns its status.
async fn call_with_deadline(address: SocketAddr, path: &str, request: &impl Message) -> Code {
    let length = u32::try_from(request.encoded_len()).unwrap().to_be_bytes();
    let body = Full::new(Bytes::from([&[0][..], &length, &request.encode_to_vec()].concat()));
    let request = http::Request::post(format!("http://{address}{path}"))
        .header("content-type", "application/grpc")
        .header("grpc-timeout", "300m");
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
    let (head, body) = client.request(request.body(body).unwrap()).await.unwrap().into_parts();
    let body = body.collect().await.unwrap();
    Status::from_header_map(body.trailers().unwrap_or(&head.headers)).unwrap().code()
}

#[test]
fn a_passed_deadline_is_deadline_exceeded() {
    with_nodes("limits-deadline", 1, async |_, cluster| {
        let address = cluster.grpc_address(0);
        let poll = ext::ClaimRequest { wait_ms: 60_000, ..claim(1) };
        let unary = call_with_deadline(address, "/cronos_db.ext.v1.EffectService/Claim", &poll).await;
        let streamed =
            call_with_deadline(address, "/cronos_db.EventService/Subscribe", &subscription(1)).await;
        assert_eq!([unary, streamed], [Code::DeadlineExceeded; 2]);
    });
}

#[test]
fn health_follows_readiness_and_open_streams_end_as_unavailable() {
    with_nodes("limits-health", 3, async |channel, cluster| {
        let of = |service: &str| HealthCheckRequest { service: service.to_owned() };
        let mut health = HealthClient::new(channel.clone());
        let http = cluster.http_address(0);
        assert_eq!(health.check(of("nonsense")).await.unwrap_err().code(), Code::NotFound);
        let mut watch = health.watch(of("cronos_db.EventService")).await.unwrap().into_inner();
        let mut becomes = async |status| while watch.message().await.unwrap().unwrap().status() != status {};
        becomes(ServingStatus::Serving).await;
        wait_until("ready", || http_get(http, "/health/ready").contains(r#""status":"ready""#));

        cluster.kill(1);
        cluster.kill(2);
        becomes(ServingStatus::NotServing).await;
        assert_eq!(health.check(of("")).await.unwrap().get_ref().status(), ServingStatus::NotServing);
        for path in ["/health/ready", "/health/deep"] {
            assert!(http_get(http, path).starts_with("HTTP/1.1 503"), "{path}");
        }
        cluster.start(1).unwrap();
        cluster.start(2).unwrap();
        cluster.wait_ready(WAIT_MAX).unwrap();
        becomes(ServingStatus::Serving).await;

        let mut results = EventStreamClient::new(channel.clone()).publish_stream(pending()).await.unwrap();
        let mut answers = EventServiceClient::new(channel).ack(pending()).await.unwrap();
        cluster.terminate(0).unwrap();
        becomes(ServingStatus::NotServing).await;
        for error in [
            results.get_mut().next().await.unwrap().unwrap_err(),
            answers.get_mut().next().await.unwrap().unwrap_err(),
        ] {
            assert_eq!(error.code(), Code::Unavailable, "{error}");
            assert!(error.message().contains("retry on another node"), "{error}");
        }
    });
}

#[test]
fn ports_that_are_full_of_idle_connections_still_answer_and_keep_subscriptions() {
    let folder = Folder::new("limits-idle");
    // This limit allows 66 gRPC connections, and fewer on the other ports.
    let cluster = start(&program_after(&folder, "ulimit -n 500"), &folder, 1);
    // The HTTP port reports readiness slightly later than the request port.
    wait_until("HTTP is ready", || http_get(cluster.http_address(0), "/readyz").starts_with("HTTP/1.1 200"));
    let server = format!("http://{}", cluster.grpc_address(0));
    assert!(
        Command::new(CHRONON)
            .args(["topic", "create", "t", "--server", &server])
            .output()
            .unwrap()
            .status
            .success()
    );
    block_on(async {
        let mut client = EventServiceClient::connect(server.clone()).await.unwrap();
        let mut deliveries = client.subscribe(iter([subscription(1)])).await.unwrap().into_inner();
        let connect = |port| (0..100).map(move |_| TcpStream::connect(port).unwrap());
        let ports = [cluster.grpc_address(0), cluster.http_address(0), cluster.addresses()[0]];
        let mut idle: Vec<TcpStream> = ports.into_iter().flat_map(connect).collect();
        // A connection that has sent half a request still counts as idle.
        idle[199].write_all(b"GET /health HTTP/1.1\r\n").unwrap();

        for path in ["/readyz", "/health", "/health/ready"] {
            assert!(http_get(cluster.http_address(0), path).starts_with("HTTP/1.1 200"), "{path}");
        }
        assert!(Connector::default().status(cluster.addresses()[0], TIMEOUT).unwrap().ready);
        let events = Events::connect([server], TIMEOUT).await.unwrap();
        events.publish(NewEvent::new("t", "x").named("after")).await.unwrap();
        let delivery = timeout(TIMEOUT, deliveries.message()).await.unwrap().unwrap().unwrap();
        assert_eq!(delivery.event.unwrap().message_id, "after");
    });
}

#[test]
fn ids_that_are_forgotten_early_are_counted_and_logged() {
    let node = Node::dev("forgotten-ids");
    node.text("topic create t --partitions 1 --dedup-ids 2");
    (0..3).for_each(|id| drop(node.text(&format!("publish t x --id waits-{id} --in 1d"))));
    for id in 0..5 {
        node.text(&format!("publish t x --id {id} --in 1d"));
        node.text(&format!("schedule cancel t {id}"));
    }
    wait_until("the metric", || node.get("/metrics").contains("message_ids_forgotten_total{topic=\"t\"} 3"));
    wait_until("the warning", || node.log().contains("--dedup-ids"));
}
