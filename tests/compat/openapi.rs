//! Lists the operations of an OpenAPI document, and the schemas that they reach.
//!
//! A request has a line for each type that it accepts, and one that
//! lists all its required fields. For a response it is the reverse.

use serde_json::{Value, json};

use crate::interfaces::{Lines, missing};
use crate::programs::text;

pub const TESTS: [(&str, fn()); 1] = [("only_a_breaking_change_removes_a_line", only_breaks_remove_lines)];

#[derive(Clone, Copy, Debug)]
enum Direction {
    Request,
    Response,
}

struct Listing<'a> {
    document: &'a Value,
    lines: Lines,
}

pub fn list(document: &Value) -> Lines {
    let mut listing = Listing { document, lines: Lines::new() };
    for (path, operations) in fields(&document["paths"]) {
        for (method, operation) in fields(operations) {
            listing.note_operation(&format!("{} {path}", method.to_uppercase()), operation);
        }
    }
    for (name, response) in fields(&document["components"]["responses"]) {
        listing.note_content(&format!("error {name}"), response, Direction::Response);
    }
    listing.lines
}

impl Listing<'_> {
    fn note_operation(&mut self, route: &str, operation: &Value) {
        self.lines.insert(format!("{route} is {}", operation["operationId"]));
        let mut required = Vec::new();
        for parameter in items(&operation["parameters"]) {
            let name = format!("{}.{}", text(&parameter["in"]), text(&parameter["name"]));
            self.note_schema(&format!("{route} {name}"), &parameter["schema"], Direction::Request);
            if parameter["required"] == true {
                required.push(name);
            }
        }
        if operation["requestBody"]["required"] == true {
            required.push("body".to_owned());
        }
        self.lines.insert(format!("{route} requires {}", sorted(required)));
        self.note_content(&format!("{route} body"), &operation["requestBody"], Direction::Request);
        // References name the errors, which all operations share.
        for (status, response) in
            fields(&operation["responses"]).filter(|(_, response)| response["$ref"].is_null())
        {
            self.lines.insert(format!("{route} {status}"));
            self.note_content(&format!("{route} {status}"), response, Direction::Response);
        }
    }

    fn note_content(&mut self, path: &str, message: &Value, direction: Direction) {
        for (media_type, content) in fields(&message["content"]) {
            self.note_schema(&format!("{path} {media_type}"), &content["schema"], direction);
        }
    }

    fn note_schema(&mut self, path: &str, schema: &Value, direction: Direction) {
        let types = self.note_parts(path, schema, direction);
        match direction {
            Direction::Request => {
                self.lines.extend(types.iter().map(|name| format!("{path} accepts {name}")))
            }
            Direction::Response => {
                self.lines.insert(format!("{path} gives {}", sorted(types)));
            }
        }
    }

    /// Records the fields, items and values of a schema. Returns the types that it allows.
    fn note_parts(&mut self, path: &str, schema: &Value, direction: Direction) -> Vec<String> {
        if let Some(reference) = schema["$ref"].as_str() {
            let name = reference.rsplit('/').next().unwrap();
            let subject = format!("{direction:?} {name}");
            if self.lines.insert(subject.clone()) {
                self.note_schema(&subject, self.document.pointer(&reference[1..]).unwrap(), direction);
            }
            return vec![name.to_owned()];
        }
        self.lines.extend(items(&schema["enum"]).map(|value| format!("{path} may be {value}")));
        for (name, property) in fields(&schema["properties"]) {
            self.note_schema(&format!("{path}.{name}"), property, direction);
        }
        for key in ["items", "additionalProperties"].into_iter().filter(|key| schema[key].is_object()) {
            self.note_schema(&format!("{path}[]"), &schema[key], direction);
        }
        let required = items(&schema["required"]).map(|name| text(name).to_owned());
        match direction {
            Direction::Request if schema["properties"].is_object() => {
                self.lines.insert(format!("{path} requires {}", sorted(required)));
            }
            Direction::Request => {}
            Direction::Response => {
                self.lines.extend(required.map(|name| format!("{path} always has {name}")))
            }
        }
        let named = items(&schema["type"]).map(text).chain(schema["type"].as_str());
        let mut types: Vec<String> = named.map(str::to_owned).collect();
        for part in ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| items(&schema[key])) {
            types.extend(self.note_parts(path, part, direction));
        }
        if types.is_empty() {
            types.push("anything".to_owned());
        }
        types
    }
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn sorted(names: impl IntoIterator<Item = String>) -> String {
    format!("({})", Vec::from_iter(Lines::from_iter(names)).join(", "))
}

fn only_breaks_remove_lines() {
    let listed = |request: &Value, response: &Value| {
        let message = |name| json!({ "content": { "json": { "schema": { "$ref": format!("#/{name}") } } } });
        let operation = json!({ "requestBody": message("In"), "responses": { "200": message("Out") } });
        list(&json!({ "paths": { "/": { "post": operation } }, "In": request, "Out": response }))
    };
    let schema = |id_type: Value, other: &str, required: &[&str]| json!({ "type": "object", "properties": { "id": { "type": id_type }, other: {} }, "required": required });
    let old = schema(json!("string"), "key", &["id"]);
    let mut extended = old.clone();
    extended["properties"]["new"] = json!({ "type": "string" });
    let released = listed(&old, &old);
    for (new, suits_requests, suits_responses) in [
        (extended, true, true),
        (schema(json!("string"), "key", &[]), true, false),
        (schema(json!("string"), "renamed", &["id"]), false, false),
        (schema(json!("integer"), "key", &["id"]), false, false),
        (schema(json!(["string", "null"]), "key", &["id"]), true, false),
        (schema(json!("string"), "key", &["id", "key"]), false, true),
    ] {
        assert_eq!(missing(&released, &listed(&new, &old)).is_empty(), suits_requests, "request {new}");
        assert_eq!(missing(&released, &listed(&old, &new)).is_empty(), suits_responses, "response {new}");
    }
}
