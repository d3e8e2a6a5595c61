//! Lets a command that only shows its answer do without the partitions that are down.

use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::output::warn;
use chronon_client::events::{Events, EventsError};

/// The partitions that an answer must cover.
#[derive(Clone, Copy, Debug)]
pub(super) enum Coverage {
    Whole,
    /// Those that are up. No decision may rest on such an answer.
    Partial,
}

impl Coverage {
    /// Like [`Events::call`]. It warns of the partitions that the answer leaves out.
    pub(super) async fn call<Q, T, F>(
        self,
        events: &Events,
        question: Q,
        ask: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<T, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        match self {
            Self::Whole => {
                events.call(question, |channel, question| ask(channel, Request::new(question))).await
            }
            Self::Partial => {
                let partial = events.call_partial(question, ask).await?;
                if !partial.unavailable_partitions.is_empty() {
                    let ids = Vec::from_iter(partial.unavailable_partitions.iter().map(i32::to_string));
                    warn(format_args!("the answer leaves out partitions that are down: {}", ids.join(", ")));
                }
                Ok(partial.answer)
            }
        }
    }
}
