//! Terminal output: escapes control characters, colours verdicts, and exits quietly on a closed
//! pipe.
//!
//! The macros here shadow the standard ones in every command, because those panic in
//! `chronon-sim ... | head`.

use std::fmt;
use std::io::{self, ErrorKind, Write};

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};

/// Prints a line on standard output.
macro_rules! println {
    ($($text:tt)*) => {
        $crate::terminal::print::line(&mut std::io::stdout(), format_args!($($text)*))
    };
}

/// Prints a line on standard error.
macro_rules! eprintln {
    ($($text:tt)*) => {
        $crate::terminal::print::line(&mut std::io::stderr(), format_args!($($text)*))
    };
}

/// Writes a line with its control characters escaped. Exits the process if the write fails.
pub fn line(to: &mut impl Write, text: fmt::Arguments<'_>) {
    exit_on_error(writeln!(to, "{}", chronon_text::escape_block(&text.to_string())));
}

/// Prints `text` like `println!`, and colours the verdicts in it if [`has_colour`].
pub fn verdicts(text: &str) {
    let text = chronon_text::escape_block(text);
    let text = if has_colour() { highlighted(&text).into() } else { text };
    exit_on_error(writeln!(io::stdout(), "{text}"));
}

/// Returns true if standard output is a terminal and `NO_COLOR` is unset, or `CLICOLOR_FORCE` is
/// set.
pub fn has_colour() -> bool {
    AutoStream::choice(&io::stdout()) != ColorChoice::Never
}

/// Colours a verdict that starts a line, or follows a colon or the time column of a timeline.
fn highlighted(text: &str) -> String {
    let highlight = |line: &str| {
        let found = VERDICTS.iter().find_map(|(before, word, style)| {
            let start = match *before {
                "" => line.starts_with(word).then_some(0)?,
                _ => line.find(&format!("{before}{word}"))? + before.len(),
            };
            Some(format!("{}{style}{word}{style:#}{}", &line[..start], &line[start + word.len()..]))
        });
        found.unwrap_or_else(|| line.to_owned())
    };
    text.split('\n').map(highlight).collect::<Vec<_>>().join("\n")
}

/// Exits the process if `printed` is an error. A closed pipe causes no message.
pub fn exit_on_error(printed: io::Result<()>) {
    let Err(error) = printed else { return };
    if error.kind() == ErrorKind::BrokenPipe {
        std::process::exit(BROKEN_PIPE);
    }
    // Standard error may be the stream that failed, so this error cannot be reported.
    drop(writeln!(io::stderr(), "chronon-sim: cannot write the output: {error}"));
    std::process::exit(i32::from(crate::exit::WRONG_USAGE));
}

/// The status that a shell reports for a process killed by SIGPIPE.
const BROKEN_PIPE: i32 = 141;

const RED: Style = AnsiColor::Red.on_default().bold();
const GREEN: Style = AnsiColor::Green.on_default().bold();
/// The text before each verdict (empty at the start of a line), the verdict, and its style.
const VERDICTS: [(&str, &str, Style); 6] = [
    ("", "FAILED", RED),
    ("", "held", GREEN),
    (": ", "FAILED", RED),
    ("  ", "FAILED", RED),
    (": ", "INCOMPLETE", AnsiColor::Yellow.on_default().bold()),
    (": ", "all held", GREEN),
];

#[cfg(test)]
mod tests {
    use super::{GREEN, RED, highlighted};

    #[test]
    fn only_verdicts_are_coloured() {
        assert_eq!(
            highlighted("FAILED seed 1: all held\n  a lease was held\n2 seeds, 0 failed: all held, in 1 s"),
            format!(
                "{RED}FAILED{RED:#} seed 1: all held\n  a lease was held\n\
                 2 seeds, 0 failed: {GREEN}all held{GREEN:#}, in 1 s"
            )
        );
    }
}
