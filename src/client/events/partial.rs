//! Answers that leave out the partitions that are down.
//!
//! The closure of [`Events::call`] builds its own request, so the client cannot add a header to it. The calls that
//! ask for partial answers therefore use a connection of their own, which adds `chronon-allow-partial: true`.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::connection::Gateways;
use super::{Events, EventsError};
use chronon_wire::proto::{ALLOW_PARTIAL, UNAVAILABLE_PARTITIONS};

/// An answer that may leave out partitions.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Partial<T> {
    /// The answer of the partitions that are up.
    pub answer: T,
    /// The ids of the first 128 partitions that it leaves out. Empty if the answer is whole.
    pub unavailable_partitions: Vec<i32>,
}

/// The partitions that an answer must cover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Coverage {
    /// All of them. The call is retried until they are up, or until it times out.
    Whole,
    /// Those that are up. A warning in the log names the others.
    Partial,
}

/// Wraps the message of a call that leaves out partitions only on request. `None` states no wish.
pub fn request_with<T>(coverage: Option<Coverage>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let value = match coverage {
        None => return request,
        Some(Coverage::Whole) => "false",
        Some(Coverage::Partial) => "true",
    };
    request.metadata_mut().insert(ALLOW_PARTIAL, MetadataValue::from_static(value));
    request
}

impl Events {
    /// Returns a client whose calls all have this coverage. By default, a cancel, a move, a replacement or a
    /// lookup of one event needs only the partition that has it, and any other call has [`Coverage::Whole`].
    #[must_use]
    pub fn with_coverage(&self, coverage: Coverage) -> Self {
        Self {
            gateways: self.gateways.clone(),
            coverage: Some(coverage),
            asks_for_parts: coverage == Coverage::Partial,
        }
    }

    /// Returns the connection for [`Events::call`].
    pub(super) fn gateways_of_calls(&self) -> &Gateways {
        if self.asks_for_parts { self.gateways.allowing_partial() } else { &self.gateways }
    }

    /// Returns the client for a call about one event, which needs only the partition that has it.
    #[must_use]
    pub fn for_one_event(&self) -> Self {
        Self { coverage: self.coverage.or(Some(Coverage::Partial)), ..self.clone() }
    }

    /// Applies the coverage to an answer. It is whole by default, because the result cannot say what it lacks.
    pub(super) async fn covered<T>(
        &self,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<Response<T>, Status> {
        let response = answer.await?;
        if let Some(header) = response.metadata().get(UNAVAILABLE_PARTITIONS) {
            let ids = String::from_utf8_lossy(header.as_bytes());
            match self.coverage.unwrap_or(Coverage::Whole) {
                Coverage::Whole => {
                    return Err(Status::unavailable(format!("these partitions do not answer: {ids}")));
                }
                Coverage::Partial => tracing::warn!("the answer leaves out partitions that are down: {ids}"),
            }
        }
        Ok(response)
    }

    /// Like [`Events::call`], but while some partitions are down, a list, a lookup or a counter covers the others.
    ///
    /// # Errors
    /// [`EventsError`].
    pub async fn call_partial<Q, T, F>(
        &self,
        question: Q,
        ask: impl Fn(Channel, Q) -> F,
    ) -> Result<Partial<T>, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let ask_for_part = |channel, question| {
            let asked = ask(channel, question);
            async move {
                let response = asked.await?;
                let unavailable_partitions = left_out(response.metadata())?;
                Ok(response.map(|answer| Partial { answer, unavailable_partitions }))
            }
        };
        self.gateways.allowing_partial().call(question, ask_for_part).await
    }
}

/// Reads the header. One that is unreadable is an error, because the answer must not pass for a whole one.
fn left_out(metadata: &MetadataMap) -> Result<Vec<i32>, Status> {
    let Some(header) = metadata.get(UNAVAILABLE_PARTITIONS) else { return Ok(Vec::new()) };
    let text = String::from_utf8_lossy(header.as_bytes());
    let ids: Result<Vec<i32>, _> =
        text.trim_end_matches(", ...").split(',').map(|id| id.trim().parse()).collect();
    ids.map_err(|error| {
        Status::internal(format!("the header {UNAVAILABLE_PARTITIONS} is malformed: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use tonic::metadata::MetadataValue;

    use super::{MetadataMap, UNAVAILABLE_PARTITIONS, left_out};

    #[test]
    fn only_an_answer_without_the_header_is_whole() {
        let read = |header| {
            let mut metadata = MetadataMap::new();
            metadata.insert(UNAVAILABLE_PARTITIONS, MetadataValue::from_static(header));
            left_out(&metadata).ok()
        };
        assert!(left_out(&MetadataMap::new()).unwrap().is_empty());
        assert_eq!(read("1000, 1003"), Some(vec![1000, 1003]));
        assert_eq!(read("1000, ..."), Some(vec![1000]));
        assert_eq!(read(""), None);
    }
}
