//! `chronon --version` names the commit and reports the settings that the binary really runs with.

use std::process::Command;

fn version(flag: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_chronon"));
    let output = command.arg(flag).env_clear().envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn the_version_names_the_commit_and_the_settings() {
    let lines = version("--version", &[]);
    let commit = lines[1].strip_prefix("commit: ").unwrap();
    assert_eq!(lines[0], format!("chronon {} ({commit})", env!("CARGO_PKG_VERSION")));
    assert_eq!(version("-V", &[]), lines[..1]);
    assert_eq!(lines[2], "overflow checks: on");
    assert_eq!(lines[3].contains("io_uring"), cfg!(all(feature = "io_uring", target_os = "linux")));
    assert_eq!(lines[4], "allocator: mimalloc, purge_delay=10000, allow_thp=1");
}

/// mimalloc reads the variables by name, so this also checks the option numbers in `src/allocator.rs`.
#[test]
fn variables_override_the_allocator_settings() {
    let lines = version("--version", &[("MIMALLOC_PURGE_DELAY", "77"), ("MIMALLOC_ALLOW_THP", "2")]);
    assert_eq!(lines[4], "allocator: mimalloc, purge_delay=77, allow_thp=2");
}
