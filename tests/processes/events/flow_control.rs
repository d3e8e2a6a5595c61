//! Consumers and webhook receivers that cannot keep up, on a real node.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use chronon::client::events::Subscribe;
use chronon::client::proto::cronos_db::SubscribeRequest;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use tokio::time::sleep;
use tokio_stream::StreamExt as _;
use tonic::transport::Endpoint;

use crate::common::folder::Folder;
use crate::common::launch::{nodes_of, program_after};
use crate::common::node::Node;
use crate::common::wait::next;

#[test]
fn a_consumer_that_is_too_slow_for_its_credits_settles_a_backlog() {
    const EVENTS: usize = 150;
    Node::start("slow-consumer").with_events(&[&b"work"[..]; EVENTS], async |events| {
        // The default 100 credits take this consumer longer than two leases.
        let mut deliveries =
            events.subscribe(Subscribe::new("t", "g").ack_timeout(Duration::from_secs(1))).unwrap();
        let mut handled = 0;
        let mut settled = 0;
        while settled < EVENTS {
            let delivered = next(&mut deliveries).await;
            sleep(Duration::from_millis(25)).await;
            handled += 1;
            settled += usize::from(delivered.ack().await.is_ok());
            assert!(handled < 3 * EVENTS, "only {settled} of {handled} acknowledgements were accepted");
        }
    });
}

#[test]
fn subscribers_that_never_read_are_disconnected_when_another_needs_their_memory() {
    let folder = Folder::new("stuck-subscribers");
    // This is the smallest memory budget.
    let program = program_after(&folder, "export CHRONON_BUFFER_MEMORY=128MiB");
    let node = Node::format(&folder, nodes_of(&program, folder.path(), 1).for_events()).start_with_topic(1);
    let payload = vec![7; 1 << 20];
    node.with_events(&[&payload[..]; 4], async |events| {
        // Each holds one event, and the share of responses has room for 32.
        let mut stuck = Vec::new();
        for number in 0..40 {
            let endpoint = Endpoint::new(node.server()).unwrap().initial_stream_window_size(1 << 16);
            let mut client = EventServiceClient::new(endpoint.connect().await.unwrap());
            let topic = "t".to_owned();
            let consumer_group = format!("stuck-{number}");
            let request =
                tokio_stream::once(SubscribeRequest { topic, consumer_group, ..Default::default() });
            stuck.push(client.subscribe(request.chain(tokio_stream::pending())).await.unwrap());
        }
        let mut deliveries = events.subscribe(Subscribe::new("t", "live")).unwrap();
        for _ in 0..4 {
            let delivered = next(&mut deliveries).await;
            assert_eq!(delivered.payload(), payload);
            delivered.ack().await.unwrap();
        }
    });
    let log = node.log();
    assert!(log.contains("a client that reads nothing"), "{log}");
}

#[test]
fn retry_after_suspends_the_whole_endpoint() {
    let node = Node::start("retry-after");
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    node.json(&format!("endpoint set t hook http://{}/in --concurrency 1", receiver.local_addr().unwrap()));
    node.with_events(&[b"a", b"b", b"c"], async |_| {});
    // Answers the next post, whose body is one byte. Returns its idempotency key.
    let answer = |response: &str| {
        let (mut stream, _) = receiver.accept().unwrap();
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let head: Vec<String> =
            (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(reader.fill_buf().unwrap().len(), 1);
        write!(stream, "HTTP/1.1 {response}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").unwrap();
        head.into_iter().find(|line| line.starts_with("idempotency-key")).unwrap()
    };
    let began = Instant::now();
    let first = answer("429 Too Many Requests\r\nretry-after: 2");
    let mut keys = BTreeSet::from([answer("200 OK")]);
    assert!(
        began.elapsed() >= Duration::from_secs(2),
        "another event was posted after {:?}",
        began.elapsed()
    );
    keys.extend([answer("200 OK"), answer("200 OK")]);
    assert!(keys.len() == 3 && keys.contains(&first), "{first}: {keys:?}");
}
