//! Runs tables of Raft cases against the protocol code.
//!
//! ```sh
//! cargo run -p chronon-raft --example conformance -- CASES.jsonl...
//! ```
//!
//! A file has one JSON case a line, and `cases.rs` lists the kinds and their fields:
//!
//! ```text
//! {"rule": "vote_log", "voter_log": [3, 5], "candidate_last_term": 4, "candidate_last_index": 9, "grant": false}
//! ```
//!
//! Terms are shifted by one, because term 1 has no election. If a case gives a leader an entry of a later term,
//! which no run can do, that entry gets the leader's term.

mod cases;
mod peer;

use std::fs;

use anyhow::{Context, Result, ensure};

fn main() -> Result<()> {
    let mut passed = 0;
    let mut failed = 0;
    for path in std::env::args().skip(1) {
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        for (number, line) in lines.filter(|(_, line)| !line.trim().is_empty()) {
            match cases::run(line) {
                Ok(()) => passed += 1,
                Err(error) => {
                    failed += 1;
                    println!("{path}:{number}: {error:#}");
                }
            }
        }
    }
    ensure!(passed + failed > 0, "no cases; usage: conformance CASES.jsonl...");
    println!("{passed} passed, {failed} failed");
    ensure!(failed == 0, "{failed} cases failed");
    Ok(())
}
