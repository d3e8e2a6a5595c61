//! The allowed dependencies between Chronon's crates, and from the core to other packages.
//!
//! The core must stay deterministic and free of I/O. Review a package before adding it to its list.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use crate::sources::{all_files, crate_folders, is_rust, read, relative, root};

/// Each crate, without its `chronon-` prefix, and the crates that it may depend on directly.
const CRATES: [(&str, &[&str]); 19] = [
    ("core", &[]),
    ("db", &["core"]),
    ("text", &[]),
    ("commit", &[]),
    ("units", &[]),
    ("app", &["core"]),
    ("testbed", &["text"]),
    ("sim", &["core", "db", "app", "text", "commit", "status", "broker", "testbed"]),
    ("status", &["core", "db"]),
    ("broker", &["core", "db", "text", "status"]),
    ("wire", &["core", "db", "text", "status"]),
    ("client", &["core", "db", "text", "wire"]),
    ("server", &["core", "db", "text", "wire", "broker"]),
    ("frontend", &["core", "db", "text", "wire", "server", "broker"]),
    ("kafka", &["core", "db", "server", "broker", "frontend"]),
    // Only its tests use the testbed.
    ("raft", &["core", "wire", "server", "frontend", "testbed"]),
    ("lab", &["core", "db", "text", "wire", "client", "server"]),
    ("cli", &["core", "db", "text", "wire", "client", "server", "broker", "frontend", "kafka", "lab"]),
    (
        "chronon",
        &["core", "app", "text", "wire", "client", "server", "frontend", "lab", "cli", "commit", "raft"],
    ),
];

/// The packages that the core and the database may link, directly or indirectly, grouped by the package that needs
/// them.
const CORE_MAY_LINK: [&str; 25] = [
    // Direct dependencies.
    "bincode",
    "blake3",
    "bytes",
    "crc32c",
    "miniz_oxide",
    "rand_chacha",
    "rand_core",
    "thiserror",
    // For bincode.
    "bincode_derive",
    "unty",
    "virtue",
    // For miniz_oxide.
    "adler2",
    // For blake3.
    "arrayvec",
    "cfg-if",
    "constant_time_eq",
    "cpufeatures",
    // For rand_chacha.
    "ppv-lite86",
    "zerocopy",
    // For thiserror and other derive macros.
    "proc-macro2",
    "quote",
    "syn",
    "thiserror-impl",
    "unicode-ident",
    // The two crates.
    "chronon-core",
    "chronon-db",
];

/// The further packages that the core's build may run.
const CORE_MAY_BUILD_WITH: [&str; 6] =
    ["cc", "find-msvc-tools", "shlex", "rustc_version", "rustversion", "semver"];

/// Packages with their own runtime, sockets, threads or clock. The simulator may use none of them.
const RUNTIMES: [&str; 3] = ["tokio", "axum", "mio"];

/// The files outside the pure crates that may name a command or a query, each with that name.
const MAY_NAME: [(&str, &str); 4] = [
    // These two only show a command.
    ("src/cli/entry.rs", "CatalogCommand"),
    ("src/server/broker/reports.rs", "PlacementCommand"),
    // `auth recover` sends one fixed command, for an operator whom no broker admits.
    ("src/cli/events/access/auth.rs", "AccessCommand"),
    // `status` probes the kind of a group.
    ("src/cli/status/kinds.rs", "EventsQuery"),
];

#[test]
fn every_crate_depends_only_on_those_in_its_row() {
    for (name, allowed) in CRATES {
        // The root package's tests use the simulator.
        let edges = if name == "chronon" { "normal,build" } else { "normal,build,dev" };
        let direct = own_crates(&cargo_tree(&package(name), &["--edges", edges, "--depth", "1"]));
        let allowed = allowed.iter().copied().chain([name]).collect();
        assert_eq!(beyond(&direct, &allowed), Vec::<String>::new(), "`{name}` may not depend on these");
    }
}

#[test]
fn the_table_lists_exactly_the_crates_that_exist() {
    let folders = crate_folders();
    let names = folders.iter().map(|folder| {
        if folder == "src" {
            "chronon"
        } else {
            folder.split_once('/').map_or(folder.as_str(), |(_, name)| name)
        }
    });
    assert_eq!(names.collect::<BTreeSet<_>>(), CRATES.iter().map(|(name, _)| *name).collect());
}

#[test]
fn the_client_does_not_link_the_server_even_indirectly() {
    let linked = own_crates(&tree("chronon-client", "normal,build,dev"));
    assert!(linked.contains("wire") && !linked.contains("server"), "{linked:?}");
}

#[test]
fn the_pure_crates_link_only_listed_packages() {
    let allowed = BTreeSet::from(CORE_MAY_LINK);
    assert_eq!(beyond(&tree("chronon-db", "normal"), &allowed), Vec::<String>::new());
}

#[test]
fn the_pure_crates_link_every_listed_package() {
    let linked = tree("chronon-db", "normal");
    let stale: Vec<&str> = CORE_MAY_LINK.into_iter().filter(|name| !linked.contains(*name)).collect();
    assert_eq!(stale, Vec::<&str>::new(), "take these off the list");
}

#[test]
fn the_pure_crates_are_built_only_with_listed_packages() {
    let allowed = CORE_MAY_LINK.into_iter().chain(CORE_MAY_BUILD_WITH).collect();
    assert_eq!(beyond(&tree("chronon-db", "normal,build"), &allowed), Vec::<String>::new());
}

#[test]
fn the_simulator_needs_neither_the_server_nor_a_runtime() {
    let linked = tree("chronon-sim", "normal,build,dev");
    assert_eq!(
        Vec::from_iter(own_crates(&linked)),
        ["app", "broker", "commit", "core", "db", "sim", "status", "testbed", "text"]
    );
    let found: Vec<&str> = RUNTIMES.into_iter().filter(|name| linked.contains(*name)).collect();
    assert_eq!(found, Vec::<&str>::new());
}

#[test]
fn a_guest_needs_neither_the_database_nor_a_c_compiler() {
    let built = cargo_tree("chronon-testbed", &["--edges", "normal,build", "--features", "exec,tokio"]);
    assert_eq!(Vec::from_iter(own_crates(&built)), ["testbed", "text"]);
    assert!(!built.contains("cc") && !built.contains("cmake"), "{built:?}");
}

#[test]
fn the_broker_links_no_runtime_and_no_protobuf() {
    let linked = tree("chronon-broker", "normal");
    let banned = RUNTIMES.into_iter().chain(["prost", "tonic", "hyper", "tracing", "getrandom"]);
    assert_eq!(banned.filter(|name| linked.contains(*name)).collect::<Vec<_>>(), Vec::<&str>::new());
}

/// A front end, a driver or a command that cannot name these can only act through the broker crate.
#[test]
fn only_the_pure_crates_make_commands() {
    let mut names = command_types();
    assert!(names.contains("EventsCommand") && names.contains("CatalogCommand"), "only found {names:?}");
    names.extend(
        ["PublishInPlace", "EventsQuery", "command::", "MembershipChange::", "members::to_"]
            .map(String::from),
    );
    let files = ["src/server", "src/frontend", "src/kafka", "src/cli"].map(rust_files).concat();
    assert!(files.len() > 50, "only {} files were searched", files.len());
    let mut mentions = Vec::new();
    for path in files {
        let source = read(&path);
        let file = relative(&path, root());
        for name in &names {
            if source.contains(name.as_str()) && !MAY_NAME.contains(&(file.as_str(), name.as_str())) {
                mentions.push(format!("{file}: {name}"));
            }
        }
    }
    assert_eq!(mentions, Vec::<String>::new(), "move this logic to src/broker");
}

#[test]
fn a_planted_dependency_is_caught() {
    let planted =
        names("chronon-core v0.1.0 (/x)\nbytes v1.12.1\ntokio v1.54.1\nserde_derive v1.0.0 (proc-macro)\n");
    let allowed = BTreeSet::from(CORE_MAY_LINK);
    assert_eq!(beyond(&planted, &allowed), ["serde_derive", "tokio"]);
}

/// Returns the database's public enums with a name such as `EventsCommand`.
fn command_types() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for path in rust_files("src/db") {
        let source = read(&path);
        let enums = source
            .lines()
            .filter_map(|line| line.trim_start().strip_prefix("pub enum ")?.split([' ', '<']).next());
        names.extend(enums.filter(|name| name.ends_with("Command") && *name != "Command").map(str::to_owned));
    }
    names
}

fn rust_files(folder: &str) -> Vec<PathBuf> {
    all_files().into_iter().filter(|path| is_rust(path) && path.starts_with(root().join(folder))).collect()
}

fn package(name: &str) -> String {
    if name == "chronon" { name.to_owned() } else { format!("chronon-{name}") }
}

/// Returns Chronon's crates among `packages`, under their names in [`CRATES`].
fn own_crates(packages: &BTreeSet<String>) -> BTreeSet<String> {
    let own = packages.iter().filter(|package| package.starts_with("chronon"));
    own.map(|package| package.trim_start_matches("chronon-").to_owned()).collect()
}

/// Returns the names in `linked` that are not in `allowed`.
fn beyond(linked: &BTreeSet<String>, allowed: &BTreeSet<&str>) -> Vec<String> {
    linked.iter().filter(|name| !allowed.contains(name.as_str())).cloned().collect()
}

/// Returns every package in the dependency tree of `package`, itself included.
fn tree(package: &str, edges: &str) -> BTreeSet<String> {
    cargo_tree(package, &["--edges", edges])
}

fn cargo_tree(package: &str, options: &[&str]) -> BTreeSet<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // The only further dependencies of these are those of `unit-tests`, which no shipped build has.
    let has_unit_tests = ["chronon-core", "chronon-db", "chronon-sim", "chronon-testbed"].contains(&package);
    let output = Command::new(cargo)
        .current_dir(root())
        .args(["tree", "--locked", "--prefix", "none", "-p", package])
        .args((!has_unit_tests).then_some("--all-features"))
        .args(options)
        .output()
        .expect("cargo can be started");
    let text = String::from_utf8(output.stdout).expect("cargo writes UTF-8");
    assert!(output.status.success(), "cargo tree failed: {}", String::from_utf8_lossy(&output.stderr));
    let names = names(&text);
    assert!(names.contains(package), "cargo tree did not name {package}: {text}");
    names
}

/// Returns the first word of every line.
fn names(text: &str) -> BTreeSet<String> {
    text.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect()
}
