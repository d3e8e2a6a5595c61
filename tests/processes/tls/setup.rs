//! Runs commands in a test's folder, in which `chronon tls` keeps its files.

use std::process::{Command, Output};

use crate::folder::{CHRONON, Folder};

pub(super) fn command(folder: &Folder, line: &str) -> Command {
    let mut command = Command::new(CHRONON);
    command.current_dir(folder.path()).args(line.split_whitespace());
    command
}

/// Returns the standard output of a command that must succeed.
pub(super) fn run(folder: &Folder, line: &str) -> String {
    let Output { status, stdout, stderr } = command(folder, line).output().unwrap();
    assert!(status.success(), "{line}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).unwrap()
}

/// Checks that a command fails and prints `reason`.
pub(super) fn assert_refused(folder: &Folder, line: &str, reason: &str) {
    let Output { status, stdout, stderr } = command(folder, line).output().unwrap();
    let printed = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert!(!status.success() && printed.contains(reason), "{line}: expected `{reason}` in: {printed}");
}
