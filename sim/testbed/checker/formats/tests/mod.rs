//! Tests of the history formats.

mod meaning;
mod properties;
mod syntax;

use super::{ReadOptions, read};
use crate::checker::{History, Limits, Verdict, check, tell};

/// Returns each operation as `PROCESS KEY OPERATION`.
fn operations(history: &History) -> Vec<String> {
    let all = history.operations().iter();
    all.map(|op| format!("{} {} {}", history.process_label(op.process), op.key, tell(op))).collect()
}

fn told(file: impl AsRef<[u8]>) -> Vec<String> {
    operations(&History::read_for("cas-register", file.as_ref()).unwrap_or_else(|error| panic!("{error}")))
}

fn refused(file: impl AsRef<[u8]>) -> String {
    History::read_for("cas-register", file.as_ref()).expect_err("an invalid file").to_string()
}

fn is_linearizable(text: &str, options: ReadOptions<'_>) -> bool {
    let history = read(text.as_bytes(), options).unwrap_or_else(|error| panic!("{error}")).history;
    let verdict = check(options.model, &history, Limits::default()).expect("operations of the model");
    matches!(verdict, Verdict::Linearizable { .. })
}
