//! Escapes for characters that a terminal would act on instead of showing.
//!
//! The escapes are those of JSON (`\n`, `\r`, `\t`, `\u001b`), so serialized JSON decodes to the
//! same value after it has passed through here. Backslashes stay as they are, so escaping twice
//! changes nothing.

use std::borrow::Cow;

/// Escapes a one-line field, such as an id or a reason. The result has no line break and no tab.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    escape(text, is_control)
}

/// Escapes a payload, a whole screen of output or serialized JSON. Newlines and tabs stay.
pub fn escape_block(text: &str) -> Cow<'_, str> {
    escape(text, |c| is_control(c) && c != '\n' && c != '\t')
}

/// Quotes a word of a command that is printed for pasting into a POSIX shell. The result has no control
/// character, so the escapes above leave it as it is.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+./:@,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return Cow::Borrowed(text);
    }
    if !text.chars().any(is_control) {
        return Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")));
    }
    Cow::Owned(format!("$'{}'", text.as_bytes().escape_ascii()))
}

fn escape(text: &str, is_escaped: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.chars().any(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !is_escaped(c) => escaped.push(c),
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            _ => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    Cow::Owned(escaped)
}

/// C0, DEL, C1, the line and paragraph separators, and bidi embeddings, overrides and isolates.
fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
