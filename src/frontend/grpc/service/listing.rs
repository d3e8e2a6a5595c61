//! Lists the events of a topic by state, one page at a time.

use chronon_db::events::EventStatus;

use super::Api;
use crate::shared::convert::{self, signed};
use crate::shared::fates::{delivery_fate, read_status};
use chronon_broker::api::{EventFilter, ListEvents, Refused, SearchEvents};
use chronon_wire::proto::ext::{ListByStateRequest, ListByStateResponse, ListedEvent};

impl Api {
    pub(super) async fn list_in_state(
        &self,
        wanted: ListByStateRequest,
        filter: Option<EventFilter>,
    ) -> Result<ListByStateResponse, Refused> {
        let ListByStateRequest { topic, state, consumer_group: group, limit, page } = wanted;
        let status = read_state(&state, !group.is_empty())?;
        let listing = ListEvents { topic, status, group: group.clone(), limit, page };
        let page = match filter {
            Some(filter) => self.call(SearchEvents { listing, filter }).await?,
            None => self.call(listing).await?,
        };
        let events = page.rows.into_iter().map(|row| ListedEvent {
            event: Some(convert::event(row.event)),
            ready_seq: row.seq.map(signed).unwrap_or_default(),
            delivery: row.delivery.map(|(state, status)| delivery_fate(&group, &state, status)),
        });
        Ok(ListByStateResponse { events: events.collect(), next_page: page.next })
    }
}

/// Reads the state that a request asks for.
fn read_state(text: &str, has_group: bool) -> Result<EventStatus, Refused> {
    let listable = || EventStatus::ALL.iter().copied().filter(|status| *status != EventStatus::Cancelled);
    let Some(state) = read_status(text).filter(|state| listable().any(|status| status == *state)) else {
        let words: Vec<&str> = listable().map(EventStatus::word).collect();
        return Err(Refused::invalid(format!(
            "state is {text:?}: it must be one of {}",
            words.join(", ").to_uppercase()
        )));
    };
    let needs_group =
        matches!(state, EventStatus::Buffered | EventStatus::Open | EventStatus::Resting | EventStatus::Dead);
    if needs_group && !has_group {
        return Err(Refused::invalid(format!("consumer_group is required to list events in state {text}")));
    }
    Ok(state)
}
