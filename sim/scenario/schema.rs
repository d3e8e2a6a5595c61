//! Builds the JSON Schema of scenario files, for `chronon-sim list --schema`.
//!
//! The schema comes from [`keys`]. It checks names, types and required keys; the parser checks ranges
//! and the relations between values. A test compares it with the schema that schemars derives from
//! the parser's types, so the simulator itself builds without that crate.

use chronon_broker::api::Request;
use serde_json::{Map, Value, json};

use super::aliases::{RENAMED, former_name};
use super::keys::{Key, Table, keys};
use super::value::Words;
use crate::config::{Build, CalmTrial, KafkaUser, SimZone};
use crate::env::net::{MessageKind, RaftKind};
use crate::env::sink::Verdict;
use crate::faults::plan::{Aim, Damage, Misread};
use crate::faults::staged::{Moment, Strike, Target};
use crate::oracle::EventFate;
use crate::record::marks::AnyMark;

/// Returns the schema for a simulation with these kinds of group.
pub(crate) fn schema(kinds: &[&str]) -> Value {
    let mut schema = Builder { tables: keys(), kinds }.object("the file");
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "Chronon scenario".into();
    schema
}

struct Builder<'a> {
    tables: Vec<Table>,
    kinds: &'a [&'a str],
}

impl Builder<'_> {
    fn object(&self, table: &str) -> Value {
        let found = self.tables.iter().find(|found| found.table == table);
        let keys = &found.expect("the list of keys has every table").keys;
        let mut properties = Map::new();
        for key in keys {
            let mut property = self.value(table, key);
            // A default in parentheses is prose.
            if let Ok(usual) = key.usual.parse::<toml::Value>() {
                property["default"] = json!(usual);
            }
            property["description"] = key.meaning.into();
            if RENAMED.iter().any(|(_, current)| *current == key.key) {
                let mut former = property.clone();
                former["description"] = format!("the former name of `{}`", key.key).into();
                former["deprecated"] = true.into();
                properties.insert(former_name(&key.key).to_owned(), former);
            }
            properties.insert(key.key.clone(), property);
        }
        let mut object = json!({ "type": "object", "properties": properties, "additionalProperties": false });
        let required: Vec<&str> =
            keys.iter().filter(|key| key.usual.is_empty()).map(|key| key.key.as_str()).collect();
        if matches!(table, "[[fault]]" | "[[change]]") {
            object["minProperties"] = 1.into();
            object["maxProperties"] = 1.into();
        } else if !required.is_empty() {
            object["required"] = required.into();
        }
        object
    }

    /// Returns the schema of a key's value: that of its own table, or else that of its type.
    fn value(&self, table: &str, key: &Key) -> Value {
        let name = key.key.as_str();
        let own = |heading: String| {
            self.tables.iter().any(|table| table.table == heading).then(|| self.object(&heading))
        };
        let nested = match table {
            "the file" => own(format!("[{name}]")).or_else(|| own(format!("[[{name}]]")).map(list)),
            "[[fault]]" | "[[change]]" | "[[group]]" => own(format!("{name} = {{ }}")),
            "[clients]" | "[broker]" | "[placement]" => {
                own(format!("{name} = [{{ }}]")).map(list).or_else(|| own(format!("{name} = {{ }}")))
            }
            _ => None,
        };
        nested.unwrap_or_else(|| self.plain(table, key))
    }

    fn plain(&self, table: &str, key: &Key) -> Value {
        let number = || json!({ "type": "integer", "minimum": 0 });
        let number_or =
            |pattern: String| json!({ "anyOf": [number(), { "type": "string", "pattern": pattern }] });
        let end = || number_or(format!("^({ROLE}|c[0-9]+|clients)$"));
        let counts = |names: Value| json!({ "type": "object", "propertyNames": names, "additionalProperties": number() });
        match (key.value, key.key.as_str()) {
            ("text", "kind") => json!({ "enum": self.kinds }),
            ("text" | "span", _) => json!({ "type": "string" }),
            ("bool", _) => json!({ "type": "boolean" }),
            ("count" | "number" | "bytes" | "0 to 100000" | "1 to 8", _) => number(),
            ("share", _) => json!({ "type": "number", "minimum": 0, "maximum": 1 }),
            ("512 or 4096", _) => json!({ "enum": [512, 4096] }),
            ("vsr or raft", _) => json!({ "enum": ["vsr", "raft"] }),
            ("vsr, raft or both", _) => json!({ "enum": ["vsr", "raft", "both"] }),
            ("number or \"0x..\"", _) => json!({ "anyOf": [number(), { "type": "string" }] }),
            ("1 or \"primary\"", _) => number_or(format!("^{ROLE}$")),
            ("1 or \"c2\"", _) => end(),
            ("3 or [1, 2, 4]", _) => json!({ "anyOf": [number(), list(number())] }),
            ("[1, 2, 3]" | "[1, 2]" | "[2, 3]", _) => list(number()),
            ("[1, \"c2\", \"clients\"]", _) => list(end()),
            ("[\"1>2\"]", _) => list(json!({ "type": "string", "pattern": "^[^>]+>[^>]+$" })),
            ("[text]", "without") => list(json!({ "enum": Request::NAMES })),
            ("[text]", _) => list(
                json!({ "type": "string", "examples": AnyMark::all().map(AnyMark::text).collect::<Vec<_>>() }),
            ),
            (_, "attempts_min") => counts(words::<Verdict>()),
            (_, "fates_min") => counts(words::<EventFate>()),
            (_, "checks_min") => counts(json!({ "enum": crate::oracle::OF_THE_WORLD })),
            (_, "calm") => list(words::<CalmTrial>()),
            (_, "kafka") => list(words::<KafkaUser>()),
            ("word", "kind") => {
                let raft = RaftKind::WORDS.iter().map(|(_, word)| *word);
                json!({ "enum": MessageKind::WORDS.iter().map(|(_, word)| *word).chain(raft).collect::<Vec<_>>() })
            }
            ("word", "build") => words::<Build>(),
            ("word", "how") => words::<Damage>(),
            ("word", "file") => words::<Aim>(),
            ("word", "gives") => words::<Misread>(),
            ("word", "moment") => words::<Moment>(),
            ("word", "target") => words::<Target>(),
            ("word", "strike") => words::<Strike>(),
            ("word", "zone") => words::<SimZone>(),
            (value, name) => unreachable!("{table}: the type `{value}` of `{name}` needs a schema"),
        }
    }
}

fn list(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn words<T: Words>() -> Value {
    json!({ "enum": T::WORDS.iter().map(|(_, word)| *word).collect::<Vec<_>>() })
}

const ROLE: &str = "(primary|leader|backup|follower)(:[0-9]+)?";

#[cfg(test)]
mod tests {
    use std::borrow::Cow;
    use std::collections::BTreeSet;

    use chronon_db::builtin::KINDS;
    use schemars::generate::SchemaSettings;
    use schemars::{JsonSchema, Schema, SchemaGenerator};
    use serde_json::{Map, Value, json};

    use super::schema;
    use crate::scenario::aliases::current_name;
    use crate::scenario::shape::File;
    use crate::scenario::value::{
        Dropped, EndpointShape, LinkShape, NodeShape, NodesShape, Number, Share, Span, SpanText, Spanned,
        Word,
    };

    /// Gives each type with a parser of its own the schema of the type that it is written as.
    macro_rules! written_as {
        ($([$($generics:tt)*] $parsed:ty => $written:ty,)*) => {$(
            impl<$($generics)*> JsonSchema for $parsed {
                fn schema_name() -> Cow<'static, str> {
                    std::any::type_name::<Self>().into()
                }

                fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                    <$written>::json_schema(generator)
                }
            }
        )*};
    }

    written_as! {
        [T: JsonSchema] Spanned<T> => T,
        [T] Word<T> => String,
        [const LEAST: u64] Span<LEAST> => String,
        [const LEAST: u32, const MOST: u32] Number<LEAST, MOST> => u32,
        [] SpanText => String,
        [] Dropped => String,
        [] LinkShape => String,
        [] Share => f64,
        [] NodesShape => Value,
        [] NodeShape => Value,
        [] EndpointShape => Value,
    }

    /// Returns the keys of a derived struct, or the variants of a derived enum.
    fn derived_keys(derived: &Value) -> Map<String, Value> {
        let tables = derived["oneOf"].as_array().into_iter().flatten().chain([derived]);
        tables.filter_map(|table| table["properties"].as_object().cloned()).flatten().collect()
    }

    /// Returns the strings in a list, or the string itself.
    fn names(value: &Value) -> BTreeSet<&str> {
        value.as_array().into_iter().flatten().chain([value]).filter_map(Value::as_str).collect()
    }

    /// Returns the smallest value that `schema` allows.
    fn least(schema: &Value) -> Value {
        match schema["type"].as_str() {
            None if schema["enum"].is_array() => schema["enum"][0].clone(),
            None => least(&schema["anyOf"][0]),
            Some("object") => {
                let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
                required.map(|key| (key, least(&schema["properties"][key]))).collect()
            }
            Some("array") => json!([]),
            Some("string") => json!("1s"),
            Some("boolean") => json!(true),
            Some(_) => json!(1),
        }
    }

    /// Compares `schema`, and all tables in it, with the `derived` schema and with the parser. `file`
    /// puts a value of the schema into a whole file. Returns the number of tables.
    fn compare(schema: &Value, derived: &Value, file: &dyn Fn(Value) -> Value) -> usize {
        if let Some(types) = derived.get("type") {
            assert!(names(&schema["type"]).is_subset(&names(types)), "{schema} is not of type {types}");
        }
        if schema["type"] == "array" {
            return compare(&schema["items"], &derived["items"], &|item| file(json!([item])));
        }
        let Some(properties) = schema["properties"].as_object() else { return 0 };
        let error = |table: Value| {
            let text = toml::to_string(&file(table)).expect("a table");
            toml::from_str::<File>(&text).err().map_or_else(String::new, |error| error.message().to_owned())
        };
        let accepted = derived_keys(derived);
        let listed: BTreeSet<&str> = properties.keys().map(|key| current_name(key)).collect();
        assert_eq!(listed, accepted.keys().map(String::as_str).collect::<BTreeSet<_>>());
        assert_eq!(names(&schema["required"]), names(&derived["required"]), "{listed:?}");
        assert!(error(json!({ "?": 0 })).starts_with("unknown "), "{listed:?}");
        let inner = properties.iter().map(|(key, property)| {
            let with = |value| {
                let mut table = least(schema);
                table[key] = value;
                table
            };
            // The schema leaves ranges to the parser.
            let refusal = error(with(least(property)));
            assert!(refusal.is_empty() || refusal.ends_with("are allowed"), "{key}: {refusal}");
            compare(property, &accepted[current_name(key)], &|value| file(with(value)))
        });
        1 + inner.sum::<usize>()
    }

    #[test]
    fn the_schema_has_the_keys_types_and_required_keys_of_the_parser() {
        let settings = SchemaSettings::draft07().with(|settings| settings.inline_subschemas = true);
        let derived = settings.into_generator().into_root_schema_for::<File>();
        let tables = compare(&schema(&KINDS), derived.as_value(), &|file| file);
        assert!(tables >= crate::scenario::keys().len(), "{tables}");
    }
}
