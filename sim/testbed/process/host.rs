//! The link between a run and nodes that execute outside the simulator.

use std::any::Any;
use std::time::Duration;

/// The owner of one run's external processes. It takes the place of `Settings::context`.
pub(crate) trait Host: Any + Send + Sync {
    /// Lets up to `span` pass before the world's next event. Returns the time that has passed, and
    /// the nodes that have acted by themselves. Each of those gets an `Input::Timeout`.
    fn wait(&self, span: Duration, is_paused: &dyn Fn(u64) -> bool) -> (Duration, Vec<u64>);
}

pub(crate) type NewHost = dyn Fn() -> Box<dyn Host> + Send + Sync;
