//! Prepares stored events for users. The headers and the key of a webhook are secrets, so only a backup shows them.

use chronon_db::events::EventData;

use crate::api::{Item, Response};
use crate::records;

/// Removes the headers from the events of a stream's item.
pub(crate) fn hide_in_item(item: &mut Item) {
    match item {
        Item::Deliveries(deliveries) => {
            deliveries.iter_mut().for_each(|delivered| delivered.event.edit_fields(hide))
        }
        Item::Replayed(all) => all.iter_mut().for_each(|(_, one)| hide(&mut one.event)),
        Item::Synced { events, .. } => events.iter_mut().for_each(|one| hide(&mut one.event)),
        Item::Opened
        | Item::Fate(_)
        | Item::Redriven(_)
        | Item::Cancelling(_)
        | Item::Backfilling { .. }
        | Item::Unavailable(_)
        | Item::MembershipStep(_)
        | Item::Record(_) => {}
    }
}

/// Removes the headers from the events of a reply.
pub(crate) fn hide_in_response(response: &mut Response) {
    response.redact(hide);
}

fn hide(event: &mut EventData) {
    event.take_field(|fields| &mut fields.webhook_headers);
    if let Some(terms) = event.fields.as_mut().and_then(|fields| fields.webhook_terms.as_mut()) {
        terms.secret.clear();
    }
    records::reveal(event);
}
