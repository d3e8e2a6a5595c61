//! Runs the unit tests that the feature `unit-tests` compiles into the core, database, simulator and testbed.

use std::panic;

use chronon_core::UnitTest;
use chronon_sim as _;
use libtest_mimic::{Arguments, Failed, Trial};

/// The allocator of the binaries. Simulated clusters allocate for nearly every message.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let mut tests: Vec<UnitTest> =
        inventory::iter::<UnitTest>.into_iter().map(|test| UnitTest { ..*test }).collect();
    for test in inventory::iter::<chronon_testbed::UnitTest> {
        tests.push(UnitTest {
            path: test.path,
            function: test.function,
            expected_panic: test.expected_panic,
        });
    }
    tests.sort_by_key(|test| test.path);
    for library in ["chronon_core::", "chronon_db::", "chronon_sim::", "chronon_testbed::"] {
        assert!(tests.iter().any(|test| test.path.starts_with(library)), "no test of {library} is linked");
    }
    let trials = tests.into_iter().map(|test| Trial::test(test.path, move || run(&test)));
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit();
}

fn run(test: &UnitTest) -> Result<(), Failed> {
    let Some(expected) = test.expected_panic else {
        (test.function)();
        return Ok(());
    };
    let payload = panic::catch_unwind(test.function).err().ok_or("the test did not panic")?;
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    match formatted.or_else(|| payload.downcast_ref::<&str>().copied()) {
        Some(message) if message.contains(expected) => Ok(()),
        _ => Err(format!("the panic's message lacks {expected:?}").into()),
    }
}
