//! Seeded property tests: all formats agree, and no damage makes a reader panic.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed};

use crate::checker::{EventKind, History, Value};

/// A write by its own process: its key, its value and its outcome.
type Write = (i64, Value, EventKind);

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Int),
        "[a-c:;#,{}\\]\"\\\\ \n\té😀]{0,6}".prop_map(Value::Text),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::List),
            btree_map("[a-c]", inner, 0..3).prop_map(Value::Map),
        ]
    })
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    vec((0..3_i64, value(), select(&[EventKind::Ok, EventKind::Fail, EventKind::Info][..])), 0..5)
}

fn edn(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::List(items) => format!("[{}]", items.iter().map(edn).collect::<Vec<_>>().join(" ")),
        Value::Map(members) => {
            let members: Vec<_> =
                members.iter().map(|(key, value)| format!("{key:?} {}", edn(value))).collect();
            format!("{{{}}}", members.join(", "))
        }
        other => other.to_string(),
    }
}

/// Returns a history of a read and of concurrent `writes`, and its text in each format.
fn files(writes: &[Write]) -> (History, [String; 5]) {
    let mut history = History::default();
    let read = (0, Value::Null, EventKind::Invoke);
    let invocations = writes.iter().map(|(key, value, _)| (*key, value.clone(), EventKind::Invoke));
    let events = (1..).zip(invocations).chain((1..).zip(writes.iter().cloned()));
    let [mut json, mut maps, mut lines, mut log] = [const { Vec::new() }; 4];
    for (process, (key, value, kind)) in std::iter::once((0, read)).chain(events) {
        let f = if process == 0 { "read" } else { "write" };
        let word = format!("{kind:?}").to_lowercase();
        let pair = format!("[{key} {}]", edn(&value));
        json.push(format!(
            r#"{{"process":{process},"type":"{word}","f":"{f}","key":{key},"value":{value}}}"#
        ));
        maps.push(format!("{{:process {process}, :type :{word}, :f :{f}, :value {pair}}}"));
        lines.push(format!("{process}\t:{word}\t:{f}\t{pair}"));
        log.push(format!("INFO  jepsen.util - {process}  :{word}  :{f}  {pair}"));
        match kind {
            EventKind::Invoke => history.invoke(process, f, key.into(), value),
            _ => history.complete(process, kind, value),
        }
        .expect("one operation per process");
    }
    (
        history,
        [json.join("\n"), format!("[{}]", json.join(",")), maps.join("\n"), lines.join("\n"), log.join("\n")],
    )
}

proptest! {
    #![proptest_config(Config { cases: 200, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn every_format_gives_the_history_that_was_written(writes in writes()) {
        let (written, files) = files(&writes);
        for file in files {
            let read = History::read_for("cas-register", file.as_bytes());
            prop_assert_eq!(read.as_ref().map(History::operations), Ok(written.operations()), "{}", file);
        }
    }

    #[test]
    fn a_damaged_file_is_read_or_refused_at_one_of_its_lines(
        writes in writes(),
        edits in vec((any::<Index>(), 0..4_usize, select(&b"{}[]()\"\\#_;:, \n\r-0u\xc3"[..])), 1..4),
    ) {
        for file in files(&writes).1 {
            let mut bytes = file.into_bytes();
            for (place, removed, inserted) in &edits {
                let start = place.index(bytes.len());
                bytes.splice(start..bytes.len().min(start + removed), [*inserted]);
            }
            let lines = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).count();
            match History::read_for("cas-register", &bytes) {
                Ok(history) => prop_assert!(history.operations().len() <= writes.len() + 1),
                Err(error) => prop_assert!((1..=lines).contains(&error.line) && error.column > 0, "{}", error),
            }
        }
    }
}
