//! Rust tokens with their byte ranges, and with operators of several characters joined.

use std::ops::Range;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// A word, literal, operator or bracketed group.
#[derive(Debug)]
pub(super) struct Token<'a> {
    /// The source text, or only the opening bracket of a group.
    pub text: &'a str,
    /// Byte range in the file, including the whole of a group.
    pub place: Range<usize>,
    /// The contents of a group.
    pub inner: Vec<Token<'a>>,
    /// True if there is white space on both sides. In formatted code, that tells a binary operator
    /// from a bracket of generics or a bar of a closure.
    pub is_spaced: bool,
}

impl Token<'_> {
    pub(super) fn is(&self, texts: &[&str]) -> bool {
        texts.contains(&self.text)
    }

    pub(super) fn is_block(&self) -> bool {
        self.text == "{"
    }
}

/// Splits `source` into tokens, without comments and attributes except for `#[cfg(test)]`, which
/// becomes the single token [`TEST_ONLY`].
pub(super) fn tokenize(source: &str) -> Result<Vec<Token<'_>>, String> {
    let stream: TokenStream = source.parse().map_err(|error| format!("not valid Rust: {error}"))?;
    Ok(convert(source, stream))
}

fn convert(source: &str, stream: TokenStream) -> Vec<Token<'_>> {
    let mut tokens: Vec<Token<'_>> = Vec::new();
    let mut in_attribute = false;
    for tree in stream {
        let mut place = tree.span().byte_range();
        let (text, inner) = match tree {
            TokenTree::Punct(punct) if in_attribute || punct.as_char() == '#' => {
                in_attribute = true;
                continue;
            }
            TokenTree::Group(group) if in_attribute && group.delimiter() == Delimiter::Bracket => {
                in_attribute = false;
                if &source[place.clone()] != TEST_ONLY {
                    continue;
                }
                (TEST_ONLY, Vec::new())
            }
            TokenTree::Group(group) => (&source[place.start..=place.start], convert(source, group.stream())),
            TokenTree::Punct(_) if tokens.last().is_some_and(|last| place.end <= last.place.end) => continue,
            TokenTree::Punct(_) => {
                let joined = JOINED.iter().find(|operator| source[place.start..].starts_with(**operator));
                place.end = place.start + joined.map_or(1, |operator| operator.len());
                (&source[place.clone()], Vec::new())
            }
            TokenTree::Ident(_) | TokenTree::Literal(_) => (&source[place.clone()], Vec::new()),
        };
        let is_spaced = source[..place.start].ends_with(char::is_whitespace)
            && source[place.end..].starts_with(char::is_whitespace);
        tokens.push(Token { text, place, inner, is_spaced });
    }
    tokens
}

/// The text of the token that marks an item as test code.
pub(super) const TEST_ONLY: &str = "[cfg(test)]";

/// The operators of several characters, longest first.
const JOINED: [&str; 23] = [
    "<<=", ">>=", "..=", "==", "!=", "<=", ">=", "&&", "||", "=>", "->", "::", "..", "+=", "-=", "*=", "/=",
    "%=", "|=", "&=", "^=", "<<", ">>",
];
