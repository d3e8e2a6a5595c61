//! Calls that accept an answer without the partitions that are down.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{Events, EventsError};
use chronon_wire::internal::{ALLOW_PARTIAL, UNAVAILABLE_PARTITIONS};

/// An answer that may leave out partitions.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Partial<T> {
    /// The answer of the partitions that are up.
    pub answer: T,
    /// The ids of the first 128 partitions that it leaves out. Empty if the answer is whole.
    pub unavailable_partitions: Vec<i32>,
}

impl Events {
    /// Like [`Events::call`], but while some partitions are down, a list, a lookup or a counter covers the others.
    /// `ask` must send the request that it is given.
    ///
    /// # Errors
    /// [`EventsError`].
    pub async fn call_partial<Q, T, F>(
        &self,
        question: Q,
        ask: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<Partial<T>, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let ask_for_part = |channel, question| {
            let mut request = Request::new(question);
            request.metadata_mut().insert(ALLOW_PARTIAL, MetadataValue::from_static("true"));
            let asked = ask(channel, request);
            async move {
                let response = asked.await?;
                let unavailable_partitions = left_out(response.metadata())?;
                Ok(response.map(|answer| Partial { answer, unavailable_partitions }))
            }
        };
        self.call(question, ask_for_part).await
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
    use super::{MetadataMap, MetadataValue, UNAVAILABLE_PARTITIONS, left_out};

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
