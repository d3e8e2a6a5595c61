//! Shortens the hashes and payloads in trace notation for the HTML report.
//!
//! ```text
//! prepare{view=3 hash=9f86d081884c7d65...}  ->  prepare{view=3 hash=9f86d081…}
//! ```

use std::fmt::{self, Display, Write};

/// Formats `value` with long words truncated. Different values give different texts, except for
/// payloads that share a prefix and that no hash covers.
pub(super) fn abridged(value: &impl Display) -> String {
    let mut words = Words { text: String::new(), word: 0, is_hex: true, end: 0 };
    // The only error is the deliberate stop at an extremely long word.
    let _ = write!(words, "{value}");
    words.text
}

/// A writer that truncates long words.
struct Words {
    text: String,
    /// Length of the current word so far, including omitted characters.
    word: usize,
    is_hex: bool,
    /// The position at which to cut the word if it turns out to be long hex.
    end: usize,
}

impl Write for Words {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            if is_between_words(character) {
                (self.word, self.is_hex) = (0, true);
                self.text.push(character);
                continue;
            }
            if self.word == SHOWN {
                self.end = self.text.len();
            }
            self.word += 1;
            self.is_hex &= character.is_ascii_hexdigit();
            match self.word {
                ..WORD_MAX => self.text.push(character),
                WORD_MAX => {
                    if self.is_hex {
                        self.text.truncate(self.end);
                    }
                    self.text.push('…');
                }
                // The text after such a long payload is not worth the time to format the payload.
                GIVEN_UP.. => return Err(fmt::Error),
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_between_words(character: char) -> bool {
    matches!(character, ' ' | '{' | '}' | '[' | ']' | '(' | ')' | '=' | '"')
}

/// Number of digits shown of a long hex word.
const SHOWN: usize = 8;
/// The length from which a word is truncated.
const WORD_MAX: usize = 33;
/// The word length at which formatting stops altogether.
const GIVEN_UP: usize = 2048;

#[cfg(test)]
mod tests {
    use super::abridged;

    #[test]
    fn only_long_words_are_abbreviated() {
        let hash = "0123456789abcdef".repeat(4);
        assert_eq!(abridged(&format!("a{{hash={hash} to=12}}")), "a{hash=01234567… to=12}");
        let word = "wxyz".repeat(20);
        assert_eq!(abridged(&format!("\"{word}\" 7")), format!("\"{}…\" 7", &word[..32]));
        assert_eq!(abridged(&"write{id=7 file=segment(3)}"), "write{id=7 file=segment(3)}");
    }

    #[test]
    fn a_text_with_a_long_payload_is_truncated() {
        let text = format!("data=x\"{}\" id=1", "ab".repeat(5000));
        assert_eq!(abridged(&text), "data=x\"abababab…");
    }
}
