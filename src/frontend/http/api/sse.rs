//! Streams the items of a call as server-sent events.
//!
//! A stream is one `ready` event, unnamed events with one line of JSON each, and then `end` or
//! `problem`. A tail may also have `outage` events.
//! Users' text appears only inside that JSON, so it cannot start a field or an event.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;

use super::context::Context;
use super::problem::{Code, Problem};
use super::reply::{Described, Reply, response};
#[cfg(test)]
use super::schemas::Schemas;
use chronon_broker::api::Item;
use chronon_broker::drain::ServingState;
use chronon_server::broker::Items;

/// A stream of `T`.
pub(super) struct Events<T> {
    items: Items,
    encode: Encode<T>,
    /// The id from which a client resumes if no event arrives.
    first_id: Option<String>,
}

/// The events that one item becomes.
pub(super) struct Chunk<T> {
    bytes: Vec<u8>,
    of: PhantomData<fn(T)>,
}

/// Returns `None` for an item of another kind of call.
type Encode<T> = Box<dyn FnMut(Item, &mut Chunk<T>) -> Option<()> + Send>;

impl<T> Events<T> {
    pub(super) fn new(
        items: Items,
        encode: impl FnMut(Item, &mut Chunk<T>) -> Option<()> + Send + 'static,
    ) -> Self {
        Self { items, encode: Box::new(encode), first_id: None }
    }

    pub(super) fn starting_at(self, id: String) -> Self {
        Self { first_id: Some(id), ..self }
    }

    /// Waits for the next bytes. An error has the last ones.
    async fn next(&mut self, cx: &Context) -> Result<Vec<u8>, Vec<u8>> {
        let failed = |problem: Problem| event(Some("problem"), None, &problem);
        let item = tokio::select! {
            biased;
            why = cx.gateway().broker.until(|state| *state != ServingState::Open) => {
                return Err(failed(Problem::new(Code::Unavailable, why)));
            }
            item = self.items.next() => item,
            () = sleep(KEEP_ALIVE_EVERY) => return Ok(b": keep-alive\n\n".to_vec()),
        };
        let item = item.ok_or_else(|| event(Some("end"), None, &json!({})))?;
        let item = item.map_err(|error| failed(error.into()))?;
        let mut chunk = Chunk { bytes: Vec::new(), of: PhantomData };
        (self.encode)(item, &mut chunk).ok_or_else(|| failed(Problem::unexpected()))?;
        Ok(chunk.bytes)
    }
}

impl<T: Serialize> Chunk<T> {
    /// Appends an event. Its `id` must not come from a user.
    pub(super) fn push(&mut self, id: Option<&str>, value: &T) {
        self.bytes.append(&mut event(None, id, value));
    }

    /// Names the partitions that the stream passes over from now on.
    pub(super) fn push_outage(&mut self, partition_ids: &[i32]) {
        self.bytes.append(&mut event(
            Some("outage"),
            None,
            &json!({ "unavailable_partitions": partition_ids }),
        ));
    }
}

impl<T: Described + 'static> Reply for Events<T> {
    fn respond(self, cx: &Context) -> Response {
        let ready = cx.charged(event(Some("ready"), self.first_id.as_deref(), &json!({})));
        let rest = stream::unfold(Some((self, cx.clone())), |state| async {
            let (mut events, cx) = state?;
            Some(match events.next(&cx).await {
                Ok(bytes) => (cx.charged(bytes), Some((events, cx))),
                Err(last) => (cx.charged(last), None),
            })
        });
        let body = Body::from_stream(stream::iter([ready]).chain(rest).map(Ok::<_, Infallible>));
        let mut response = response(StatusCode::OK, MEDIA_TYPE, body);
        // nginx would hold events back until its buffer is full.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        response
    }

    #[cfg(test)]
    fn describe(schemas: &mut Schemas) -> serde_json::Value {
        let description = format!(
            "Server-sent events: `ready`, then unnamed ones whose data is a `{}`, then `end` or `problem`.",
            T::name()
        );
        // The schema is that of the whole body. Generated clients would parse an object as JSON.
        let content = json!({ "schema": { "type": "string" }, "x-data": schemas.refer::<T>() });
        json!({ "200": { "description": description, "content": { MEDIA_TYPE: content } } })
    }
}

fn event(name: Option<&str>, id: Option<&str>, data: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (field, value) in [("event: ", name), ("id: ", id)] {
        value.into_iter().for_each(|value| bytes.extend([field, value, "\n"].concat().bytes()));
    }
    bytes.extend(b"data: ");
    let start = bytes.len();
    serde_json::to_writer(&mut bytes, data).expect("the keys of a reply are strings");
    // A JSON payload is copied as it is, and may have line breaks between its tokens.
    bytes[start..].iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
    bytes.extend(b"\n\n");
    bytes
}

const MEDIA_TYPE: &str = "text/event-stream";
/// Shorter than the idle timeouts of common proxies.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(15);
