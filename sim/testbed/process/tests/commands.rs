//! The commands of a guest's program: their files and exit statuses.

use std::fs;
use std::process::ExitCode;

use super::register::Register;
use super::{failing_seed, testbed};
use crate::process::{Settings, Testbed, main_with};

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

#[test]
fn a_file_whose_fault_never_strikes_is_no_pass() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("run.toml").display().to_string();
    let idle = "{ kill = { at = '1s', role = 'candidate', for = '1s' } }";
    let pause = "{ pause = { at = '1s', nodes = [1], for = '1s' } }";
    for (seed, faults, status) in [
        ("", format!("{pause}, {idle}"), 14),
        ("", pause.to_owned(), 0),
        ("seed = \"1\"", format!("{pause}, {idle}"), 0),
        ("seed = \"1\"", idle.to_owned(), 14),
    ] {
        fs::write(&path, format!("{seed}\nnodes = 3\nfaults = [{faults}]")).expect("a file");
        assert_eq!(command(&["replay", &path]), ExitCode::from(status), "{seed} {faults}");
    }
}

#[test]
fn a_known_failure_fails_neither_the_merge_nor_its_report() {
    let folder = tempfile::tempdir().expect("a folder");
    let [out, known, junit] =
        ["out", "known", "junit"].map(|name| folder.path().join(name).display().to_string());
    let seed = failing_seed(&testbed::<Register>()).to_string();
    assert_eq!(command(&["swarm", "--start", &seed, "--seeds", "1", "--out", &out]), ExitCode::from(10));
    for (kind, status, element) in [("Heals", 10, "<failure"), ("Linearizable", 0, "<skipped")] {
        fs::write(&known, format!("[[failure]]\nkind = '{kind}'\nreason = 'planted'")).expect("a file");
        assert_eq!(command(&["merge", &out, "--known", &known, "--junit", &junit]), ExitCode::from(status));
        assert!(fs::read_to_string(&junit).expect("a report").contains(element), "{kind}");
    }
}

#[test]
fn a_swarm_does_not_resume_if_a_stored_seed_runs_differently() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().display().to_string();
    let swarm = |requests| {
        let settings = Settings { requests: vec![requests], ..Settings::of::<Register>() };
        let words = ["swarm", "--seeds", "1", "--without", "no-sync", "--out", &out, "--resume"];
        Testbed::with_settings::<Register>(settings)
            .expect("a testbed")
            .main_with("register", words.map(Into::into))
    };
    assert_eq!([swarm(10), swarm(10), swarm(20)], [0, 0, 2].map(ExitCode::from));
}
