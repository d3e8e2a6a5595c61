//! The client call that acknowledges deliveries and publishes events atomically.

use tonic::{Code, Response};

use super::{Delivered, Events, EventsError, NewEvent, Published};
use chronon_wire::proto::ext::TransactRequest;
use chronon_wire::proto::ext::transact_service_client::TransactServiceClient;

/// The reason that [`Events::transact`] could not confirm a commit.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransactError {
    /// A delivery is no longer open. Either its lease has ended, or an attempt whose response was lost
    /// has committed. Go on with the next delivery, and do not publish the events in another way.
    #[error("{why}")]
    LeaseLost {
        /// The cluster's explanation, which names the delivery by its index.
        why: String,
    },
    /// Any other failure. After [`EventsError::TimedOut`], the outcome is unknown.
    #[error(transparent)]
    Failed(#[from] EventsError),
}

impl Events {
    /// Acknowledges deliveries and publishes events, all or none, in any topics. Returns one result for
    /// each event, in order. A duplicate event is skipped, and does not prevent the commit.
    ///
    /// The deliveries are no longer renewed, whatever the outcome.
    ///
    /// # Errors
    /// [`TransactError`]. A refusal names the part at fault, as in `events[2]`.
    pub async fn transact(
        &self,
        acks: impl IntoIterator<Item = &Delivered>,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Published>, TransactError> {
        let mut request = TransactRequest::default();
        for delivered in acks {
            delivered.stop_renewal();
            request.acks.push(delivered.message().delivery_id.clone());
        }
        request.events = events.into_iter().map(NewEvent::into_message).collect::<Result<_, _>>()?;
        let ask = |channel, request| async move {
            match TransactServiceClient::new(channel).transact(request).await {
                Err(status) if status.code() == Code::FailedPrecondition => {
                    Ok(Response::new(Err(TransactError::LeaseLost { why: status.message().to_owned() })))
                }
                answer => answer.map(|response| response.map(Ok)),
            }
        };
        let results = self.call(request, ask).await??.results;
        Ok(results.into_iter().map(Published::of).collect::<Result<_, _>>()?)
    }
}
