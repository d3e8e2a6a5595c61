//! Completes a partial change of a schedule with the stored values.

use chronon_core::collections::sorted::Order as _;
use chronon_db::events::{Expires, Rule};

use crate::api::{CatchUp, Refused, ScheduleOptions, SetSchedule, UpdateSchedule};
use crate::recurrence;
use crate::schedules::Definition;

/// Refuses a change that would undo another one, which has come since its caller read the options.
pub(super) fn check_current(stored: &Definition, change: &UpdateSchedule) -> Result<(), Refused> {
    let Some(before) = &change.job_before else { return Ok(()) };
    let current = stored.template.job().cloned().unwrap_or_default();
    // An earlier try of the same call may have taken effect.
    if current == **before || change.job.as_deref() == Some(&current) {
        return Ok(());
    }
    Err(Refused::Unavailable(
        "another call has just changed the schedule's options; send this one again".to_owned(),
    ))
}

pub(super) fn merged(stored: &Definition, change: &UpdateSchedule) -> SetSchedule {
    let (stored_cron, stored_zone, stored_every_ms) = match &stored.view.rule {
        Rule::Cron { expression, zone } => (expression.as_str(), zone.as_str(), 0),
        Rule::Every { ms } => ("", "", *ms),
    };
    let (cron, every_ms) = match (&change.cron, change.every_ms) {
        (None, None) => (stored_cron.to_owned(), stored_every_ms),
        (cron, every_ms) => (cron.clone().unwrap_or_default(), every_ms.unwrap_or_default()),
    };
    let kept_zone = if recurrence::names_zone(&cron) { "" } else { stored_zone };
    let zone = change.zone.as_deref().unwrap_or(kept_zone).to_owned();

    let mut event = recurrence::without_terms(stored.template.clone());
    // The content type describes the payload, so it stays and goes with that.
    let mut content_type = event.meta.extract_if(.., |pair| is_content_type(pair)).last();
    if let Some((payload, payload_type)) = &change.payload {
        event.payload = payload.clone();
        let declared_type = content_type.filter(|(_, value)| !AUTOMATIC_TYPES.contains(&value.as_str()));
        content_type = payload_type.clone().map(|value| (CONTENT_TYPE.to_owned(), value)).or(declared_type);
    }
    if let Some(meta) = &change.meta {
        event.meta.clone_from(meta);
        // The meta has a webhook's URL, and its secrets must not go to another.
        event.take_field(|fields| &mut fields.webhook_headers);
        event.take_field(|fields| &mut fields.webhook_terms);
    }
    if !event.meta.iter().any(is_content_type) {
        event.meta.extend(content_type);
    }
    event.meta.order();
    if let Some(changed) = &change.job {
        event.edit_job(|job| job.clone_from(changed));
    }
    event.ordering_key = change.ordering_key.clone().unwrap_or(event.ordering_key);
    event.expires = change.ttl_ms.map(Expires::After).or(event.expires);

    let before = stored.terms.options;
    let catch_up = change.options.catch_up.unwrap_or(before.catch_up);
    let options = ScheduleOptions {
        start_ms: change.options.start_ms.or(before.start_ms),
        end_ms: change.options.end_ms.or(before.end_ms),
        count: change.options.count.or(before.count),
        jitter_ms: change.options.jitter_ms.unwrap_or(before.jitter_ms),
        catch_up,
        grace_ms: change.options.grace_ms.or(before.grace_ms.filter(|_| catch_up != CatchUp::All)),
    };
    SetSchedule {
        topic: change.topic.clone(),
        name: change.name.clone(),
        cron,
        zone,
        every_ms,
        event,
        options,
    }
}

fn is_content_type((key, _): &(String, String)) -> bool {
    key.eq_ignore_ascii_case(CONTENT_TYPE)
}

const CONTENT_TYPE: &str = "content-type";
/// The types that the HTTP API and its clients derive from a payload.
const AUTOMATIC_TYPES: [&str; 2] = ["application/json", "application/octet-stream"];
