//! The text that `--version` prints after a program's name.

use std::ffi::OsString;
use std::hint::black_box;
use std::panic;

/// Returns the version text for a program that was started with `arguments`.
///
/// `-V` gets one line, with the version and `commit`. `--version` also gets the state of overflow
/// checks and one line for each of `details`. Call this before other threads start, because it may
/// call [`has_overflow_checks`].
pub fn version_text(arguments: &[OsString], commit: &str, details: &[(&str, &str)]) -> String {
    let mut text = format!("{} ({commit})", env!("CARGO_PKG_VERSION"));
    if arguments.iter().any(|argument| argument == "--version") {
        let checks = match has_overflow_checks() {
            Some(true) => "on",
            Some(false) => "off",
            None => "unknown (panics abort)",
        };
        for (name, value) in [("commit", commit), ("overflow checks", checks)].iter().chain(details) {
            text += &format!("\n{name}: {value}");
        }
    }
    text
}

/// Overflows an integer and returns true if that panics. Returns `None` if a panic would abort the
/// process.
///
/// Call this before other threads start, because it briefly replaces the panic hook.
pub fn has_overflow_checks() -> Option<bool> {
    if !cfg!(panic = "unwind") {
        return None;
    }
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let sum = panic::catch_unwind(|| black_box(u8::MAX) + 1);
    panic::set_hook(hook);
    Some(sum.is_err())
}

#[cfg(test)]
mod tests {
    use super::version_text;

    #[test]
    fn only_the_long_flag_shows_the_build_settings() {
        let text = |flag: &str| version_text(&["chronon".into(), flag.into()], "abc", &[("features", "lab")]);
        let first = concat!(env!("CARGO_PKG_VERSION"), " (abc)");
        assert_eq!(text("-V"), first);
        assert_eq!(text("--version"), format!("{first}\ncommit: abc\noverflow checks: on\nfeatures: lab"));
    }
}
