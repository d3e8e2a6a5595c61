//! How a serving process ends when it is told to.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use chronon_frontend::grpc::Serving;
use chronon_server::stop::Stop;

/// Handles the signals that ask the process to end. A signal that comes before
/// [`Ending::in_order_when_told`] waits for that call.
pub(crate) struct Ending {
    signals: Signals,
    /// Runs before a second signal ends the process.
    clean_up: Box<dyn FnOnce() + Send>,
}

impl Ending {
    /// A second signal ends the process from within its handler, whatever the threads are doing.
    pub(crate) fn new() -> io::Result<Self> {
        let asked = Arc::new(AtomicBool::new(false));
        for signal in TERMINATION {
            // In this order: the first signal finds the flag as it was, and then sets it.
            flag::register_conditional_default(signal, Arc::clone(&asked))?;
            flag::register(signal, Arc::clone(&asked))?;
        }
        Self::with_clean_up(|| {})
    }

    /// A second signal ends the process after `clean_up`.
    pub(crate) fn with_clean_up(clean_up: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        Ok(Self { signals: Signals::new(TERMINATION)?, clean_up: Box::new(clean_up) })
    }

    /// The first signal that asks the process to end has the node hand over what it leads, and its clients go elsewhere, before it
    /// ends. The next one ends it at once.
    pub(crate) fn in_order_when_told(self, stop: Stop, serving: Option<Serving>) -> io::Result<()> {
        let Self { mut signals, clean_up } = self;
        let (tell, told) = mpsc::channel();
        thread::Builder::new().name("ending".to_owned()).spawn(move || {
            if told.recv().is_err() {
                return;
            }
            tracing::info!("the node hands over what it leads, and ends; another signal ends it at once");
            if !stop.leave(OTHERS_LEAD_WITHIN) {
                tracing::warn!("nobody takes over what this node leads");
            }
            drop(serving);
            stop.stop();
        })?;
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            let mut signals = signals.forever();
            if signals.next().is_none() || tell.send(()).is_err() {
                return;
            }
            let Some(second) = signals.next() else { return };
            clean_up();
            if let Err(error) = emulate_default_handler(second) {
                tracing::error!(%error, "the second signal did not end the process");
            }
        })?;
        Ok(())
    }
}

/// Not SIGHUP: who listens to that no longer ignores it, as `nohup` has a node do that is to outlive its terminal.
const TERMINATION: [i32; 2] = [SIGTERM, SIGINT];
/// How long a node that is to end waits for others to lead.
const OTHERS_LEAD_WITHIN: Duration = Duration::from_secs(5);
