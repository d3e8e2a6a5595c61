//! Client calls that act on all events of one message id: replace and describe.

use super::partial::request_with;
use super::{Coverage, EventId, Events, EventsError, NewEvent, Published};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::event_id_service_client::EventIdServiceClient;

/// The result of [`Events::replace`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Replaced {
    /// The new event. It is a duplicate if the id's last event has already become due.
    pub published: Published,
    /// The number of scheduled events that were cancelled.
    pub cancelled: u32,
}

impl Events {
    /// Publishes an event, and cancels the scheduled events of its id.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the event cannot be accepted. Nothing is cancelled then.
    pub async fn replace(&self, event: NewEvent) -> Result<Replaced, EventsError> {
        self.replace_or_rearm(event, false, None).await
    }

    /// Like [`Events::replace`], but the event is published even if the last one of its id has become
    /// due. The call is not repeated after a failure, because that could cause a second delivery.
    ///
    /// # Errors
    /// As for [`Events::replace`].
    pub async fn debounce(&self, event: NewEvent) -> Result<Replaced, EventsError> {
        self.replace_or_rearm(event, true, None).await
    }

    /// Like [`Events::replace`], for an id that always has the same key. It needs only the partition of that key.
    ///
    /// # Errors
    /// As for [`Events::replace`].
    pub async fn replace_partial(&self, event: NewEvent) -> Result<Replaced, EventsError> {
        self.replace_or_rearm(event, false, Some(Coverage::Partial)).await
    }

    /// Like [`Events::debounce`], for an id that always has the same key. It needs only the partition of that key.
    ///
    /// # Errors
    /// As for [`Events::replace`].
    pub async fn debounce_partial(&self, event: NewEvent) -> Result<Replaced, EventsError> {
        self.replace_or_rearm(event, true, Some(Coverage::Partial)).await
    }

    async fn replace_or_rearm(
        &self,
        event: NewEvent,
        rearm: bool,
        wish: Option<Coverage>,
    ) -> Result<Replaced, EventsError> {
        let event = Some(event.into_message()?);
        let request = ext::ReplaceRequest { event, rearm };
        // The node must refuse for a client that needs whole answers, because it is too late once the answer arrives.
        let wish = wish.or(self.coverage.filter(|coverage| *coverage == Coverage::Whole));
        let ask = |channel, request| async move {
            EventIdServiceClient::new(channel).replace(request_with(wish, request)).await
        };
        let client = Self { coverage: Some(Coverage::Partial), asks_for_parts: false, ..self.clone() };
        let answer =
            if rearm { client.call_once(request, ask).await? } else { client.call(request, ask).await? };
        Ok(Replaced {
            published: Published::of(answer.result.unwrap_or_default())?,
            cancelled: answer.replaced,
        })
    }

    /// Lists the events of an id with their exact statuses. The result is always `Some`.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic.
    pub async fn describe(
        &self,
        topic: &str,
        event: impl Into<EventId>,
    ) -> Result<Option<ext::IdDescription>, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        self.for_one_event().call(request, rpc!(EventIdServiceClient::describe)).await.map(Some)
    }
}
