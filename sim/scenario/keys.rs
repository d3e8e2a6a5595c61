//! Every key of a scenario file, as the shapes themselves have them: each is asked for a key that it does not know, and refuses that
//! with those that it does.

use serde::de::DeserializeOwned;

use super::changes::ChangeShape;
use super::fault_shape::FaultShape;
use super::shape::{
    ArchiveShape, AsksShape, ClientsShape, ClusterShape, EventsShape, ExpectShape, File, ForkShape,
    GroupShape, OperatorShape, SinksShape,
};
use super::words::words_for;
use crate::faults::plan::FaultKind;

/// A table of a file, as it is written there.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Table {
    /// What it is called.
    pub table: String,
    /// What may stand in it.
    pub keys: Vec<Key>,
}

/// A key of a table.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Key {
    /// The key.
    pub key: String,
    /// What its value is.
    pub value: &'static str,
    /// What holds where it is not given; empty where it must be.
    pub usual: &'static str,
    /// What it is for.
    pub meaning: &'static str,
}

/// Each table of a file, and its keys.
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

/// The table with what is said of its keys.
fn table(name: &str, keys: Vec<String>) -> Table {
    let with_words = |key: String| {
        let fault = FaultKind::WORDS.iter().find(|(word, _)| name == "[[fault]]" && *word == key);
        let fault = fault.map(|(word, meaning)| (*word, "{ at, ... }", "(one of these)", *meaning));
        let (_, value, usual, meaning) = fault.or_else(|| words_for(name, &key)).unwrap_or_default();
        Key { key, value, usual, meaning }
    };
    Table { table: name.to_owned(), keys: keys.into_iter().map(with_words).collect() }
}

/// The keys of the table `word` in `T`, or of `T` itself.
fn of<T: DeserializeOwned>(word: &str) -> Vec<String> {
    let text = if word.is_empty() { "\"?\" = 0".to_owned() } else { format!("{word} = {{ \"?\" = 0 }}") };
    let Err(error) = toml::from_str::<T>(&text) else { return Vec::new() };
    // Such as: unknown field `?`, expected one of `at`, `node`
    error.message().split('`').skip(1).step_by(2).skip(1).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use chronon_core::builtin::KINDS;

    use super::super::words::TABLES;
    use super::{Table, keys};
    use crate::faults::plan::FaultKind;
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
        assert_eq!(of("[[fault]]"), FaultKind::WORDS.map(|(word, _)| word));
        assert!(keys.iter().all(|table| !table.keys.is_empty()), "{keys:?}");
    }

    #[test]
    fn every_key_has_words_and_all_words_are_of_a_key() {
        let keys = keys();
        for Table { table, keys } in &keys {
            for key in keys {
                assert!(
                    !key.value.is_empty() && !key.meaning.is_empty(),
                    "{table}: `{}` has no words",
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
    fn what_is_called_usual_is_what_holds_where_a_key_is_not_given() {
        let of = |table: &str, line: &str| {
            let first = if table == "the file" { line } else { "" };
            let cluster = if table == "[cluster]" { line } else { "" };
            let rest = match table {
                "the file" | "[cluster]" | "[[group]]" => String::new(),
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
                assert_eq!(said.config, unsaid.config, "{table}: {}", key.key);
                assert_eq!(said.expect, unsaid.expect, "{table}: {}", key.key);
            }
        }
    }
}
