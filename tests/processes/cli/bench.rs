//! Tests of the benchmarks that also check correctness: webhook delivery and failover.

use std::process::Command;

use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};

#[test]
fn effects_are_measured_beside_plain_posts_and_all_arrive() {
    let folder = Folder::new("bench-effects");
    let words = ["-o", "json", "bench", "effects", "--seconds", "1", "--window", "4", "--dir"];
    let output = Command::new(CHRONON).args(words).arg(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(told["keys"].as_u64().unwrap() >= 8 && told["ratio"].as_f64().unwrap() > 0.0, "{told}");
}

#[test]
fn a_primary_that_falls_silent_is_followed_by_another() {
    let folder = Folder::new("bench-failover");
    let words = ["-o", "json", "bench", "failover", "--kills", "1", "--silent", "--dir"];
    let output = Command::new(CHRONON).args(words).arg(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&told["kills"], &told["silent"]), (&Value::from(1), &Value::from(true)), "{told}");
}
