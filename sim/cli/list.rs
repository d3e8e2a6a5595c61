//! `chronon-sim list`: prints the names that scenarios and results use.

use std::path::Path;

use chronon_core::types::Protocol;
use chronon_testbed::dialect::{ListedKey, ListedTable};

use crate::env::net::{MessageKind, RaftKind};
use crate::faults;
use crate::oracle;
use crate::record::marks::AnyMark;
use crate::run::ALL_HELD;
use crate::scenario::{self, Scenario};
use crate::search::swarm::record::is_custom;

/// The directory of the repository that holds the scenarios.
const SCENARIOS: &str = "scenarios";

/// Prints every key of scenario files with its type, default and meaning.
pub(super) fn print_keys(json: bool) -> u8 {
    let tables = scenario::keys(&[]).tables();
    if json {
        println!("{}", serde_json::json!({ "type": "keys", "tables": tables }));
        return ALL_HELD;
    }
    for ListedTable { table, keys } in tables {
        println!("{table}");
        for ListedKey { key, value, usual, meaning } in keys {
            let usual = if usual.is_empty() { "required" } else { &usual };
            println!("  {key:<21} {value:<23} {usual:<27} {meaning}");
        }
    }
    ALL_HELD
}

/// Prints the JSON Schema of scenario files, on one line if `json` is true.
pub(super) fn print_schema(kinds: &[&str], json: bool) -> u8 {
    let schema = scenario::keys(kinds).schema("Chronon scenario");
    println!("{}", if json { schema.to_string() } else { format!("{schema:#}") });
    ALL_HELD
}

/// Prints the protocols, workloads, faults, message kinds, oracles, marks and scenarios.
pub(super) fn print(kinds: &[&str], json: bool) -> u8 {
    let oracles: Vec<&str> =
        oracle::all().iter().flat_map(|oracle| oracle.invariants().iter().copied()).collect();
    let world_oracles = oracle::OF_THE_WORLD;
    let files = scenario::files_of(Path::new(SCENARIOS)).unwrap_or_default();
    let scenarios: Vec<(String, String)> = files
        .iter()
        .map(|file| {
            let name = Scenario::load(file, kinds).map_or_else(|error| error, |scenario| scenario.name);
            (file.display().to_string(), name)
        })
        .collect();
    let marks: Vec<&str> = AnyMark::all().map(AnyMark::text).collect();
    let protocols: Vec<&str> = Protocol::ALL.iter().map(|protocol| protocol.name()).collect();
    let mut messages = MessageKind::WORDS.map(|(_, word)| word).to_vec();
    messages.extend(RaftKind::WORDS.iter().map(|(_, word)| word));
    if json {
        println!(
            "{}",
            serde_json::json!({
                "type": "list",
                "protocols": protocols,
                "workloads": kinds,
                "faults": faults::words().map(|(word, _)| word).collect::<Vec<_>>(),
                "messages": messages,
                "oracles": oracles.iter().chain(world_oracles).collect::<Vec<_>>(),
                "marks": marks,
                "scenarios": scenarios,
            })
        );
        return ALL_HELD;
    }
    println!("protocols: {}", protocols.join(", "));
    println!("workloads: {}", kinds.join(", "));
    println!("faults:");
    for (word, meaning) in faults::words() {
        let key = scenario::aliases::current_name(word);
        let alias = if key == word { String::new() } else { format!(" (`{word}` in results)") };
        println!("  {key:<21}{meaning}{alias}");
    }
    println!("messages: {}", messages.join(", "));
    println!("oracles: {}", oracles.iter().chain(world_oracles).copied().collect::<Vec<_>>().join(", "));
    if !is_custom() {
        println!("marks:");
        marks.iter().for_each(|text| println!("  {text}"));
    }
    println!("scenarios:");
    for (file, name) in scenarios {
        println!("  {file}: {name}");
    }
    ALL_HELD
}
