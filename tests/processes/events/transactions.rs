//! Transactions of the Rust client on a real node.

use std::time::Duration;

use chronon::client::events::{EventsError, NewEvent, Subscribe, TransactError};

use crate::common::node::Node;
use crate::common::wait::{WAIT_MAX, next};

#[test]
fn a_delivery_gives_its_output_once_and_returns_its_credit() {
    let node = Node::start("transact-once");
    node.json("topic create out");
    node.with_events(&[b"a", b"b", b"c"], async |events| {
        let mut inputs = events.subscribe(Subscribe::new("t", "g").credits(1)).unwrap();
        // A task, because programs need the call's future to be `Send`.
        let worker = tokio::spawn(async move {
            for _ in 0..3 {
                let input = next(&mut inputs).await;
                let output = NewEvent::new("out", input.payload().to_vec());
                assert!(!events.transact([&input], [output.clone()]).await.unwrap()[0].is_duplicate);
                let again = events.transact([&input], [output]).await;
                assert!(matches!(again, Err(TransactError::LeaseLost { .. })), "{again:?}");
            }
        });
        worker.await.unwrap();
    });
    assert_eq!(node.json("consumers describe t g")["lag"], 0);
    node.json("consumers create out g");
    assert_eq!(node.json("consumers describe out g")["lag"], 3);
}

#[test]
fn an_invalid_event_is_named_and_the_renewal_ends() {
    Node::start("transact-invalid").with_events(&[b"a"], async |events| {
        let wanted = Subscribe::new("t", "g").ack_timeout(Duration::from_secs(1)).renew_for(WAIT_MAX * 2);
        let mut inputs = events.subscribe(wanted).unwrap();
        let held = next(&mut inputs).await;
        let outputs = [NewEvent::new("t", "b"), NewEvent::new("t", "c").named("x".repeat(9999))];
        let error = events.transact([&held], outputs).await.unwrap_err();
        assert!(matches!(error, TransactError::Failed(EventsError::Refused { .. })), "{error:?}");
        assert!(error.to_string().starts_with("events[1]: "), "{error}");
        assert_eq!(next(&mut inputs).await.payload(), b"a");
    });
}
