//! Termination signals: the first asks for a clean stop, and a later one ends the process.
//!
//! Ctrl-C and systemd signal a whole process group, and a wrapper such as `npx` then forwards the signal. So a repeat
//! within a moment is the same request.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;

/// Lets a signal end the process from within its handler, once [`REPEAT_WINDOW`] has passed since the first.
pub(crate) fn end_at_second_request() -> io::Result<()> {
    let is_armed = Arc::new(AtomicBool::new(false));
    for signal in TERMINATION {
        flag::register_conditional_default(signal, Arc::clone(&is_armed))?;
    }
    let mut signals = Signals::new(TERMINATION)?;
    thread::Builder::new().name("first signal".to_owned()).spawn(move || {
        signals.forever().next();
        thread::sleep(REPEAT_WINDOW);
        is_armed.store(true, Ordering::SeqCst);
    })?;
    Ok(())
}

/// SIGHUP is left out: a handler would override `nohup`, which makes the process ignore it.
pub(crate) const TERMINATION: [i32; 2] = [SIGTERM, SIGINT];
pub(crate) const REPEAT_WINDOW: Duration = Duration::from_secs(1);
