//! A test subscribes to a development node, and advances its clock at once (`AdvanceWaits`).

use std::time::Duration;

use chronon_broker::api::{AdvanceClock, Item};

use super::site::{GROUP, Site, event, has_text, subscription};
use crate::time::MILLISECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let mut site = Site::start_for_development(seed)?;
    let partitions = site.cluster.draw.between(1, 3) as u32;
    site.create_topic(TOPIC, partitions)?;
    let mut expected = Vec::new();
    for hour in 1..=3 {
        let id = format!("hour-{hour}");
        site.publish(TOPIC, event(&id, hour * HOUR_MS))?;
        expected.push((id, 1));
    }
    // The stream opens before its member has joined the group.
    let delay_ns = site.cluster.draw.between(0, 400) * MILLISECOND;
    site.delay_commands(|body| has_text(body, GROUP), delay_ns);
    let stream = site.open(subscription(TOPIC, GROUP));
    site.run_until("a subscription to open", |site| {
        matches!(site.streams[&stream].items.first(), Some(Item::Opened))
    })?;
    let advance = site.open(AdvanceClock { by: Duration::from_millis(24 * HOUR_MS), patience: None });
    site.run_until("an advance to end", |site| site.streams[&advance].ending.is_some())?;
    if let Some((Err(refusal), _)) = &site.streams[&advance].ending {
        return Err(format!("an advance to succeed, but got: {refusal}"));
    }
    let attempts = Vec::from_iter(
        site.deliveries
            .iter()
            .map(|(_, delivered)| (delivered.event.name.message_id.clone(), delivered.delivery.attempt)),
    );
    if attempts != expected {
        return Err(format!("the attempts {expected:?} within an advance, but got {attempts:?}"));
    }
    Ok(())
}

const TOPIC: &str = "reminders";
const HOUR_MS: u64 = 3_600_000;
