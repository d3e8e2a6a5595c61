//! Only `format/` folders know the forms in which earlier versions store newer data.
//!
//! Tests, comments and re-exports from those folders are exempt.

use crate::sources::{all_files, is_rust, read, relative, root};

/// Data that is stored in a field with another meaning.
struct Disguise {
    /// The item that working code uses in its place.
    model: &'static str,
    /// Pieces of source text that reveal the stored form.
    signs: &'static [&'static str],
    /// Paths in which a sign has its plain meaning.
    exempt: &'static [&'static str],
}

const DISGUISES: &[Disguise] = &[
    Disguise {
        model: "`GroupReport::is` or `StatusReport::is_running`",
        signs: &[".role == \"", ".role != \"", ".phase == \"", ".phase != \""],
        exempt: &[],
    },
    Disguise { model: "`GroupMessage::Raft`", signs: &["RaftMessage::open", "::envelope("], exempt: &[] },
    Disguise {
        model: "the typed queries of `builtin`",
        signs: &["BuiltinQuery::Value", "BuiltinView::Value"],
        // These use the register demo itself, except the first, which rewrites encoded answers.
        exempt: &[
            "sim/broker/pages.rs",
            "sim/oracle/linearizability.rs",
            "sim/workload/mod.rs",
            "src/cli/demos/kv.rs",
            "src/cli/status/kinds.rs",
            "src/lab/bench/reads.rs",
        ],
    },
    Disguise {
        model: "`EventsCommand::decode`",
        signs: &["TAG: u", "tags::"],
        // Two check the core's decoder, so they do not use it. The others read the catalog's log, whose
        // decoder is private.
        exempt: &[
            "sim/oracle/event_fates/",
            "sim/workload/fates.rs",
            "sim/broker/history/cuts.rs",
            "sim/oracle/coordinator/mod.rs",
        ],
    },
    Disguise { model: "`Published::KeyMoved`", signs: &["a key that a split has moved"], exempt: &[] },
    Disguise { model: "`Refusal`", signs: &["ID_IS_STAGED", "TOO_MANY_STAGED"], exempt: &[] },
    Disguise { model: "`Retention`", signs: &["LOG_KEPT_MAX", "kept_max ==", "kept_max !="], exempt: &[] },
    Disguise { model: "`PartitionName`", signs: &["\\0partition-", "POSITION_MARK"], exempt: &[] },
    Disguise {
        model: "`EndpointSecrets`",
        signs: &["\"header:", "encode_header(", "decode_header("],
        exempt: &[],
    },
    Disguise {
        model: "`OptionalFields::webhook_headers`",
        signs: &["\\0chronon-headers", "HEADERS_KEY"],
        exempt: &[],
    },
    Disguise {
        model: "`OptionalFields::schedule_terms`",
        signs: &["\\0chronon-schedule", "TERMS_KEY"],
        exempt: &[],
    },
    Disguise {
        model: "`OptionalFields::kafka_record`",
        signs: &["\\0chronon-record", "RECORD_META_"],
        exempt: &[],
    },
    Disguise {
        model: "`BackedUpEvent::kafka_offset`",
        signs: &["\\0chronon-offset", "OFFSET_KEY"],
        exempt: &[],
    },
    Disguise {
        model: "`Schema::has`",
        signs: &["Schema(2)", "tracks_fates", "has_access"],
        // An application with schemas of its own.
        exempt: &["sim/run/toy.rs"],
    },
];

#[test]
fn working_code_knows_no_disguise() {
    let mut found = Vec::new();
    for path in all_files().iter().filter(|path| is_rust(path)) {
        found.extend(findings(&relative(path, root()), &read(path)));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_planted_disguise_is_caught_only_in_working_code() {
    for sign in DISGUISES.iter().flat_map(|disguise| disguise.signs) {
        assert!(
            !findings("src/broker/a.rs", &format!("#[cfg(test)]\nmod tests;\n{sign}")).is_empty(),
            "{sign}"
        );
        for path in ["src/db/format/a.rs", "src/db/events/format/a.rs", "sim/a/tests.rs"] {
            assert!(findings(path, sign).is_empty(), "{path}: {sign}");
        }
        let exempt = format!("// {sign}\n#[cfg(test)]\nmod tests {{\n{sign}\n}}");
        assert!(findings("src/broker/a.rs", &exempt).is_empty(), "{sign}");
    }
}

fn findings(path: &str, source: &str) -> Vec<String> {
    let is_product = path.starts_with("src/") || path.starts_with("sim/");
    if !is_product || path.split('/').any(|part| ["format", "tests", "tests.rs"].contains(&part)) {
        return Vec::new();
    }
    let code = source.split_once("#[cfg(test)]\nmod tests {").map_or(source, |(code, _)| code);
    let mut found = Vec::new();
    for Disguise { model, signs, exempt } in DISGUISES {
        if exempt.iter().any(|prefix| path.starts_with(prefix)) {
            continue;
        }
        for sign in signs.iter().filter(|sign| code.contains(**sign)) {
            for (number, line) in (1..).zip(code.lines().map(str::trim)) {
                if line.contains(sign) && !line.starts_with("//") && !line.starts_with("pub use format::") {
                    found.push(format!("{path}:{number}: `{sign}` belongs to a stored form; use {model}"));
                }
            }
        }
    }
    found
}
