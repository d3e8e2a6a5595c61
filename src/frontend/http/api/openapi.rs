//! Generates the OpenAPI document from the routes and the types of their handlers.
//!
//! The node serves the copy in `openapi.json`, so that no binary holds the generator. `./fix` rewrites that file.

use serde_json::{Map, Value, json};

use super::decode::path;
use super::jobs::Job;
use super::problem::{self, Problem};
use super::reply::{FILE, JSON};
use super::route::Route;
use super::routes;
use super::schemas::{Schemas, Signature, described, file_schema};

#[test]
fn the_served_document_is_the_generated_one() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/http/api/openapi.json");
    let generated = format!("{:#}\n", document(&routes::all()));
    if std::env::var_os("CHRONON_REWRITE_OPENAPI").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap().lines().eq(generated.lines());
    assert!(is_current, "{path} is out of date; run ./fix");
}

fn document(routes: &[Route]) -> Value {
    let mut schemas = Schemas::default();
    let mut paths = json!({});
    for route in routes {
        let (method, path) = route.method_and_path();
        paths[path][method.to_ascii_lowercase()] = operation(route, &mut schemas);
    }
    let problem = schemas.refer::<Problem>();
    let error = |(_, name, description): &(&str, &str, &str)| {
        ((*name).to_owned(), described(description, problem::MEDIA_TYPE, problem.clone()))
    };
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Chronon", "version": env!("CARGO_PKG_VERSION"), "description": DESCRIPTION },
        // Relative to this document, so that it holds under any prefix of a proxy.
        "servers": [{ "url": "." }],
        "paths": paths,
        "security": [{ "bearer": [] }, {}],
        "components": {
            "schemas": schemas.0,
            "responses": ERRORS.iter().map(error).collect::<Map<_, _>>(),
            "securitySchemes": {
                "bearer": { "type": "http", "scheme": "bearer", "description": "An API token or a JWT." },
            },
        },
    })
}

fn operation(route: &Route, schemas: &mut Schemas) -> Value {
    let Signature { query, body, mut responses } = (route.describe)(schemas);
    if route.is_job {
        responses["202"] = described(
            "The request has `Prefer: respond-async`, and runs as a job.",
            JSON,
            schemas.refer::<Job>(),
        );
    }
    for (status, name, _) in ERRORS {
        responses[status] = json!({ "$ref": format!("#/components/responses/{name}") });
    }
    let in_path = path::names(route.method_and_path().1).map(|name| {
        json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string", "minLength": 1 } })
    });
    let in_query = query["properties"].as_object().into_iter().flatten().map(|(name, schema)| {
        let is_required = query["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        let mut parameter =
            json!({ "name": name, "in": "query", "required": is_required, "schema": not_null(schema) });
        if let Some(description) =
            schema.get("description").or(parameter["schema"].get("description")).cloned()
        {
            parameter["description"] = description;
        }
        parameter
    });
    let mut operation = json!({
        "operationId": route.operation_id,
        "summary": route.summary,
        "tags": [route.tag],
        "parameters": in_path.chain(in_query).collect::<Vec<_>>(),
        "responses": responses,
    });
    if let Some((schema, reference)) = body {
        operation["requestBody"] = json!({ "required": schema.get("required").is_some(), "content": { JSON: { "schema": reference } } });
    }
    if route.is_upload {
        operation["requestBody"] =
            json!({ "required": true, "content": { FILE: { "schema": file_schema() } } });
    }
    operation
}

/// Removes `null` from the schema of an optional field, because a query has no such value.
fn not_null(schema: &Value) -> Value {
    let mut alternatives = schema["oneOf"].as_array().into_iter().flatten();
    let mut schema = alternatives.find(|of| of["type"] != "null").unwrap_or(schema).clone();
    if let Some(own) = schema["type"].as_array().and_then(|types| types.iter().find(|of| *of != "null")) {
        schema["type"] = own.clone();
    }
    schema
}

const DESCRIPTION: &str = "The HTTP API of Chronon, a replicated, timestamp-triggered event database. Any node \
    takes any request. Percent-encode names and ids in paths; write the names `.` and `..` as `=.` and `=..`. \
    A list or a counter is whole, or gets 503. With the request header `chronon-allow-partial: true`, it leaves out \
    partitions that are down, and so do a replay, a seek, a replacement and a backup. A reply then has their ids in \
    the further field `unavailable_partitions`. A tail names them in events of the type `outage`.";

const ERRORS: [(&str, &str, &str); 10] = [
    ("400", "Invalid", "The request is malformed or invalid."),
    ("401", "Unauthenticated", "Access control is on, and the request has no valid credential."),
    ("403", "Forbidden", "The caller lacks a right, or the request's origin or host is not allowed."),
    ("404", "NotFound", "The subject does not exist, or the API is off."),
    ("408", "Timeout", "The body arrived too slowly."),
    ("409", "Conflict", "The subject's state does not allow the request."),
    ("413", "TooLarge", "The request exceeds a limit of size."),
    ("415", "UnsupportedMediaType", "The body is not uncompressed JSON."),
    ("429", "TooManyRequests", "A quota or a topic's limit is reached. Wait for `Retry-After`."),
    (
        "503",
        "Unavailable",
        "This node cannot serve the request, which may have taken effect. Try another node.",
    ),
];
