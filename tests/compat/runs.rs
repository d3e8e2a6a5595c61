//! Checks the directory that `write_runs` in tools/tiered_fixtures.py writes. Most of its rows are in runs.

use std::fs;

use serde_json::{Value, json};

use crate::common::launch::{nodes_of, start_nodes};
use crate::programs::{Client, Programs, Release, text};

pub fn open(release: Release) {
    let programs = Programs::current();
    let folder = release.unpack("runs", "open");
    let mut cluster = nodes_of(&programs.chronon, folder.path(), 1);
    start_nodes(&mut cluster);
    let client = Client::new(&programs, &folder, &cluster);
    client.accept_clocks();
    for (id, status) in [
        ("settled-0", "processed"),
        ("ready-0", "ready"),
        ("ready-7", "cancelled"),
        ("scheduled-0", "scheduled"),
        ("scheduled-7", "cancelled"),
    ] {
        assert_eq!(client.ask(&format!("event show cold {id}"))["status"], status, "{id}");
    }
    assert_eq!(
        client.ask("event show cold done")["results"],
        json!([{ "group": "workers", "result": "42" }])
    );
    assert_eq!(column(&client.rows("schedule list cold"), "id"), uncancelled("scheduled"));
    assert_eq!(column(&client.lines("replay cold --count=1001"), "payload")[1..], names("settled"));

    let all = ["settled", "ready", "scheduled"].map(names).concat();
    let rows = all.iter().map(|id| format!("{}\n", json!({ "id": id, "payload": id, "in": "1h" })));
    fs::write(folder.path().join("again.jsonl"), String::from_iter(rows)).unwrap();
    assert_eq!(client.ask("publish cold --file=again.jsonl")["duplicates"], all.len());

    cluster.kill(0);
    start_nodes(&mut cluster);
    let delivered = client.lines(&format!("subscribe cold --group=workers --count={}", EVENTS - 1));
    assert_eq!(column(&delivered, "payload"), uncancelled("ready"));
}

/// Each name is the id and the payload of an event.
fn names(kind: &str) -> Vec<String> {
    (0..EVENTS).map(|number| format!("{kind}-{number}")).collect()
}

fn uncancelled(kind: &str) -> Vec<String> {
    let mut names = names(kind);
    names.remove(7);
    names
}

/// A summary has none of the keys of an event.
fn column(rows: &[Value], key: &str) -> Vec<String> {
    rows.iter().filter_map(|row| row.get(key)).map(|value| text(value).to_owned()).collect()
}

const EVENTS: usize = 1000;
