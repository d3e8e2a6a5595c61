//! The bytes that a node writes, keeps in memory and reads for events in random due order.

use std::time::{Duration, SystemTime};

use chronon::client::events::{Due, NewEvent, Subscribe};
use rustix::process::Signal;

use crate::common::node::Node;
use crate::common::wait::{next, wait_until};

const EVENTS: u64 = 80_000;
const PAYLOAD_BYTES: u64 = 2048;
const BATCH: u64 = 500;
/// One event of this many falls due first.
const STRIDE: u64 = 40;
/// The time between due times. After an hour the scrub would read everything.
const STEP: Duration = Duration::from_secs(1200);

fn payload(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(PAYLOAD_BYTES as usize / 8)
}

/// Advances the clock by a step, and checks the events that fall due.
fn deliver_next(node: &Node, group: &str, count: u64) {
    node.text("dev advance 20m");
    node.with_events(&[], async |events| {
        // The partitions get equal shares of the credits, but not of the events.
        let mut deliveries = events.subscribe(Subscribe::new("t", group).credits(2 * count as i32)).unwrap();
        let mut open = Vec::new();
        for _ in 0..count {
            let delivered = next(&mut deliveries).await;
            let event = delivered.event().unwrap();
            assert!(event.payload == payload(event.message_id.parse().unwrap()), "{}", event.message_id);
            open.push(delivered);
        }
    });
}

#[test]
fn a_payload_is_written_once_leaves_memory_and_is_read_alone() {
    let mut node = Node::dev("cost");
    node.text("topic create t");
    let resident = |node: &Node| node.counter("status", "RssAnon:") << 10;
    let resident_before = resident(&node);
    let written_before = node.counter("io", "write_bytes:");
    let start = SystemTime::now();
    node.with_events(&[], async |events| {
        let event = |number: u64| {
            let due = Due::At(start + STEP * (1 + number % STRIDE) as u32);
            NewEvent::new("t", payload(number)).named(number.to_string()).due(due)
        };
        for first in (0..EVENTS).step_by(BATCH as usize) {
            assert!(
                events
                    .publish_batch((first..first + BATCH).map(event))
                    .await
                    .unwrap()
                    .iter()
                    .all(Result::is_ok)
            );
        }
    });
    let bytes = EVENTS * PAYLOAD_BYTES;
    wait_until("the payloads leave memory", || resident(&node) < resident_before + bytes * 3 / 4);
    let written = node.counter("io", "write_bytes:") - written_before;
    assert!(written < 2 * bytes, "{written} bytes were written for {bytes}");

    // On a busy machine, the node may still be reading for its own work on the published events.
    wait_until("the node stops reading", || {
        let earlier = node.counter("io", "read_bytes:");
        std::thread::sleep(Duration::from_millis(500));
        node.counter("io", "read_bytes:") == earlier
    });
    let read_before = node.counter("io", "read_bytes:");
    deliver_next(&node, "before", EVENTS / STRIDE);
    let read_each = (node.counter("io", "read_bytes:") - read_before) / (EVENTS / STRIDE);
    assert!(read_each <= 16 << 10, "{read_each} bytes were read for a delivery");

    node.end(&[Signal::KILL]);
    deliver_next(&Node::dev_in(&node.folder, &[]), "after", 2 * EVENTS / STRIDE);
}
