//! The functions of a source file, and what stands between them.

use std::ops::Range;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// A source file, cut at the bodies of its outermost functions.
#[derive(Debug, Default)]
pub(super) struct Functions {
    /// In the order of the file.
    pub bodies: Vec<Body>,
    /// All other tokens.
    pub between: Vec<String>,
}

/// The body of a function.
#[derive(Debug)]
pub(super) struct Body {
    /// Its bytes in the file, braces included.
    pub place: Range<usize>,
    /// The same without comments, on one line.
    pub text: String,
    pub kind: Kind,
}

/// What another body of the same function has in common with it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// The type that it returns.
    Typed,
    /// That it returns some iterator.
    Iterator,
    /// Too little to choose between them while the program runs: it is `const`, or returns another `impl`.
    Fixed,
}

impl Functions {
    /// `None` when the text is not made of Rust's tokens.
    pub(super) fn of(source: &str) -> Option<Self> {
        let mut functions = Self::default();
        functions.read(source.parse().ok()?);
        Some(functions)
    }

    fn read(&mut self, tokens: TokenStream) {
        let mut item = Vec::new();
        for token in tokens {
            match &token {
                TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                    let kind = kind_of(&item);
                    self.between.append(&mut item);
                    match kind {
                        Some(kind) => {
                            let (place, text) = (group.span().byte_range(), group.to_string());
                            self.bodies.push(Body { place, text, kind });
                        }
                        None => self.read(group.stream()),
                    }
                    self.between.push("}".to_owned());
                }
                TokenTree::Punct(punct) if punct.as_char() == ';' => self.between.append(&mut item),
                _ => item.push(token.to_string()),
            }
        }
        self.between.append(&mut item);
    }
}

/// Of the function whose signature these tokens are, if they are one.
fn kind_of(signature: &[String]) -> Option<Kind> {
    let has = |words: &[&str]| signature.windows(words.len()).any(|window| window == words);
    // `fn(..)` is a type.
    signature.windows(2).find(|pair| pair[0] == "fn" && !pair[1].starts_with('('))?;
    Some(if has(&["-", ">", "impl", "Iterator"]) {
        Kind::Iterator
    } else if has(&["const", "fn"]) || has(&["impl"]) {
        Kind::Fixed
    } else {
        Kind::Typed
    })
}
