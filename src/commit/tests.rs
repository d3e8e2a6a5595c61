//! These tests have their own `main`, so that they count as ignored where git is not installed.

mod source;

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Trial};

use crate::source::{find, git};

const TESTS: [(&str, fn()); 4] = [
    (
        "a_checkout_names_its_commit_and_uncommitted_changes",
        a_checkout_names_its_commit_and_uncommitted_changes,
    ),
    ("a_new_commit_changes_a_watched_file", a_new_commit_changes_a_watched_file),
    (
        "sources_unpacked_in_another_repository_are_unknown",
        sources_unpacked_in_another_repository_are_unknown,
    ),
    (
        "the_variable_precedes_the_package_record_which_precedes_git",
        the_variable_precedes_the_package_record_which_precedes_git,
    ),
];

fn main() -> ExitCode {
    let has_git = Command::new("git").arg("--version").output().is_ok();
    let trials = TESTS.map(|(name, test)| {
        let trial = Trial::test(format!("tests::{name}"), move || {
            test();
            Ok(())
        });
        trial.with_ignored_flag(!has_git)
    });
    libtest_mimic::run(&Arguments::from_args(), trials.into()).exit_code()
}

/// Commits everything in `folder` and returns the abbreviated hash.
fn commit(folder: &Path) -> String {
    let settings =
        ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"];
    git(folder, &["add", "."]).unwrap();
    git(folder, &[&settings[..], &["commit", "--allow-empty", "-m", "test"]].concat()).unwrap();
    git(folder, &["rev-parse", "--short=12", "HEAD"]).unwrap()
}

fn repository() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    git(folder.path(), &["init"]).unwrap();
    fs::write(folder.path().join("Cargo.toml"), "").unwrap();
    folder
}

fn a_checkout_names_its_commit_and_uncommitted_changes() {
    let folder = repository();
    let hash = commit(folder.path());
    fs::write(folder.path().join("untracked"), "").unwrap();
    assert_eq!(find(folder.path(), None).name, hash);
    fs::write(folder.path().join("Cargo.toml"), "# changed").unwrap();
    assert_eq!(find(folder.path(), None).name, format!("{hash}-dirty"));
}

fn a_new_commit_changes_a_watched_file() {
    let folder = repository();
    commit(folder.path());
    for state in [&["status"][..], &["pack-refs", "--all"], &["checkout", "--detach"]] {
        git(folder.path(), state).unwrap();
        let watched = find(folder.path(), None).watched;
        let contents = || watched.iter().map(|path| fs::read(path).unwrap()).collect::<Vec<_>>();
        let before = contents();
        commit(folder.path());
        assert_ne!(contents(), before, "after git {state:?}");
    }
}

fn sources_unpacked_in_another_repository_are_unknown() {
    let folder = repository();
    commit(folder.path());
    let unpacked = folder.path().join("unpacked");
    fs::create_dir(&unpacked).unwrap();
    fs::write(unpacked.join("Cargo.toml"), "").unwrap();
    assert_eq!(find(&unpacked, None).name, "unknown");
}

fn the_variable_precedes_the_package_record_which_precedes_git() {
    let folder = repository();
    commit(folder.path());
    let record = |rest: &str| {
        let text = format!("{{\n  \"git\": {{\n    \"sha1\": \"{}\"{rest}\n  }}\n}}", "ab".repeat(20));
        fs::write(folder.path().join(".cargo_vcs_info.json"), text).unwrap();
    };
    record("");
    assert_eq!(find(folder.path(), Some(" ")).name, "abababababab");
    assert_eq!(find(folder.path(), Some("729db8d")).name, "729db8d");
    record(",\n    \"dirty\": true");
    assert_eq!(find(folder.path(), None).name, "abababababab-dirty");
}
