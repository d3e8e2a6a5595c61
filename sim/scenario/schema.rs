//! Builds the JSON Schema of scenario files, for `chronon-sim list --schema`.
//!
//! The schema comes from [`keys`], and so from the parser's own types. It checks names, types and
//! required keys; the parser checks ranges and the relations between values.

use serde_json::{Map, Value, json};

use super::aliases::{RENAMED, former_name};
use super::keys::{Key, Table, keys};
use super::value::Words;
use crate::config::{KafkaUser, SimZone};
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
            (object["minProperties"], object["maxProperties"]) = (1.into(), 1.into());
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
            "[clients]" | "[broker]" | "[placement]" => own(format!("{name} = [{{ }}]")).map(list),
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
            ("[text]", _) => list(
                json!({ "type": "string", "examples": AnyMark::all().map(AnyMark::text).collect::<Vec<_>>() }),
            ),
            (_, "attempts_min") => counts(words::<Verdict>()),
            (_, "fates_min") => counts(words::<EventFate>()),
            (_, "checks_min") => counts(json!({ "enum": crate::oracle::OF_THE_WORLD[..] })),
            (_, "kafka") => list(words::<KafkaUser>()),
            ("word", "kind") => {
                let raft = RaftKind::WORDS.iter().map(|(_, word)| *word);
                json!({ "enum": MessageKind::WORDS.iter().map(|(_, word)| *word).chain(raft).collect::<Vec<_>>() })
            }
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
    use std::collections::BTreeSet;

    use chronon_core::builtin::KINDS;
    use serde_json::{Value, json};

    use super::schema;
    use crate::scenario::reader::from_toml;
    use crate::scenario::shape::File;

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

    /// Compares the table `schema`, and all tables in it, with the parser. `file` puts a value of
    /// the table into a whole file. Returns the number of tables.
    fn compare(schema: &Value, file: &dyn Fn(Value) -> Value) -> usize {
        if schema["type"] == "array" {
            return compare(&schema["items"], &|item| file(json!([item])));
        }
        let Some(properties) = schema["properties"].as_object() else { return 0 };
        let error = |table: Value| {
            let text = toml::to_string(&file(table)).expect("a table");
            from_toml::<File>(&text).err().map_or_else(String::new, |error| error.message().to_owned())
        };
        let unknown = error(json!({ "?": 0 }));
        let accepted: BTreeSet<&str> = unknown.split('`').skip(3).step_by(2).collect();
        assert_eq!(properties.keys().map(String::as_str).collect::<BTreeSet<_>>(), accepted);
        for key in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let mut without = least(schema);
            without.as_object_mut().expect("a table").remove(key);
            assert_eq!(error(without), format!("missing field `{key}`"));
        }
        let inner = properties.iter().map(|(key, property)| {
            let with = |value| {
                let mut table = least(schema);
                table[key] = value;
                table
            };
            // The schema leaves ranges to the parser.
            let refusal = error(with(least(property)));
            assert!(refusal.is_empty() || refusal.ends_with("are allowed"), "{key}: {refusal}");
            compare(property, &|value| file(with(value)))
        });
        1 + inner.sum::<usize>()
    }

    #[test]
    fn the_schema_has_the_keys_types_and_required_keys_of_the_parser() {
        let tables = compare(&schema(&KINDS), &|file| file);
        assert!(tables >= crate::scenario::keys().len(), "{tables}");
    }
}
