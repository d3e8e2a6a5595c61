//! Tests that not every machine can run.
//!
//! `#[test]` cannot skip at run time, and a test that returns early counts as passed. A binary with
//! such tests therefore lists them in its own `main`, and flags those that cannot run as ignored.
//! The compiler reports a test that is missing from the list as unused.

use std::any::type_name_of_val;
use std::process::Command;
use std::sync::LazyLock;

use chronon_server::disk::backend::Backend;
use libtest_mimic::Trial;

/// Returns a test with the name that `#[test]` would give the function.
pub fn trial(test: impl FnOnce() + Send + 'static) -> Trial {
    let (_, name) = type_name_of_val(&test).split_once("::").expect("a path starts with its crate");
    named_trial(name.to_owned(), test)
}

pub fn named_trial(name: String, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, || {
        test();
        Ok(())
    })
}

/// Returns a test that is ignored without io_uring.
pub fn on_io_uring(test: impl FnOnce() + Send + 'static) -> Trial {
    trial(test).with_ignored_flag(!granted_backends().contains(&Backend::IoUring))
}

/// Returns a test that uses the [`granted_backends`]. Without io_uring it is ignored, and the part that
/// can run does so as `NAME::sync_only`.
pub fn on_granted_backends(test: impl Fn() + Copy + Send + 'static) -> Vec<Trial> {
    let whole = on_io_uring(test);
    let part = whole.has_ignored_flag().then(|| named_trial(format!("{}::sync_only", whole.name()), test));
    [whole].into_iter().chain(part).collect()
}

/// Returns the disk backends that this build and this kernel allow, io_uring first.
pub fn granted_backends() -> Vec<Backend> {
    static GRANTED: LazyLock<Vec<Backend>> =
        LazyLock::new(|| Backend::granted(&[Backend::IoUring, Backend::Sync]).unwrap());
    GRANTED.clone()
}

/// Returns true if the program can be started.
pub fn is_installed(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}
