//! Explains TOML errors that an editor does not show.

/// Looks in the line of the error at `offset` for a character that web pages and word processors put
/// in place of TOML's syntax. Returns its offset and a message, which quotes nothing of the file.
pub fn toml_lookalike(text: &str, offset: usize) -> Option<(usize, String)> {
    let line_start = text.get(..offset)?.rfind('\n').map_or(0, |index| index + 1);
    let mut characters = text[line_start..].lines().next()?.char_indices();
    let mut open_quote = None;
    while let Some((index, character)) = characters.next() {
        match (open_quote, character) {
            (Some('"'), '\\') => {
                characters.next();
            }
            (Some(quote), _) if quote == character => open_quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => open_quote = Some(character),
            (None, '#') => break,
            // A byte-order mark is valid at the start of the file.
            (None, '\u{feff}') if line_start + index == 0 => {}
            (None, _) => {
                if let Some(message) = describe(character) {
                    return Some((line_start + index, message));
                }
            }
        }
    }
    None
}

fn describe(character: char) -> Option<String> {
    let (name, remedy) = match character {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "replace it with a plain space"),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible character", "delete it")
        }
        '\u{2018}'..='\u{201f}' => ("a curly quote", "replace it with \""),
        _ if character.is_whitespace() && !character.is_ascii() => {
            ("a special space", "replace it with a plain space")
        }
        _ => return None,
    };
    Some(format!("TOML does not allow {name} (U+{:04X}) outside a string; {remedy}", u32::from(character)))
}

#[cfg(test)]
mod tests {
    use super::toml_lookalike;

    #[test]
    fn a_lookalike_counts_only_outside_strings_and_comments() {
        let found = |text| toml_lookalike(text, 0).map(|(offset, _)| offset);
        assert_eq!(found("a\u{a0}= 1"), Some(1));
        assert_eq!(found("a = 'b'\u{200b}"), Some(7));
        for text in ["a = \"\\\"\u{a0}\"", "a = # \u{a0}", "\u{feff}a =", "a =\n\u{a0}", ""] {
            assert_eq!(found(text), None, "{text}");
        }
    }
}
