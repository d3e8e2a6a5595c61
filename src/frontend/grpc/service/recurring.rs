//! Converts recurring schedules between protobuf messages and the broker's types.

use chronon_core::events::Rule;

use super::convert;
use chronon_broker::api::{Refused, Schedule, SetSchedule};
use chronon_wire::proto::cronos_db::Event;
use chronon_wire::proto::ext::{Recurring, SetRecurringRequest};

pub(super) fn read(wanted: SetRecurringRequest) -> Result<SetSchedule, Refused> {
    let SetRecurringRequest { event, name, cron, zone, every_ms } = wanted;
    let mut event = event.ok_or_else(|| Refused::Invalid("event is required".to_owned()))?;
    if name.is_empty() {
        return Err(Refused::Invalid("name is required".to_owned()));
    }
    let topic = std::mem::take(&mut event.topic);
    // Placeholders: each occurrence gets its own message id and time.
    let event = convert::new_event(
        Event { message_id: name.clone(), schedule_ts: 1, delay_ms: None, ..event },
        false,
    )?;
    Ok(SetSchedule { topic, name, cron, zone, every_ms, event })
}

pub(super) fn to_message(Schedule { topic, name, rule, is_paused, next_ms }: Schedule) -> Recurring {
    let (cron, zone, every_ms) = match rule {
        Rule::Cron { expression, zone } => (expression, zone, 0),
        Rule::Every { ms } => (String::new(), String::new(), ms),
    };
    Recurring { topic, name, cron, zone, every_ms, paused: is_paused, next_ts: next_ms }
}
