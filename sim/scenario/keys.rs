//! Lists every key of a scenario file, for `chronon-sim list --keys`.
//!
//! A test in `schema.rs` compares the list with the serde types. Aliases are left out.

use super::aliases::current_name;
use super::descriptions::{CHANGE, Description, MEMBER, RENAMED_FAULTS, SHARED_KEYS, SPECIAL_KEYS, TABLES};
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
    let mut tables: Vec<Table> = TABLES.iter().map(|(heading, keys)| table(heading, keys)).collect();
    let describe = |(word, meaning)| {
        find(RENAMED_FAULTS, current_name(word)).unwrap_or((word, "{ at, ... }", "(one of these)", meaning))
    };
    let faults: Vec<Description> = words().map(describe).collect();
    tables.push(table("[[fault]]", &faults));
    for (word, ..) in faults {
        let special = SPECIAL_KEYS.iter().find(|(fault, _)| *fault == word).map(|(_, keys)| *keys);
        tables.push(inline_table(word, keys_of_fault(word), special.unwrap_or_default()));
    }
    tables.push(table("[[change]]", CHANGE));
    tables.extend(CHANGE.iter().map(|(word, ..)| inline_table(word, &["at", "node", "by", "group"], MEMBER)));
    tables
}

fn keys_of_fault(word: &str) -> &'static [&'static str] {
    match word {
        "crash" | "wipe" => &["at", "node", "down", "every"],
        "crash_at_disk_op" | "disk_error" => &["at", "node", "nth", "file", "down"],
        "install" => &["at", "node", "build", "protocol", "down"],
        "power_loss" => &["at", "down", "apart", "every"],
        "pause" | "disk_stall" | "clock_freeze" => &["at", "node", "for", "every"],
        "cut" | "clog" | "message_replay" => &["at", "for", "from", "to", "links", "one_way", "every"],
        "lossy" => &["at", "for", "share", "from", "to", "links", "one_way", "every"],
        "drop" => &["at", "for", "kind", "from", "to", "attempts", "bytes_min", "count"],
        "corruption" | "snapshot_corruption" | "archive_corruption" => &["at", "node", "how", "nth"],
        "disk_full" => &["at", "node", "room", "for"],
        "misread" => &["at", "node", "nth", "file", "gives"],
        "manifest_corruption" => &["at", "node", "copy", "how"],
        "disk_rollback" => &["at", "node", "for", "down"],
        "clock_jump" => &["at", "node", "by", "every"],
        "kill" => &["at", "node", "nth", "down", "every"],
        "message_rerun" => &["at", "for", "after", "node", "every"],
        "aimed" => &["at", "moment", "target", "strike", "for", "every"],
        _ => unreachable!("the fault `{word}` needs a list of keys"),
    }
}

/// Builds the table of a fault or a change. A key has its shared description, unless `special` has one.
fn inline_table(word: &str, keys: &[&str], special: &[Description]) -> Table {
    let describe = |key: &&str| find(special, key).or(find(SHARED_KEYS, key)).expect("each key is described");
    table(&format!("{word} = {{ }}"), &keys.iter().map(describe).collect::<Vec<_>>())
}

fn table(heading: &str, keys: &[Description]) -> Table {
    let keys =
        keys.iter().map(|&(key, value, usual, meaning)| Key { key: key.to_owned(), value, usual, meaning });
    Table { table: heading.to_owned(), keys: keys.collect() }
}

fn find(descriptions: &[Description], key: &str) -> Option<Description> {
    descriptions.iter().find(|(name, ..)| *name == key).copied()
}

#[cfg(test)]
mod tests {
    use chronon_db::builtin::KINDS;

    use super::{RENAMED_FAULTS, SHARED_KEYS, SPECIAL_KEYS, Table, current_name, keys};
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
        for (table, words) in
            SPECIAL_KEYS.iter().chain(&[("shared", SHARED_KEYS), ("renamed", RENAMED_FAULTS)])
        {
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
                let said = of(table, &format!("{} = {}", key.key, key.usual));
                let unsaid = of(table, "");
                assert_eq!(said.run_config(), unsaid.run_config(), "{table}: {}", key.key);
                assert_eq!(said.expect, unsaid.expect, "{table}: {}", key.key);
            }
        }
    }
}
