//! The types that handlers return. Each gives both the response and its description.

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use serde::Serialize;
use serde_json::json;

use super::context::Context;
use super::jobs::Job;
#[cfg(test)]
use {
    super::schemas::{Schemas, described},
    serde_json::Value,
};

#[cfg(test)]
pub(super) use utoipa::ToSchema as Described;

/// A type of the OpenAPI document. Only tests generate that, so elsewhere this asks for nothing.
#[cfg(not(test))]
pub(super) trait Described {}

#[cfg(not(test))]
impl<T> Described for T {}

/// The result of a handler.
pub(super) trait Reply {
    fn respond(self, cx: &Context) -> Response;

    /// Returns the OpenAPI responses by status.
    #[cfg(test)]
    fn describe(schemas: &mut Schemas) -> Value;
}

/// 200 with a value.
pub(super) struct Json<T>(pub T);

/// 201 with a value.
pub(super) struct Created<T>(pub T);

/// 201 if the request has stored something, and 200 if it repeats an earlier one.
pub(crate) struct Stored<T> {
    pub is_new: bool,
    pub value: T,
}

impl Reply for () {
    fn respond(self, _: &Context) -> Response {
        StatusCode::NO_CONTENT.into_response()
    }

    #[cfg(test)]
    fn describe(_: &mut Schemas) -> Value {
        json!({ "204": { "description": "Done." } })
    }
}

impl<T: Serialize + Described> Reply for Json<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, StatusCode::OK, &self.0)
    }

    #[cfg(test)]
    fn describe(schemas: &mut Schemas) -> Value {
        json!({ "200": described("Success.", JSON, schemas.refer::<T>()) })
    }
}

impl<T: Serialize + Described> Reply for Created<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, StatusCode::CREATED, &self.0)
    }

    #[cfg(test)]
    fn describe(schemas: &mut Schemas) -> Value {
        json!({ "201": described("Created.", JSON, schemas.refer::<T>()) })
    }
}

impl<T: Serialize + Described> Reply for Stored<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, if self.is_new { StatusCode::CREATED } else { StatusCode::OK }, &self.value)
    }

    #[cfg(test)]
    fn describe(schemas: &mut Schemas) -> Value {
        json!({
            "200": described("The id is known, so nothing has changed.", JSON, schemas.refer::<T>()),
            "201": described("Stored durably.", JSON, schemas.refer::<T>()),
        })
    }
}

pub(super) fn response(status: StatusCode, media_type: &'static str, body: Body) -> Response {
    (status, [(CONTENT_TYPE, HeaderValue::from_static(media_type))], body).into_response()
}

/// Answers the request that has started a job.
pub(super) fn accepted(cx: &Context, job: &Job) -> Response {
    let mut response = encode(cx, StatusCode::ACCEPTED, job);
    response.headers_mut().insert("preference-applied", HeaderValue::from_static("respond-async"));
    response
}

/// Gives a JSON object one more field, which names the partitions that it leaves out.
fn add_left_out(object: &mut Vec<u8>, partition_ids: &[i32]) {
    if !partition_ids.is_empty() && object.pop_if(|last| *last == b'}').is_some() {
        let separator = if object.len() > 1 { "," } else { "" };
        object.extend(format!("{separator}\"unavailable_partitions\":{}}}", json!(partition_ids)).bytes());
    }
}

fn encode(cx: &Context, status: StatusCode, value: &impl Serialize) -> Response {
    let mut json = serde_json::to_vec(value).expect("the keys of a reply are strings");
    add_left_out(&mut json, &cx.left_out());
    json.push(b'\n');
    json.shrink_to_fit();
    response(status, JSON, cx.charged(json).into())
}

pub(super) const FILE: &str = "application/octet-stream";
pub(super) const JSON: &str = "application/json";
