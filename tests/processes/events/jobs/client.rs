//! Jobs through the Rust client.

use std::time::Duration;

use chronon::client::events::{Due, Events, EventsError, NewEvent, Subscribe};
use chronon::client::proto::ext;
use tokio::time::{sleep, timeout};

use crate::common::node::Node;
use crate::common::wait::{WAIT_MAX, next};

#[test]
fn every_kind_of_publish_carries_the_options_to_a_delivery() {
    Node::start("jobs-options").with_events(&[], async |events| {
        let job = |flow: &str| NewEvent::new("t", "x").flow(flow).priority(2).max_attempts(4).timeout(HOUR);
        events.publish(job("single")).await.unwrap();
        let results = events.publish_batch([job("bad").priority(6), job("batch")]).await.unwrap();
        assert!(results[0].as_ref().unwrap_err().to_string().starts_with("priority must be"), "{results:?}");
        results[1].as_ref().unwrap();
        events.publisher().publish(job("stream")).await.unwrap().published().await.unwrap();
        events.transact([], [job("transaction")]).await.unwrap();
        events.debounce(job("debounce").max_wait(HOUR)).await.unwrap();
        assert_eq!(job("message").into_message().unwrap().job.unwrap().flow, "message");

        let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
        let mut flows = Vec::new();
        for _ in 0..5 {
            let delivered = next(&mut deliveries).await;
            assert_eq!(
                (delivered.priority(), delivered.max_attempts(), delivered.timeout()),
                (Some(2), Some(4), Some(HOUR))
            );
            flows.push(delivered.flow().unwrap().to_owned());
        }
        flows.sort();
        assert_eq!(flows, ["batch", "debounce", "single", "stream", "transaction"]);
    });
}

#[test]
fn a_consumer_learns_of_a_cancel_from_a_renewal_or_an_ack() {
    Node::start("jobs-cancel").with_events(&[], async |events| {
        events.publish(NewEvent::new("t", "x").named("slow")).await.unwrap();
        let wanted = Subscribe::new("t", "renewed").ack_timeout(Duration::from_secs(3)).renew_for(WAIT_MAX);
        let mut renewed = events.subscribe(wanted).unwrap();
        let slow = next(&mut renewed).await;
        assert!(!slow.is_cancelled());
        assert_eq!(events.cancel_unfinished("t", "slow").await.unwrap().running, 1);
        timeout(WAIT_MAX, slow.cancelled()).await.unwrap();
        assert!(matches!(events.cancel_unfinished("t", "slow").await, Err(EventsError::Refused { .. })));
        assert!(matches!(events.cancel_unfinished("t", "other").await, Err(EventsError::NotFound { .. })));
        drop(renewed);

        // Enough acks at once go as ranges.
        let batch =
            (0..10).map(|number| NewEvent::new("t", "x").flow(if number % 2 == 0 { "gone" } else { "kept" }));
        events.publish_batch(batch).await.unwrap();
        let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
        let mut held = Vec::new();
        for _ in 0..10 {
            held.push(next(&mut deliveries).await);
        }
        let filter = Some(ext::EventFilter { flow: "gone".to_owned(), ..Default::default() });
        let request = ext::CancelMatchingRequest { topic: "t".to_owned(), filter, ..Default::default() };
        let totals = events.cancel_matching(request, |_| {}).await.unwrap();
        assert_eq!((totals.scanned, totals.matched, totals.cancelled.unwrap().running), (10, 5, 5));
        let mut acks = tokio::task::JoinSet::new();
        for delivered in held {
            acks.spawn(async move { (delivered.ack().await.is_err(), delivered) });
        }
        for (is_refused, delivered) in acks.join_all().await {
            let is_gone = delivered.flow() == Some("gone");
            assert_eq!((is_refused, delivered.is_cancelled()), (is_gone, is_gone));
        }
    });
}

#[test]
fn a_wait_for_a_result_outlasts_the_timeout_of_a_call() {
    let node = Node::start("jobs-outcome");
    node.with_events(&[], async |events| {
        let event = NewEvent::new("t", "x").named("a").backoff(Duration::from_millis(1)).due(Due::In(HOUR));
        events.publish(event).await.unwrap();
        assert!(!events.outcome("t", "a", None, Duration::ZERO).await.unwrap().finished);
        let hasty = Events::connect([node.server()], CALL_TIMEOUT).await.unwrap();
        let work = async {
            sleep(CALL_TIMEOUT * 9 / 8).await;
            events.run_now("t", "a").await.unwrap();
            let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
            next(&mut deliveries).await.nack_with_stack("no paper", "at print", None).await.unwrap();
            let second = next(&mut deliveries).await;
            assert!(second.ack_with_result(vec![0; (64 << 10) + 1]).await.is_err());
            second.ack_with_result("42").await.unwrap();
        };
        let (outcome, ()) = tokio::join!(hasty.outcome("t", "a", Some("g"), WAIT_MAX), work);
        let outcome = outcome.unwrap();
        assert!(outcome.finished);
        assert_eq!(outcome.results, [ext::JobResult { consumer_group: "g".to_owned(), result: "42".into() }]);
        assert_eq!((outcome.attempts[0].number, outcome.attempts[0].stack.as_str()), (1, "at print"));
    });
}

#[test]
fn a_subscription_records_its_worker_if_it_names_one() {
    Node::start("jobs-worker").with_events(&[], async |events| {
        events.publish(NewEvent::new("t", "x").named("a")).await.unwrap();
        let mut deliveries = events.subscribe(Subscribe::new("t", "g").worker("printer")).unwrap();
        let delivered = next(&mut deliveries).await;
        assert_eq!(events.group_jobs("t", "g").await.unwrap().workers.len(), 1);
        delivered.ack().await.unwrap();
        let attempt = events.outcome("t", "a", Some("g"), WAIT_MAX).await.unwrap().attempts.remove(0);
        assert_eq!(attempt.worker, "printer");
        assert!(attempt.duration_ms.is_some());
    });
}

const HOUR: Duration = Duration::from_secs(3600);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
