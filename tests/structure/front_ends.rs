//! The front ends stand side by side on `src/frontend/shared`, and a node is assembled in one place.

use crate::module::{Mention, SourceFile};
use crate::sources::product_files;

/// The name under which the Kafka crate appears among the modules of `chronon-frontend`.
const KAFKA: &str = "kafka";
/// Each module, and the others that it may import.
const MODULES: [(&str, &[&str]); 8] = [
    ("shared", &[]),
    ("format", &["shared"]),
    ("grpc", &["shared", "format"]),
    ("http", &["shared", "format"]),
    ("udp", &["shared"]),
    ("raft", &["shared"]),
    (KAFKA, &["shared"]),
    ("assembly", &["shared", "grpc"]),
];
/// The modules of `shared` that the crate's root re-exports.
const SHARED_ALIASES: [&str; 2] = ["host", "tls"];

#[test]
fn no_front_end_imports_another() {
    let found = violations(&product_files("src/frontend"), &product_files("src/kafka"));
    assert_eq!(found, Vec::<String>::new(), "move these items to src/frontend/shared");
}

#[test]
fn serve_and_the_embedded_node_leave_the_wiring_to_the_assembly() {
    for (folder, module) in [("src", "embedded"), ("src/cli", "serve")] {
        let mut files = product_files(folder);
        files.retain(|file| file.module.first().is_some_and(|name| name == module));
        let mentions = || files.iter().flat_map(|file| &file.mentions);
        let uses =
            |name: &str| mentions().flat_map(|mention| &mention.segments).any(|segment| segment == name);
        assert!(uses("Assembly"), "{module} must use `Assembly`");
        for part in ["NodeHandle", "RuntimeConfig", "Poster"] {
            assert!(!uses(part), "{module} uses `{part}`; leave that to src/frontend/assembly.rs");
        }
    }
}

#[test]
fn planted_imports_are_caught() {
    let frontend = [
        SourceFile::parse("http/api.rs", "use crate::{grpc::A, shared::B, http::C, tls::D};"),
        SourceFile::parse("udp/mod.rs", "fn f() { super::raft::dial(); }"),
        SourceFile::parse("shared/mod.rs", "pub use crate::grpc::A;"),
        SourceFile::parse("mqtt.rs", "use crate::shared::B;"),
    ];
    let kafka =
        [SourceFile::parse("server.rs", "use chronon_frontend::{grpc::A, shared::B}; use crate::wire;")];
    assert_eq!(
        violations(&frontend, &kafka),
        [
            "http/api.rs: http imports grpc",
            "udp/mod.rs: udp imports raft",
            "shared/mod.rs: shared imports grpc",
            "mqtt.rs: mqtt imports shared",
            "server.rs: kafka imports grpc",
        ]
    );
}

fn violations(frontend: &[SourceFile], kafka: &[SourceFile]) -> Vec<String> {
    let mut found = Vec::new();
    for file in frontend {
        let Some(module) = file.module.first() else { continue };
        for target in file.mentions.iter().filter_map(Mention::target) {
            found.extend(violation(file, module, &target));
        }
    }
    for file in kafka {
        for mention in file.mentions.iter().filter(|mention| mention.segments[0] == "chronon_frontend") {
            found.extend(violation(file, KAFKA, &mention.segments[1..]));
        }
    }
    found
}

/// Judges a path from the root of `chronon-frontend`. A module without a row may import nothing.
fn violation(file: &SourceFile, module: &str, target: &[String]) -> Option<String> {
    let imported = target.first().map_or("the whole crate", String::as_str);
    let imported = if SHARED_ALIASES.contains(&imported) { "shared" } else { imported };
    let is_listed = MODULES.iter().any(|(name, allowed)| *name == module && allowed.contains(&imported));
    (imported != module && !is_listed).then(|| format!("{}: {module} imports {imported}", file.name))
}
