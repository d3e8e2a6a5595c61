//! The parts from which a test generates the OpenAPI document.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

/// The OpenAPI description of a handler's types.
pub(super) struct Signature {
    pub query: Value,
    /// The schema of the body, and a reference to it. `None` if the handler takes no field.
    pub body: Option<(Value, Value)>,
    pub responses: Value,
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

/// Returns an OpenAPI response with a body.
pub(super) fn described(description: &str, media_type: &str, schema: Value) -> Value {
    json!({ "description": description, "content": { media_type: { "schema": schema } } })
}

pub(super) fn file_schema() -> Value {
    json!({ "type": "string", "format": "binary" })
}
