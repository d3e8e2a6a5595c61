//! The broker links `std`, so a list of the paths that it may use keeps clocks, threads, I/O and
//! hash order out of it.

use crate::module::SourceFile;
use crate::sources::product_files;

/// Modules and items of `std`. Review one for determinism before you add it.
const ALLOWED: &[&str] = &[
    "any",
    "array",
    "borrow",
    "cmp",
    "collections::BTreeMap",
    "collections::BTreeSet",
    "collections::VecDeque",
    "convert",
    "fmt",
    "iter",
    "mem",
    "num",
    "ops",
    "panic::Location",
    "ptr::eq",
    "slice",
    "str",
    "sync::Arc",
    "time::Duration",
    // These cache the results of pure functions.
    "cell::LazyCell",
    "sync::OnceLock",
    // Decompressors read from slices, and the reader of a backup file from what its driver passes.
    "io::Error",
    "io::ErrorKind",
    "io::Read",
    "io::Result",
    // Addresses are only parsed.
    "net::Ipv6Addr",
    "net::SocketAddr",
];

#[test]
fn the_broker_uses_only_listed_paths_of_std() {
    assert_eq!(violations(&product_files("src/broker")), Vec::<String>::new());
}

#[test]
fn a_planted_path_is_caught() {
    for source in [
        "use std::sync::{Arc, RwLock};",
        "use std::sync::*;",
        "use std::time;",
        "use std as other;",
        "use core::sync::atomic::AtomicU64;",
        "fn f() { assert!(::std::fs::read_to_string(\"x\").is_ok()); }",
    ] {
        assert_eq!(violations(&[SourceFile::parse("calls.rs", source)]).len(), 1, "{source}");
    }
}

fn violations(files: &[SourceFile]) -> Vec<String> {
    let mut found = Vec::new();
    for file in files {
        for mention in &file.mentions {
            let is_standard = ["std", "core", "alloc"].contains(&mention.segments[0].as_str());
            let path = format!("{}::", mention.segments[1..].join("::"));
            if is_standard && !ALLOWED.iter().any(|allowed| path.starts_with(&format!("{allowed}::"))) {
                found.push(format!("{}: {}", file.name, mention.text()));
            }
        }
    }
    found
}
