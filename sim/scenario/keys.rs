//! Lists every key of a scenario file, for `chronon-sim list --keys`.
//!
//! The keys come from the serde types, so the list cannot go stale: each type is given an unknown
//! key, and its error message names the keys that it accepts. Aliases are left out.

use serde::de::DeserializeOwned;

use super::aliases::current_name;
use super::brokers::{BrokerShape, PublishShape, ScheduleShape};
use super::changes::ChangeShape;
use super::descriptions::description_of;
use super::fault_shape::FaultShape;
use super::placement::{PlacementShape, StepShape};
use super::reader::from_toml;
use super::shape::{
    ArchiveShape, AsksShape, ClientsShape, ClusterShape, EventsShape, ExpectShape, File, ForkShape,
    GroupShape, HabitsShape, OperatorShape, SinksShape, TopicsShape,
};
use crate::faults::words;

/// A table of a scenario file.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Table {
    /// The table's heading as written in a file, such as `[cluster]`.
    pub table: String,
    /// The keys that the table accepts.
    pub keys: Vec<Key>,
}

/// One key of a table, with its documentation.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Key {
    /// The key's name.
    pub key: String,
    /// The type of its value, or an example.
    pub value: &'static str,
    /// The default value. Empty if the key is required.
    pub usual: &'static str,
    /// A one-line description.
    pub meaning: &'static str,
}

/// Returns every table of a scenario file with its keys.
pub fn keys() -> Vec<Table> {
    let mut tables = vec![
        table("the file", of::<File>("")),
        table("[cluster]", of::<ClusterShape>("")),
        table("[[group]]", of::<GroupShape>("")),
        table("archive = { }", of::<ArchiveShape>("")),
        table("[clients]", of::<ClientsShape>("")),
        table("asking = [{ }]", of::<AsksShape>("")),
        table("[sinks]", of::<SinksShape>("")),
        table("[operator]", of::<OperatorShape>("")),
        table("[events]", of::<EventsShape>("")),
        table("[broker]", of::<BrokerShape>("")),
        table("publish = [{ }]", of::<PublishShape>("")),
        table("schedules = [{ }]", of::<ScheduleShape>("")),
        table("[placement]", of::<PlacementShape>("")),
        table("steps = [{ }]", of::<StepShape>("")),
        table("[topics]", of::<TopicsShape>("")),
        table("[habits]", of::<HabitsShape>("")),
        table("[expect]", of::<ExpectShape>("")),
        table("[[fork]]", of::<ForkShape>("")),
    ];
    tables.push(table("[[fault]]", of::<FaultShape>("")));
    tables.extend(of::<FaultShape>("").into_iter().map(|word| inner::<FaultShape>(&word)));
    tables.push(table("[[change]]", of::<ChangeShape>("")));
    tables.extend(of::<ChangeShape>("").into_iter().map(|word| inner::<ChangeShape>(&word)));
    tables
}

fn inner<T: DeserializeOwned>(word: &str) -> Table {
    table(&format!("{word} = {{ }}"), of::<T>(word))
}

/// Builds a table by attaching a description to each key.
fn table(name: &str, keys: Vec<String>) -> Table {
    let describe = |key: String| {
        let fault = words().find(|(word, _)| name == "[[fault]]" && *word == key);
        let fault = fault.map(|(word, meaning)| (word, "{ at, ... }", "(one of these)", meaning));
        let (_, value, usual, meaning) = description_of(name, &key).or(fault).unwrap_or_default();
        Key { key, value, usual, meaning }
    };
    Table { table: name.to_owned(), keys: keys.into_iter().map(describe).collect() }
}

/// Returns the keys of the inline table `word` in `T`, or of `T` itself if `word` is empty.
fn of<T: DeserializeOwned>(word: &str) -> Vec<String> {
    let text = if word.is_empty() { "\"?\" = 0".to_owned() } else { format!("{word} = {{ \"?\" = 0 }}") };
    let Err(error) = from_toml::<T>(&text) else { return Vec::new() };
    // Example message: unknown field `?`, expected one of `at`, `node`
    let accepted = error.message().split('`').skip(1).step_by(2).skip(1);
    accepted.filter(|key| current_name(key) == *key).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use chronon_core::builtin::KINDS;

    use super::super::descriptions::TABLES;
    use super::{Table, current_name, keys};
    use crate::faults::words;
    use crate::scenario::Scenario;

    #[test]
    fn every_table_has_its_keys() {
        let keys = keys();
        let of = |table: &str| {
            let found = keys.iter().find(|found| found.table == table).unwrap_or_else(|| panic!("{table}"));
            found.keys.iter().map(|key| key.key.as_str()).collect::<Vec<_>>()
        };
        assert!(of("the file").starts_with(&["name", "seed", "length"]));
        assert!(of("[cluster]").contains(&"heartbeat"));
        assert_eq!(of("crash = { }"), ["at", "node", "down", "every"]);
        assert_eq!(of("[[fault]]"), words().map(|(word, _)| current_name(word)).collect::<Vec<_>>());
        assert!(keys.iter().all(|table| !table.keys.is_empty()), "{keys:?}");
    }

    #[test]
    fn every_key_has_a_description_and_every_description_a_key() {
        let keys = keys();
        for Table { table, keys } in &keys {
            for key in keys {
                assert!(
                    !key.value.is_empty() && !key.meaning.is_empty(),
                    "{table}: `{}` has no description",
                    key.key
                );
            }
        }
        let said: Vec<&str> = keys.iter().flat_map(|table| &table.keys).map(|key| key.meaning).collect();
        for (table, words) in TABLES {
            for (key, .., meaning) in *words {
                assert!(said.contains(meaning), "{table}: no such key as `{key}`");
            }
        }
    }

    #[test]
    fn documented_defaults_are_the_real_defaults() {
        let of = |table: &str, line: &str| {
            let first = if table == "the file" { line } else { "" };
            let cluster = if table == "[cluster]" { line } else { "" };
            let rest = match table {
                "the file" | "[cluster]" | "[[group]]" => String::new(),
                "[broker]" | "[placement]" => format!(
                    "archive = {{ chunk_bytes = 4096, chunks_max = 8 }}\n[[group]]\nkind = \"catalog\"\n\
                     [broker]\ngroups = [2, 3]\n{}\n{line}\n",
                    table.replace("[broker]", "")
                ),
                table => format!("{table}\n{line}\n"),
            };
            let group = if table == "[[group]]" { line } else { "" };
            let kinds = "[[group]]\nkind = \"post\"\n[[group]]\nkind = \"events\"\n";
            let text = format!(
                "{first}\nname = \"a\"\nlength = \"9s\"\n[cluster]\nnodes = 3\n{cluster}\n{kinds}{group}\n{rest}"
            );
            let read = Scenario::parse(&text, &KINDS);
            read.unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)))
        };
        for Table { table, keys } in keys().iter().filter(|found| found.table.starts_with(['t', '['])) {
            for key in keys.iter().filter(|key| !key.usual.is_empty() && !key.usual.starts_with('(')) {
                let (said, unsaid) = (of(table, &format!("{} = {}", key.key, key.usual)), of(table, ""));
                assert_eq!(said.run_config(), unsaid.run_config(), "{table}: {}", key.key);
                assert_eq!(said.expect, unsaid.expect, "{table}: {}", key.key);
            }
        }
    }
}
