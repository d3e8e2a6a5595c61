//! Splits a Rust source file into function bodies and the remaining tokens.

use std::ops::Range;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// A source file, split at the bodies of its outermost functions.
#[derive(Debug, Default)]
pub(super) struct Functions {
    /// The bodies, in file order.
    pub bodies: Vec<Body>,
    /// All other tokens.
    pub between: Vec<String>,
}

/// The body of a function.
#[derive(Debug)]
pub(super) struct Body {
    /// Byte range in the file, including the braces.
    pub place: Range<usize>,
    /// The body on one line, without comments.
    pub text: String,
    pub kind: Kind,
}

/// A function's return type, which decides if its body can be selected at run time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// A concrete type, which all alternative bodies share.
    Typed,
    /// `impl Iterator`. Alternative bodies must be boxed.
    Iterator,
    /// A `const fn`, or a signature with another `impl`. The body cannot be selected at run time.
    Fixed,
}

impl Functions {
    /// Splits `source`. Returns `None` if it does not tokenize as Rust.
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
                            let place = group.span().byte_range();
                            let text = group.to_string();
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

/// Classifies a function signature. Returns `None` if the tokens are not one.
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
