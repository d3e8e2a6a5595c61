//! Converts the guests' scenario files of version 0.3.0 and earlier, which have `nodes` at their top level.

use crate::dialect::{Entry, Item, Node};

pub(super) fn convert(mut entries: Vec<Entry>) -> Vec<Entry> {
    let Some(mut cluster) = entries.iter().find(|entry| entry.key == "nodes").cloned() else {
        return entries;
    };
    if entries.iter().any(|entry| entry.key == "cluster") {
        return entries;
    }
    // Mistakes in `fault` are those of the current dialect.
    for entry in entries.iter_mut().filter(|entry| entry.key == "faults") {
        let Item::List(rows) = &mut entry.node.item else { continue };
        rows.iter_mut().flat_map(entries_of).for_each(convert_fault);
    }
    rename(
        &mut entries,
        &[("faults", "fault"), ("requests", "request"), ("forks", "fork"), ("sync", "disk_barrier")],
    );
    to_share(&mut entries, "loss_ppm", "loss", 1e6);
    to_share(&mut entries, "duplicate_ppm", "duplicate", 1e6);
    let of_cluster = entries.extract_if(.., |entry| CLUSTER_KEYS.contains(&entry.key.as_str()));
    cluster.node.item = Item::Table(of_cluster.collect());
    cluster.key = "cluster".to_owned();
    entries.push(cluster);
    entries
}

fn convert_fault(fault: &mut Entry) {
    let Item::Table(keys) = &mut fault.node.item else { return };
    match fault.key.as_str() {
        "crash" | "kill" | "corrupt" => rename(keys, &[("nodes", "node"), ("for", "down")]),
        "partition" => rename(keys, &[("nodes", "from")]),
        "cut" | "delay" | "loss" => {
            to_share(keys, "percent", "share", 100.0);
            for end in keys.iter_mut().filter(|entry| matches!(entry.key.as_str(), "from" | "to")) {
                end.node.item = Item::List(vec![end.node.clone()]);
            }
            let node = Node { span: fault.key_span.clone(), item: Item::Flag(true) };
            keys.push(Entry { key: "one_way".to_owned(), key_span: fault.key_span.clone(), node });
        }
        _ => rename(keys, &[("nodes", "node")]),
    }
    let kinds = [("partition", "cut"), ("stall", "disk_stall"), ("delay", "clog"), ("loss", "lossy")];
    rename(std::slice::from_mut(fault), &kinds);
}

fn entries_of(node: &mut Node) -> &mut [Entry] {
    if let Item::Table(entries) = &mut node.item { entries } else { &mut [] }
}

fn rename(entries: &mut [Entry], names: &[(&str, &str)]) {
    for entry in entries {
        if let Some((_, current)) = names.iter().find(|(former, _)| *former == entry.key) {
            (*current).clone_into(&mut entry.key);
        }
    }
}

/// Turns a count of parts of `whole` into a fraction.
fn to_share(entries: &mut [Entry], former: &str, current: &str, whole: f64) {
    for entry in entries.iter_mut().filter(|entry| entry.key == former) {
        if let Item::Integer(parts) = entry.node.item {
            entry.node.item = Item::Float(parts as f64 / whole);
            current.clone_into(&mut entry.key);
        }
    }
}

const CLUSTER_KEYS: [&str; 6] = ["nodes", "delay", "loss", "duplicate", "disk_barrier", "drift_ppm"];
