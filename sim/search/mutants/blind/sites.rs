//! Finds every place in the core, the database and the broker at which a mechanical mutant can be made.
//!
//! All function bodies count, except for:
//!
//! * test code, under `#[cfg(test)]`;
//! * macro definitions and macro calls, which include all assertions;
//! * implementations of `Display`, `Debug` and `Notation`, which only convert to and from text;
//! * coverage marks, and an `if` that guards nothing else;
//! * `const` functions, items and blocks, in which a mutant cannot be selected at run time.

use std::fs;
use std::ops::Range;
use std::path::Path;

use super::tokens::{TEST_ONLY, Token, tokenize};
use crate::search::mutants::schemata::CRATES;

/// One possible mutant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Site {
    /// `FILE:LINE:COLUMN:OPERATOR`, which selects the mutant on the command line.
    pub name: String,
    /// The change in words.
    pub change: String,
    pub(super) file: String,
    pub(super) operator: Operator,
    /// Byte range of the whole comparison, statement or number.
    pub(super) place: Range<usize>,
    /// Byte range of a comparison's operator, or else equal to `place`.
    pub(super) focus: Range<usize>,
    /// The lines of the enclosing function, to which the compiler's errors are attributed.
    pub(super) function: Range<usize>,
}

/// A kind of mutation. Of two mutants at one place, the earlier kind encloses the later.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Operator {
    /// Skips a statement that ends in a semicolon and declares nothing.
    Drop,
    /// Negates a comparison.
    Flip,
    /// Exchanges `<` and `<=`, or `>` and `>=`.
    Boundary,
    /// Replaces a number that is added or subtracted with this one, which is one less.
    Offset(u64),
}

impl Operator {
    fn word(self) -> &'static str {
        match self {
            Self::Drop => "drop",
            Self::Flip => "flip",
            Self::Boundary => "boundary",
            Self::Offset(_) => "offset",
        }
    }
}

/// Returns the sites of all modules that the roots of the mutated crates declare.
pub(crate) fn all_sites(root: &Path) -> Result<Vec<Site>, String> {
    let mut sites = Vec::new();
    let mut files: Vec<(String, String)> =
        CRATES.iter().map(|folder| (format!("{folder}lib.rs"), (*folder).to_owned())).collect();
    while let Some((file, folder)) = files.pop() {
        let source = fs::read_to_string(root.join(&file)).map_err(|error| format!("{file}: {error}"))?;
        let tokens = tokenize(&source).map_err(|error| format!("{file}: {error}"))?;
        let mut finder =
            Finder { file: &file, source: &source, function: 0..0, sites: &mut sites, modules: Vec::new() };
        finder.items(&tokens, &folder);
        for module in finder.modules {
            let plain = format!("{module}.rs");
            let file = if root.join(&plain).exists() { plain } else { format!("{module}/mod.rs") };
            files.push((file, module + "/"));
        }
    }
    Ok(sites)
}

/// The search of one file.
struct Finder<'a> {
    file: &'a str,
    source: &'a str,
    /// The lines of the current function.
    function: Range<usize>,
    sites: &'a mut Vec<Site>,
    /// The paths, without extension, of the modules that the file declares.
    modules: Vec<String>,
}

impl Finder<'_> {
    fn items(&mut self, tokens: &[Token<'_>], folder: &str) {
        for item in tokens.split_inclusive(|token| token.is_block() || token.text == ";") {
            let Some((last, head)) = item.split_last() else { continue };
            let has = |texts: &[&str]| head.iter().any(|token| token.is(texts));
            let has_pair = |first: &[&str], second: &str| {
                head.windows(2).any(|pair| pair[0].is(first) && pair[1].text == second)
            };
            if has(&[TEST_ONLY, "macro_rules"]) || has_pair(&["const"], "fn") || has_pair(&TEXT_TRAITS, "for")
            {
                continue;
            }
            match head {
                [.., keyword, name] if keyword.text == "mod" => {
                    let module = format!("{folder}{}", name.text);
                    if last.is_block() {
                        self.items(&last.inner, &(module + "/"));
                    } else {
                        self.modules.push(module);
                    }
                }
                _ if head.windows(2).any(|pair| pair[0].text == "fn" && pair[1].text != "(") => {
                    self.function = self.line(item[0].place.start)..self.line(last.place.end) + 1;
                    self.block(&last.inner);
                }
                _ if has(&["impl", "trait"]) => self.items(&last.inner, folder),
                _ => {}
            }
        }
    }

    /// Searches the contents of braces: statements, match arms or fields.
    fn block(&mut self, mut tokens: &[Token<'_>]) {
        while !tokens.is_empty() {
            let (statement, rest) = tokens.split_at(statement_length(tokens));
            tokens = rest;
            let first = &statement[0];
            let last = &statement[statement.len() - 1];
            if first.is(&[TEST_ONLY, "const", "static", "use", "type"]) || only_marks(statement) {
                continue;
            }
            let is_macro = matches!(statement, [_, bang, _, _] if bang.text == "!");
            if last.text == ";" && !first.is(&["let", ";"]) && !is_macro {
                let place = first.place.start..last.place.end;
                let change = format!("drops `{}`", self.excerpt(&place));
                self.add(Operator::Drop, place.clone(), place, change);
            }
            self.expressions(statement);
        }
    }

    fn expressions(&mut self, tokens: &[Token<'_>]) {
        for (index, token) in tokens.iter().enumerate() {
            match (&tokens[..index], token.text) {
                ([.., name, bang], _) if bang.text == "!" && name.place.end == bang.place.start => {}
                ([.., keyword], _) if keyword.text == "const" => {}
                (_, "{") => self.block(&token.inner),
                ([.., method], "(") if method.is(&ADDING_METHODS) && token.inner.len() == 1 => {
                    self.offset(&token.inner[0], method.place.start..token.place.end);
                    self.expressions(&token.inner);
                }
                (_, "(" | "[") => self.expressions(&token.inner),
                ([.., sign], _) if sign.is_spaced && sign.is(&["+", "-", "+=", "-="]) => {
                    self.offset(token, sign.place.start..token.place.end);
                }
                _ if token.is_spaced => self.comparison(tokens, index),
                _ => {}
            }
        }
    }

    fn comparison(&mut self, tokens: &[Token<'_>], index: usize) {
        let sign = &tokens[index];
        let Some((_, flipped, moved)) = COMPARISONS.iter().find(|(text, ..)| *text == sign.text) else {
            return;
        };
        let in_operand = |token: &&Token<'_>| !ends_operand(token);
        let first = tokens[..index].iter().rev().take_while(in_operand).last();
        let last = tokens[index + 1..].iter().take_while(in_operand).last();
        let Some((first, last)) = first.zip(last) else { return };
        let place = first.place.start..last.place.end;
        for (operator, replacement) in [(Operator::Flip, Some(*flipped)), (Operator::Boundary, *moved)] {
            let Some(replacement) = replacement else { continue };
            let change = format!("`{}` becomes `{replacement}` in `{}`", sign.text, self.excerpt(&place));
            self.add(operator, place.clone(), sign.place.clone(), change);
        }
    }

    /// Adds a site if `token` is a positive decimal integer.
    fn offset(&mut self, token: &Token<'_>, context: Range<usize>) {
        let Ok(number @ 1..) = token.text.replace('_', "").parse::<u64>() else { return };
        let change = format!("`{}` becomes `{}` in `{}`", token.text, number - 1, self.excerpt(&context));
        self.add(Operator::Offset(number - 1), token.place.clone(), token.place.clone(), change);
    }

    fn add(&mut self, operator: Operator, place: Range<usize>, focus: Range<usize>, change: String) {
        let column = self.source[..focus.start].chars().rev().take_while(|char| *char != '\n').count() + 1;
        let name = format!("{}:{}:{column}:{}", self.file, self.line(focus.start), operator.word());
        let file = self.file.to_owned();
        let function = self.function.clone();
        self.sites.push(Site { name, change, file, operator, place, focus, function });
    }

    fn line(&self, offset: usize) -> usize {
        self.source[..offset].matches('\n').count() + 1
    }

    /// Returns the source at `place` on one line, shortened if it is long.
    fn excerpt(&self, place: &Range<usize>) -> String {
        let line = self.source[place.clone()].split_whitespace().collect::<Vec<_>>().join(" ");
        match line.char_indices().nth(EXCERPT_CHARS_MAX) {
            Some((end, _)) => format!("{}...", &line[..end]),
            None => line,
        }
    }
}

/// Returns the number of tokens in the first statement, which is at least one.
fn statement_length(tokens: &[Token<'_>]) -> usize {
    let ends_with_block = tokens[0].is(&["if", "match", "for", "while", "loop", "fn", "{", "'"]);
    let is_end = |index: &usize| {
        // Braces before `=` or `in` belong to a pattern.
        let continues =
            tokens.get(index + 1).is_some_and(|next| next.is(&["else", "=", "in", ".", "?", "|"]));
        tokens[*index].text == ";" || (ends_with_block && tokens[*index].is_block() && !continues)
    };
    (0..tokens.len()).find(is_end).map_or(tokens.len(), |index| index + 1)
}

/// Returns true for a statement that does nothing but record a coverage mark.
fn only_marks(statement: &[Token<'_>]) -> bool {
    match statement {
        [first, condition @ .., body] if first.text == "if" => {
            !condition.iter().any(Token::is_block) && only_marks(&body.inner)
        }
        [path @ .., method, _, end] if method.is(&["hit", "hit_raft"]) && end.text == ";" => {
            !path.iter().any(|token| token.is(&[";", "{"]))
        }
        _ => false,
    }
}

/// Returns true if `token` cannot be part of a comparison's operand, outside brackets.
fn ends_operand(token: &Token<'_>) -> bool {
    let is_closure_bar = token.text == "|" && !token.is_spaced;
    is_closure_bar || token.is(&OPERAND_ENDS)
}

/// Each comparison, its negation, and its counterpart that differs only for equal operands.
const COMPARISONS: [(&str, &str, Option<&str>); 6] = [
    ("==", "!=", None),
    ("!=", "==", None),
    ("<", ">=", Some("<=")),
    ("<=", ">", Some("<")),
    (">", "<=", Some(">=")),
    (">=", "<", Some(">")),
];
const OPERAND_ENDS: [&str; 18] = [
    "{", ",", ";", ":", "&&", "||", "=", "=>", "|=", "&=", "^=", "..", "..=", "if", "while", "match",
    "return", "break",
];
const ADDING_METHODS: [&str; 6] =
    ["saturating_add", "saturating_sub", "checked_add", "checked_sub", "wrapping_add", "wrapping_sub"];
const TEXT_TRAITS: [&str; 3] = ["Display", "Debug", "Notation"];
const EXCERPT_CHARS_MAX: usize = 100;
