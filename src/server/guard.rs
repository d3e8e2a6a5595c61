//! Panic handling. A panic in application code is caught and returned as its message. Any other
//! panic aborts the process.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use chronon_core::kernel::Guard;

thread_local! {
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

static HOOK: Once = Once::new();

/// The guard that catches panics in a node's application.
pub(super) const GUARD: Guard = Guard::new(run);

fn run(what: &mut dyn FnMut()) -> Result<(), String> {
    GUARDED.set(true);
    // The caller discards any state that the panic leaves inconsistent.
    let result = panic::catch_unwind(AssertUnwindSafe(what));
    GUARDED.set(false);
    result.map_err(|thrown| match thrown.downcast::<String>() {
        Ok(text) => *text,
        Err(thrown) => thrown.downcast_ref::<&str>().map_or("no words", |text| *text).to_owned(),
    })
}

/// Returns true while this thread runs application code, whose panics are caught.
pub(super) fn is_in_application() -> bool {
    GUARDED.get()
}

/// Installs a hook that aborts the process on a panic in any thread, except in application code. A
/// node that lost one of its threads would wait for it forever.
pub(super) fn abort_on_other_panics() {
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            before(info);
            if !GUARDED.get() {
                std::process::abort();
            }
        }));
    });
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn a_panic_message_is_returned() {
        assert_eq!(run(&mut || ()), Ok(()));
        assert_eq!(run(&mut || panic!("seat {} is cursed", 7)), Err("seat 7 is cursed".to_owned()));
        assert_eq!(run(&mut || panic!("cursed")), Err("cursed".to_owned()));
    }
}
