//! Rewrites the `Debug` syntax in a violation message as words.
//!
//! The oracles of the event database quote commands, results and states of some eighty types. One
//! rewrite of the finished message spares each of them a `Display` implementation.

/// Returns `message` with `Leased { due_ms: Some(7), key: None }` as `leased (due ms 7, key none)`.
/// Quoted strings stay as they are.
pub(crate) fn in_words(message: &str) -> String {
    let mut words = String::new();
    let mut rest = message;
    let mut open = Vec::new();
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_bytes(rest, first));
        rest = after;
        let is_name = first.is_ascii_uppercase();
        if is_name && let Some(fields) = rest.strip_prefix(" { ") {
            words += &format!("{} (", spaced(token));
            open.push(Bracket::Fields);
            rest = fields;
        } else if let ("Some" | "Ok" | "Err", Some(inner)) = (token, rest.strip_prefix('(')) {
            words += if token == "Err" { "the error " } else { "" };
            open.push(Bracket::Dropped);
            rest = inner;
        } else if open.last() == Some(&Bracket::Fields)
            && let Some(value) = rest.strip_prefix(": ")
        {
            words += &format!("{} ", spaced(token));
            rest = value;
        } else {
            match token {
                "None" => words += "none",
                "(" | "[" | "{" => {
                    open.push(Bracket::Kept);
                    words += token;
                }
                ")" | "]" | "}" => match open.pop() {
                    Some(Bracket::Fields) => words = format!("{})", words.trim_end()),
                    Some(Bracket::Dropped) => {}
                    Some(Bracket::Kept) | None => words += token,
                },
                _ => words += token,
            }
        }
    }
    words
}

/// An open bracket, by what happens to its closing one.
#[derive(PartialEq)]
enum Bracket {
    Fields,
    Dropped,
    Kept,
}

/// Returns the length of the quoted string, the identifier or the one character that `text` starts with.
fn token_bytes(text: &str, first: char) -> usize {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    if first == '"' {
        let mut is_escaped = false;
        let closing = text[1..].find(|letter| {
            let was_escaped = std::mem::take(&mut is_escaped);
            is_escaped = letter == '\\' && !was_escaped;
            letter == '"' && !was_escaped
        });
        closing.map_or(text.len(), |at| at + 2)
    } else if is_word(first) {
        text.find(|letter| !is_word(letter)).unwrap_or(text.len())
    } else {
        first.len_utf8()
    }
}

/// Turns `NotDue` and `not_due` into `not due`.
fn spaced(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(if letter == '_' { ' ' } else { letter.to_ascii_lowercase() });
    }
    words
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::in_words;

    #[test]
    fn structs_and_options_become_words() {
        let dump = "got Ok([NotDue { due_ms: Some(7), by: None, ids: {1: (2, 3)} }]), not Err(Gone): why";
        let words = "got [not due (due ms 7, by none, ids {1: (2, 3)})], not the error Gone: why";
        assert_eq!(in_words(dump), words);
    }

    proptest! {
        #[test]
        fn a_quoted_string_is_kept(text in r#"(None|Some\(|A \{ |[ a:"\\(){}é]){0,12}"#) {
            prop_assert_eq!(in_words(&format!("Id {{ name: {text:?} }}")), format!("id (name {text:?})"));
            // Unbalanced brackets and quotes are no error either.
            let words = in_words(&format!("x {text}"));
            prop_assert!(words.starts_with('x'));
        }
    }
}
