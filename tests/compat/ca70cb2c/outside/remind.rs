//! Publishes a reminder that is due in two seconds, and waits for its delivery.
//!
//! ```text
//! cargo run --release -- serve --dev                                  # in another terminal
//! cargo run --release --example remind -- http://127.0.0.1:9000 "tea" # one URL, or several with commas
//! cargo test --example remind                                         # with an embedded node
//! ```

use std::time::{Duration, SystemTime};

use chronon::client::events::{Due, Events, EventsError, NewEvent, Subscribe};

/// Schedules `words` for delivery after `delay`. Returns the delivered text and the elapsed time.
async fn remind(events: &Events, words: &str, delay: Duration) -> Result<(String, Duration), EventsError> {
    let start = SystemTime::now();
    let name =
        format!("reminder-{}", start.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos());
    // The message id makes publishing idempotent: a retry cannot create a second reminder.
    let reminder = NewEvent::new("reminders", words.to_owned()).named(&name).due(Due::In(delay));
    events.publish(reminder).await?;
    let mut deliveries = events.subscribe(Subscribe::new("reminders", "me"))?;
    while let Some(delivered) = deliveries.next().await {
        let delivered = delivered?;
        // An unacknowledged event is delivered again, to any member of the consumer group.
        delivered.ack().await?;
        if delivered.event().is_some_and(|event| event.message_id == name) {
            let said = String::from_utf8_lossy(delivered.payload()).into_owned();
            return Ok((said, start.elapsed().unwrap_or_default()));
        }
    }
    Err(EventsError::NotFound { why: "the deliveries have ended".to_owned() })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), EventsError> {
    let mut arguments = std::env::args().skip(1);
    let addresses = arguments.next().unwrap_or_else(|| "http://127.0.0.1:9000".to_owned());
    let words = arguments.next().unwrap_or_else(|| "it is time".to_owned());
    let events = Events::connect(addresses.split(','), Duration::from_secs(10)).await?;
    let (said, after) = remind(&events, &words, Duration::from_secs(2)).await?;
    println!("{said} (after {:.3} s)", after.as_secs_f64());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronon::embedded::Embedded;

    use super::remind;

    #[tokio::test]
    async fn a_reminder_comes_when_it_is_due_and_not_before() {
        let folder = tempfile::tempdir().unwrap();
        let node = Embedded::open(folder.path().join("node")).await.unwrap();
        let delay = Duration::from_secs(2);
        let (said, after) = remind(node.events(), "tea", delay).await.unwrap();
        assert_eq!(said, "tea");
        assert!(after >= delay, "it came after {after:?}");
    }
}
