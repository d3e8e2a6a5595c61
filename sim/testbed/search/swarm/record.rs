//! The stored result of a run, as swarms see it.

use std::time::Duration;

use serde::Serialize;

use crate::exit::{CauseKey, STOPPED};
use crate::units::show_span;

/// The result of a run, which is one line of a results file.
pub trait RunRecord: Serialize + Send {
    fn seed(&self) -> u64;
    /// Returns the run's name in reports.
    fn title(&self) -> String;
    /// Returns the hash of the trace, or `None` if another run of the seed need not have the same.
    fn trace(&self) -> Option<&str>;
    fn wall(&self) -> Duration;
    fn failed(&self) -> Option<Failed>;
    /// Returns the command that runs this seed twice. `options` are those of its swarm.
    fn replay_twice(&self, options: &str) -> String;

    /// Returns the ways in which the run differed from what its scenario states.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    fn json_line(&self) -> String {
        serde_json::to_string(self).expect("plain data is always JSON")
    }
}

/// The failure of one run.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Failed {
    pub key: CauseKey,
    pub cause: String,
    /// The command that repeats the run.
    pub replay: String,
    /// The whole verdict, if it says more than the cause and the command.
    pub verdict: Option<String>,
}

impl Failed {
    /// The kind of a failure that ends a swarm, because each further one would cost a timeout.
    pub(crate) const HANGS: &str = "hangs";

    /// Returns the key and the cause for a run that the watchdog has given up on.
    pub fn hang(timeout: Duration) -> (CauseKey, String) {
        let key = CauseKey { exit: STOPPED, kind: Self::HANGS.to_owned(), site: "the watchdog".to_owned() };
        let span = show_span(u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX));
        (
            key,
            format!(
                "the run has not ended after {span} of real time; replay it in a debugger, or raise the seed timeout"
            ),
        )
    }
}
