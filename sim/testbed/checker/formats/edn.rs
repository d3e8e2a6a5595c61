//! Parses EDN events, as Jepsen, Knossos and Maelstrom write them: maps, alone or in one vector or
//! list.
//!
//! A keyword becomes its text with the colon, a set a sorted list, and a tagged form its content.
//! The parser also passes over what Clojure prints beyond EDN, such as `#object[...]`, because
//! errors and nemesis events contain it. The EDN crates bound neither nesting nor size.

use std::collections::BTreeMap;

use super::record::{DEPTH_MAX, EVENT_BYTES_MAX, Flaw, Member, NOT_AN_INTEGER, Record, Sink, excerpt};
use crate::checker::value::Value;

struct Parser<'a> {
    text: &'a str,
    offset: usize,
    /// The offset of the event that is being parsed.
    event: usize,
    /// The first part of the current form that is no [`Value`].
    unsupported: Option<Flaw>,
}

/// Passes each map of `text` to `sink`.
pub(super) fn read(text: &str, sink: Sink<'_>) -> Result<(), Flaw> {
    let mut parser = Parser::at(text, 0);
    let first = parser.next_event()?;
    let start = parser.offset;
    let close = first.filter(|c| matches!(c, '[' | '(')).map(closing);
    parser.offset += usize::from(close.is_some());
    while parser.next_event()?.is_some_and(|next| Some(next) != close) {
        sink(parser.record()?)?;
    }
    if close.is_some() {
        parser.take().ok_or_else(|| parser.unclosed(start))?;
        if parser.next_event()?.is_some() {
            return Err(Flaw::new(parser.offset, "text follows the list of events"));
        }
    }
    Ok(())
}

/// Parses the form at `offset`, which must end before `text` does.
pub(super) fn member(text: &str, offset: usize) -> Result<Member<'_>, Flaw> {
    Parser::at(text, offset).member()
}

impl<'a> Parser<'a> {
    fn at(text: &'a str, offset: usize) -> Self {
        Self { text, offset, event: offset, unsupported: None }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.offset..]
    }

    fn take(&mut self) -> Option<char> {
        let c = self.rest().chars().next()?;
        self.offset += c.len_utf8();
        Some(c)
    }

    fn check_length(&self) -> Result<(), Flaw> {
        if self.offset - self.event > EVENT_BYTES_MAX { Err(Flaw::too_long(self.event)) } else { Ok(()) }
    }

    fn unclosed(&self, start: usize) -> Flaw {
        let open = self.text[start..].chars().next().unwrap_or_default();
        Flaw::new(start, format!("this `{open}` is never closed; the file may be cut off"))
    }

    /// Moves to the next form between events, and returns its first character.
    fn next_event(&mut self) -> Result<Option<char>, Flaw> {
        let next = self.peek(0)?;
        self.event = self.offset;
        Ok(next)
    }

    /// Skips white space, commas, comments and discarded forms. Returns the next character.
    fn peek(&mut self, depth: usize) -> Result<Option<char>, Flaw> {
        loop {
            let rest = self.rest().trim_start_matches(is_space);
            self.offset = self.text.len() - rest.len();
            if rest.starts_with(';') {
                self.offset += rest.find('\n').unwrap_or(rest.len());
            } else if rest.starts_with("#_") {
                if depth == 0 {
                    self.event = self.offset;
                }
                self.offset += 2;
                let before = self.unsupported.take();
                self.form(depth + 1)?;
                self.unsupported = before;
            } else {
                return Ok(rest.chars().next());
            }
        }
    }

    /// Parses a map, which may have a tag such as `#jepsen.history.Op`.
    fn record(&mut self) -> Result<Record<'a>, Flaw> {
        let offset = self.offset;
        if self.rest().starts_with('#') && self.rest()[1..].starts_with(char::is_alphabetic) {
            self.token()?;
            self.peek(1)?;
        }
        let open = self.offset;
        if self.take() != Some('{') {
            return Err(Flaw::new(open, "expected `{`, the start of an event"));
        }
        let mut members = BTreeMap::new();
        loop {
            match self.peek(1)? {
                Some('}') => break,
                // No event has a map as a key, so this is the next event.
                None | Some('{') => return Err(self.unclosed(open)),
                Some(_) => {}
            }
            let key = self.member()?;
            let name = key.value.as_ref().ok().and_then(Value::as_text).unwrap_or(key.text);
            if self.peek(1)?.ok_or_else(|| self.unclosed(open))? == '}' {
                return Err(Flaw::new(key.offset, format!("`{}` has no value", excerpt(key.text))));
            }
            if members.insert(name.strip_prefix(':').unwrap_or(name).to_owned(), self.member()?).is_some() {
                return Err(Flaw::new(key.offset, format!("duplicate key {}", excerpt(key.text))));
            }
        }
        self.offset += 1;
        Ok(Record { offset, members })
    }

    fn member(&mut self) -> Result<Member<'a>, Flaw> {
        self.peek(1)?;
        let offset = self.offset;
        let value = self.form(1)?;
        let value = self.unsupported.take().map_or(Ok(value), Err);
        Ok(Member { offset, text: &self.text[offset..self.offset], value })
    }

    /// Parses a form inside `depth` collections, tags and discards.
    fn form(&mut self, depth: usize) -> Result<Value, Flaw> {
        if depth > DEPTH_MAX {
            return Err(Flaw::new(self.offset, format!("more than {DEPTH_MAX} levels of lists and maps")));
        }
        let next = self.peek(depth)?;
        self.check_length()?;
        let start = self.offset;
        match next {
            None => Err(Flaw::new(start, "the text ends where a value is expected")),
            Some('[' | '(') => self.items(depth).map(Value::List),
            Some('{') => self.map(depth),
            Some('"') => self.string().map(Value::Text),
            Some('#') if !self.rest().starts_with("##") => self.dispatch(depth),
            Some(c @ (']' | ')' | '}')) => Err(Flaw::new(start, format!("expected a value, found `{c}`"))),
            Some(c) => {
                if c == '\\' {
                    // A character literal may name a delimiter.
                    self.offset += 1;
                    self.take();
                }
                self.token()?;
                Ok(self.atom(start))
            }
        }
    }

    /// Parses a form that starts with `#`.
    fn dispatch(&mut self, depth: usize) -> Result<Value, Flaw> {
        let start = self.offset;
        self.offset += 1;
        if self.rest().starts_with('{') {
            let mut items = self.items(depth)?;
            items.sort();
            return Ok(Value::List(items));
        }
        if self.rest().starts_with('"') {
            self.string()?;
            return Ok(self.unsupported(start, "a regular expression cannot be compared"));
        }
        match self.token()? {
            // A reference to a Clojure var has no content.
            tag if tag.starts_with('\'') => Ok(Value::from(tag)),
            "object" => {
                self.unsupported(start, "a printed object cannot be compared");
                self.form(depth + 1)
            }
            _ => self.form(depth + 1),
        }
    }

    /// Parses the forms between the bracket at the offset and its partner.
    fn items(&mut self, depth: usize) -> Result<Vec<Value>, Flaw> {
        let start = self.offset;
        let close = self.take().map(closing);
        let mut items = Vec::new();
        loop {
            match self.peek(depth)? {
                None => return Err(self.unclosed(start)),
                next if next == close => break,
                Some(_) => items.push(self.form(depth + 1)?),
            }
        }
        self.offset += 1;
        Ok(items)
    }

    fn map(&mut self, depth: usize) -> Result<Value, Flaw> {
        let start = self.offset;
        let mut items = self.items(depth)?.into_iter();
        let mut members = BTreeMap::new();
        while let Some(key) = items.next() {
            let value = items.next().ok_or_else(|| Flaw::new(start, "a key of this map has no value"))?;
            let key = match key {
                Value::Text(text) => text,
                // Quoting keys inside keys would double the text at each level.
                Value::List(_) | Value::Map(_) => {
                    return Ok(self.unsupported(start, "a key of this map is a collection"));
                }
                other => other.to_string(),
            };
            if members.insert(key, value).is_some() {
                return Ok(self.unsupported(start, "this map has a key twice"));
            }
        }
        Ok(Value::Map(members))
    }

    fn string(&mut self) -> Result<String, Flaw> {
        let start = self.offset;
        self.offset += 1;
        let mut text = String::new();
        loop {
            self.check_length()?;
            let escape = self.offset;
            match self.take().ok_or_else(|| self.unclosed(start))? {
                '"' => return Ok(text),
                '\\' => match self.escaped() {
                    Some(c) => text.push(c),
                    None => _ = self.unsupported(escape, "invalid escape"),
                },
                c => text.push(c),
            }
        }
    }

    /// Parses what follows a backslash in a string.
    fn escaped(&mut self) -> Option<char> {
        match self.take()? {
            c @ ('"' | '\\') => Some(c),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'b' => Some('\u{8}'),
            'f' => Some('\u{c}'),
            'u' => {
                let first = self.code_unit()?;
                char::from_u32(first.into()).or_else(|| {
                    self.offset += self.rest().starts_with("\\u").then_some(2)?;
                    char::decode_utf16([first, self.code_unit()?]).next()?.ok()
                })
            }
            _ => None,
        }
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits =
            self.rest().get(..4).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
        self.offset += 4;
        u16::from_str_radix(digits, 16).ok()
    }

    /// Takes the text up to the next delimiter.
    fn token(&mut self) -> Result<&'a str, Flaw> {
        let rest = self.rest();
        let length = rest.find(|c| is_space(c) || "[](){}\";".contains(c)).unwrap_or(rest.len());
        self.offset += length;
        self.check_length()?;
        Ok(&rest[..length])
    }

    /// Converts the token from `start` to the offset.
    fn atom(&mut self, start: usize) -> Value {
        let token = &self.text[start..self.offset];
        let is_number =
            token.strip_prefix(['+', '-']).unwrap_or(token).starts_with(|c: char| c.is_ascii_digit());
        match token {
            "nil" => Value::Null,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            _ if is_number => match token.strip_suffix('N').unwrap_or(token).parse() {
                Ok(number) => Value::Int(number),
                Err(_) => self.unsupported(start, NOT_AN_INTEGER),
            },
            _ if token.starts_with([':', '\\']) => Value::from(token),
            // A symbol is more likely damage, or another language's `null`, than a value.
            _ => self.unsupported(
                start,
                &format!("`{}` is not a value; quote a string, and write nil for none", excerpt(token)),
            ),
        }
    }

    /// Notes that the current form is no [`Value`], and returns a stand-in.
    fn unsupported(&mut self, offset: usize, what: &str) -> Value {
        self.unsupported.get_or_insert_with(|| Flaw::new(offset, what));
        Value::Null
    }
}

fn is_space(c: char) -> bool {
    c.is_whitespace() || c == ','
}

fn closing(open: char) -> char {
    match open {
        '[' => ']',
        '(' => ')',
        _ => '}',
    }
}
