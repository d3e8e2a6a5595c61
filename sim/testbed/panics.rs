//! Catches panics of the code under test, with their message and source location.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    /// The slot for this thread's panic. While it is `None`, panics go to the previous hook.
    static CAUGHT: RefCell<Option<Caught>> = const { RefCell::new(None) };
}

/// A panic that was caught.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Caught {
    /// The panic message, including its location.
    pub message: String,
    /// The file and line of the panic.
    pub site: String,
}

static HOOK: Once = Once::new();

/// Runs `what` and catches a panic without printing it.
///
/// # Errors
/// The message and location of the panic.
pub fn catch(what: impl FnOnce()) -> Result<(), Caught> {
    let mut what = Some(what);
    catch_dyn(&mut || what.take().expect("the closure is called once")())
}

fn catch_dyn(what: &mut dyn FnMut()) -> Result<(), Caught> {
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let caught = CAUGHT.with_borrow_mut(|caught| match caught {
                Some(caught) => {
                    caught.message = info.to_string().replace('\n', " ");
                    if let Some(at) = info.location() {
                        caught.site = format!("{}:{}", at.file(), at.line());
                    }
                    true
                }
                None => false,
            });
            if !caught {
                before(info);
            }
        }));
    });
    let around = CAUGHT.replace(Some(Caught::default()));
    let result = panic::catch_unwind(AssertUnwindSafe(what));
    let caught = CAUGHT.replace(around).unwrap_or_default();
    result.map_err(|_| caught)
}

#[cfg(test)]
mod tests {
    use super::catch;

    #[test]
    fn a_panic_becomes_its_message_and_location() {
        let error = catch(|| panic!("the {} broke", "lamp")).expect_err("it panics");
        assert!(error.message.contains("the lamp broke"), "{error:?}");
        assert!(error.site.contains("panics.rs:"), "{error:?}");
        assert_eq!(catch(|| ()), Ok(()));
    }
}
