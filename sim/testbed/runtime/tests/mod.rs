//! Tests of the runtime. Most run a script on every node, and compare what the script saw.

/// Runs the scenario twice, with `$body` as a task of each start of a node.
macro_rules! script {
    ($scenario:expr, |$host:pat_param| $body:block) => {{
        use $crate::process::{Call, Settings, Value};
        use $crate::runtime;

        struct Script;

        impl runtime::Service for Script {
            async fn start(host: runtime::Host) -> std::io::Result<Self> {
                async fn body($host: runtime::Host) -> std::io::Result<()> $body
                runtime::spawn(async { body(host).await.expect("the script succeeds") });
                Ok(Self)
            }

            async fn serve(&self, _: Call) -> Result<Value, runtime::ServeError> {
                Ok(Value::Null)
            }

            fn configure(settings: &mut Settings) {
                settings.call = std::sync::Arc::new(|_, _| Some(Call::new("read", Value::Null)));
            }
        }

        super::run::<Script>($scenario)
    }};
}

#[path = "../../examples/async_register.rs"]
#[expect(dead_code, reason = "the example's `main` runs only in its own program")]
mod async_register;
mod files;
mod services;
mod tasks;
mod tcp;

use std::fmt::Debug;
use std::time::Duration;

use super::{Executor, Service, Sleep, note, sleep};
use crate::process::{Report, Testbed};

fn testbed<S: Service>() -> Testbed {
    Testbed::new::<Executor<S>>().expect("the declarations are valid")
}

fn run<S: Service>(scenario: &str) -> Report {
    let testbed = testbed::<S>();
    testbed.run_twice(&testbed.parse(scenario).expect("the scenario is valid"))
}

/// Puts a value into the trace, for [`seen`].
fn see(value: impl Debug) {
    note(format!("<<{value:?}>>"));
}

/// Returns the values that a passing run gave to [`see`].
fn seen(report: &Report) -> Vec<String> {
    assert_eq!(report.failure, None);
    let trace: String = report.trace().collect();
    trace.split("<<").filter_map(|rest| rest.split_once(">>")).map(|(value, _)| value.to_owned()).collect()
}

fn sleep_ms(milliseconds: u64) -> Sleep {
    sleep(Duration::from_millis(milliseconds))
}

/// Returns a scenario of two nodes with one fault.
fn with_fault(seed: u64, fault: &str) -> String {
    format!("nodes = 2\nseed = \"{seed}\"\nfaults = [{{ {fault} }}]")
}
