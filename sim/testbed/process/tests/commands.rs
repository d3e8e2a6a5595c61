//! The commands of a guest's program: their files and exit statuses.

use std::fs;
use std::process::ExitCode;

use super::register::Register;
use super::{failing_seed, testbed};
use crate::process::main_with;

fn command(words: &[&str]) -> ExitCode {
    main_with::<Register>("register", words.iter().map(Into::into))
}

#[test]
fn a_seed_is_saved_replayed_and_drawn() {
    let folder = tempfile::tempdir().expect("a folder");
    let [saved, page] = ["run.toml", "run.html"].map(|name| folder.path().join(name).display().to_string());
    let seed = failing_seed(&testbed::<Register>()).to_string();
    assert_eq!(command(&["replay", &seed, "--save", &saved]), ExitCode::from(10));
    assert_eq!(command(&["replay", &saved, "--html", &page]), ExitCode::from(10));
    assert!(fs::read_to_string(&page).expect("the page").contains("\"word\":\"Linearizable\""));
    assert_eq!(command(&["replay", &saved, "--without", "no-sync"]), ExitCode::SUCCESS);
    assert_eq!(command(&["replay", &saved, "--html", &saved]), ExitCode::from(2));
    assert_eq!(command(&["shrink", &saved, "--out", &page, "--without", "no-sync"]), ExitCode::from(2));
    assert!(fs::read_to_string(&saved).expect("the scenario").starts_with("seed = "));
}

#[test]
fn wrong_usage_exits_with_2() {
    let cases: [&[&str]; 4] = [
        &["replay", "no-such-file.toml"],
        &["replay", "1", "--with", "no-sync", "--without", "no-sync"],
        &["swarm", "--ignore", "Nothing"],
        &["swarm", "--start", "0xffffffffffffffff", "--seeds", "2"],
    ];
    for words in cases {
        assert_eq!(command(words), ExitCode::from(2), "{words:?}");
    }
}
