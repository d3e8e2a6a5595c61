//! Graceful shutdown: the first SIGTERM or SIGINT drains the node, and the second ends it at once.

use std::io;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use chronon_frontend::shared::Serving;
use chronon_server::stop::Stop;

use crate::signals::{REPEAT_WINDOW, TERMINATION, end_at_second_request};

/// The handler of termination signals. A signal that arrives before [`Shutdown::drain_on_signal`]
/// is held until that call.
pub(crate) struct Shutdown {
    signals: Signals,
    /// Runs before a second signal ends the process.
    clean_up: Box<dyn FnOnce() + Send>,
}

impl Shutdown {
    /// Installs the handlers. A second signal ends the process from within its handler, even if
    /// every thread is blocked.
    pub(crate) fn new() -> io::Result<Self> {
        end_at_second_request()?;
        Self::with_clean_up(|| {})
    }

    /// Installs the handlers. A second signal runs `clean_up` and then ends the process.
    pub(crate) fn with_clean_up(clean_up: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        Ok(Self { signals: Signals::new(TERMINATION)?, clean_up: Box::new(clean_up) })
    }

    /// Starts the shutdown threads. On the first signal the node transfers leadership of its
    /// groups, sends its clients to other nodes, and stops. The second signal ends it at once.
    pub(crate) fn drain_on_signal(self, stop: Stop, serving: Option<Serving>) -> io::Result<()> {
        let Self { mut signals, clean_up } = self;
        let (tell, told) = mpsc::channel();
        thread::Builder::new().name("ending".to_owned()).spawn(move || {
            if told.recv().is_err() {
                return;
            }
            tracing::info!(
                "transferring leadership and shutting down; a second signal stops the node at once"
            );
            if !stop.leave(DRAIN_TIMEOUT) {
                tracing::warn!(
                    "no other node took over as primary of this node's consensus groups; stopping anyway, \
                     so they are unavailable until they elect one"
                );
            }
            drop(serving);
            stop.stop();
        })?;
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            let mut signals = signals.forever();
            if signals.next().is_none() || tell.send(()).is_err() {
                return;
            }
            let asked_at = Instant::now();
            let Some(second) = signals.find(|_| asked_at.elapsed() >= REPEAT_WINDOW) else { return };
            clean_up();
            if let Err(error) = emulate_default_handler(second) {
                tracing::error!(%error, "the second stop signal did not end the process; use SIGKILL to stop it at once");
            }
        })?;
        Ok(())
    }
}

/// Time that a draining node waits for other nodes to take over its groups.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
