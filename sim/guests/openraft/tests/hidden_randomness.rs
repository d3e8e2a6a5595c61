//! The testbed seeds `tokio::select!`, hash maps and `std::time`. These tests are in this workspace, because
//! they need `--cfg tokio_unstable` and a program that replaces `getrandom`.

use std::collections::{BTreeSet, HashSet};
use std::future::ready;
use std::io;

use chronon_testbed::process::{Call, Settings, Testbed, Value};
use chronon_testbed::runtime::{Executor, Host, ServeError, Service, system_time};

chronon_testbed::seed_getrandom!();

/// Fails to start, with its random choices as the error.
struct Chooser;

impl Service for Chooser {
    fn configure(settings: &mut Settings) {
        settings.options = vec!["select", "hash", "clock", "tokio-spawn"];
    }

    async fn start(host: Host) -> io::Result<Self> {
        let mut choices = Vec::new();
        while host.has("select") && choices.len() < 32 {
            choices.push(tokio::select! { left = ready(0) => left, right = ready(1) => right });
        }
        if host.has("hash") {
            choices = hash_order();
        }
        if host.has("clock") {
            choices = vec![(std::time::SystemTime::now() == system_time()).into()];
        }
        if host.has("tokio-spawn") {
            tokio::spawn(ready(()));
        }
        Err(io::Error::other(format!("chose {choices:?}")))
    }

    async fn serve(&self, _: Call) -> Result<Value, ServeError> {
        unreachable!("the node never starts")
    }
}

fn hash_order() -> Vec<u8> {
    (0..32).collect::<HashSet<u8>>().into_iter().collect()
}

fn failure(option: &str, seed: u64) -> String {
    let testbed = Testbed::new::<Executor<Chooser>>().expect("the declarations are valid");
    let scenario = testbed.parse(&format!("nodes = 1\nseed = '{seed}'\noptions = ['{option}']"));
    testbed.run(&scenario.expect("the scenario is valid")).failure.expect("the run fails").to_string()
}

fn assert_follows_the_seed(option: &str) {
    let failures = BTreeSet::from([1, 2, 3, 3, 2, 1].map(|seed| failure(option, seed)));
    assert_eq!(failures.len(), 3, "{failures:?}");
    assert!(failures.iter().all(|text| text.contains("cannot start")), "{failures:?}");
}

#[test]
fn select_follows_the_seed() {
    assert_follows_the_seed("select");
}

#[test]
#[cfg(target_os = "linux")]
fn hash_order_follows_the_seed() {
    assert_follows_the_seed("hash");
}

#[test]
fn hash_order_stays_random_outside_a_run() {
    let order = || std::thread::spawn(hash_order).join().expect("the thread returns");
    assert_ne!(order(), order());
}

#[test]
fn a_task_on_tokios_own_runtime_fails_the_run() {
    assert!(failure("tokio-spawn", 1).contains("use `runtime::spawn`"));
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn std_reads_the_clock_of_the_node() {
    assert!(failure("clock", 1).ends_with("chose [1]"));
}
