//! The types that handlers return. Each gives both the response and its description.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

use super::context::Context;
use super::jobs::Job;

/// The result of a handler.
pub(super) trait Reply {
    fn respond(self, cx: &Context) -> Response;

    /// Returns the OpenAPI responses by status.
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

/// The named schemas of the document.
#[derive(Default)]
pub(super) struct Schemas(pub BTreeMap<String, Value>);

impl Schemas {
    /// Adds a type with all that it uses, and returns a reference to it.
    pub(super) fn refer<T: ToSchema>(&mut self) -> Value {
        let schema = self.inline::<T>();
        self.insert(T::name().into_owned(), schema);
        json!({ "$ref": format!("#/components/schemas/{}", T::name()) })
    }

    /// Adds the types that a type uses, and returns its own schema.
    pub(super) fn inline<T: ToSchema>(&mut self) -> Value {
        let mut used = Vec::new();
        T::schemas(&mut used);
        self.add(used, &T::schema())
    }

    fn add(&mut self, used: Vec<(String, RefOr<Schema>)>, own: &RefOr<Schema>) -> Value {
        used.into_iter().for_each(|(name, schema)| self.insert(name, json!(schema)));
        json!(own)
    }

    fn insert(&mut self, name: String, schema: Value) {
        assert!(self.0.get(&name).is_none_or(|known| *known == schema), "two types are named {name}");
        self.0.insert(name, schema);
    }
}

impl Reply for () {
    fn respond(self, _: &Context) -> Response {
        StatusCode::NO_CONTENT.into_response()
    }

    fn describe(_: &mut Schemas) -> Value {
        json!({ "204": { "description": "Done." } })
    }
}

impl<T: Serialize + ToSchema> Reply for Json<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, StatusCode::OK, &self.0)
    }

    fn describe(schemas: &mut Schemas) -> Value {
        json!({ "200": described("Success.", JSON, schemas.refer::<T>()) })
    }
}

impl<T: Serialize + ToSchema> Reply for Created<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, StatusCode::CREATED, &self.0)
    }

    fn describe(schemas: &mut Schemas) -> Value {
        json!({ "201": described("Created.", JSON, schemas.refer::<T>()) })
    }
}

impl<T: Serialize + ToSchema> Reply for Stored<T> {
    fn respond(self, cx: &Context) -> Response {
        encode(cx, if self.is_new { StatusCode::CREATED } else { StatusCode::OK }, &self.value)
    }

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

/// Returns an OpenAPI response with a body.
pub(super) fn described(description: &str, media_type: &str, schema: Value) -> Value {
    json!({ "description": description, "content": { media_type: { "schema": schema } } })
}

pub(super) fn file_schema() -> Value {
    json!({ "type": "string", "format": "binary" })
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
