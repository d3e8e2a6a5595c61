//! Parses one line of a history into [`Value`]s, and keeps the columns that error messages need.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::value::Value;

/// An error in a line, with its position.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct JsonError {
    /// Column in characters, counted from 1.
    pub column: usize,
    /// Description of the error.
    pub what: String,
}

/// The members of an object, each with the column at which its value starts.
pub type Members = BTreeMap<String, (usize, Value)>;

/// Parses `line` as one JSON object.
///
/// Leading zeros in numbers and form feeds between tokens are accepted, although JSON forbids them.
///
/// # Errors
/// [`JsonError`] if the line is not exactly one object, repeats a key, nests too deeply, or
/// contains a number that is not an `i64`.
pub fn parse_object(line: &str) -> Result<Members, JsonError> {
    parse_strictly(line).or_else(|_| parse_strictly(&normalized(line)))
}

fn parse_strictly(line: &str) -> Result<Members, JsonError> {
    let mut parser = serde_json::Deserializer::from_str(line);
    let members = parser.deserialize_map(LineVisitor { line });
    members.and_then(|members| parser.end().map(|()| members)).map_err(|error| {
        // serde_json counts bytes, and appends a position that the caller reports itself.
        let column = line.char_indices().take_while(|(offset, _)| *offset < error.column()).count();
        let text = error.to_string();
        let what = text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what);
        JsonError { column: column.max(1), what: what.to_owned() }
    })
}

/// Rewrites form feeds as spaces and integers in canonical form (`007`, `-0`). Columns do not move.
fn normalized(line: &str) -> String {
    let is_in_number = |c: char| c.is_ascii_digit() || "-+.eE".contains(c);
    let (mut text, mut rest) = (String::with_capacity(line.len()), line);
    let (mut in_string, mut escaped) = (false, false);
    while let Some(c) = rest.chars().next() {
        let mut length = c.len_utf8();
        if in_string {
            in_string = escaped || c != '"';
            escaped = !escaped && c == '\\';
            text.push(c);
        } else if c == '-' || c.is_ascii_digit() {
            length = rest.find(|c| !is_in_number(c)).unwrap_or(rest.len());
            match rest[..length].parse::<i64>() {
                Ok(number) => {
                    let digits = number.to_string();
                    text.push_str(&digits);
                    text.extend(std::iter::repeat_n(' ', length - digits.len()));
                }
                Err(_) => text.push_str(&rest[..length]),
            }
        } else {
            in_string = c == '"';
            text.push(if c == '\u{c}' { ' ' } else { c });
        }
        rest = &rest[length..];
    }
    text
}

/// Visitor for the outermost object of `line`.
struct LineVisitor<'de> {
    line: &'de str,
}

impl<'de> Visitor<'de> for LineVisitor<'de> {
    type Value = Members;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one JSON object per line")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Members, M::Error> {
        let mut members = Members::new();
        let (mut offset, mut column) = (0, 1);
        // A raw key is a slice of the line, so its address locates the value that follows it.
        while let Some(key) = map.next_key::<&RawValue>()? {
            let key = key.get();
            let key_end = key.as_ptr().addr() - self.line.as_ptr().addr() + key.len();
            let value = self.line[key_end..].trim_start_matches([' ', '\t', '\r', '\n', ':']);
            let start = self.line.len() - value.len();
            column += self.line[offset..start].chars().count();
            offset = start;
            let key: String = serde_json::from_str(key)
                .map_err(|_| M::Error::custom(format_args!("invalid escape in the key {key}")))?;
            if members.contains_key(&key) {
                return Err(duplicate(&key));
            }
            members.insert(key, (column, map.next_value_seed(ValueVisitor { depth: 1 })?));
        }
        Ok(members)
    }
}

/// Visitor for a value inside `depth` lists and objects.
#[derive(Clone, Copy)]
struct ValueVisitor {
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for ValueVisitor {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        if self.depth > DEPTH_MAX {
            return Err(D::Error::custom(format_args!("more than {DEPTH_MAX} levels of lists and objects")));
        }
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        i64::try_from(number).map(Value::Int).map_err(|_| E::custom(NOT_AN_INTEGER))
    }

    fn visit_f64<E: Error>(self, _number: f64) -> Result<Value, E> {
        Err(E::custom(NOT_AN_INTEGER))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::from(text))
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<Value, S::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Self { depth: self.depth + 1 })? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Value, M::Error> {
        let mut members = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            if members.contains_key(&key) {
                return Err(duplicate(&key));
            }
            members.insert(key, map.next_value_seed(Self { depth: self.depth + 1 })?);
        }
        Ok(Value::Map(members))
    }
}

fn duplicate<E: Error>(key: &str) -> E {
    E::custom(format_args!("duplicate key {key:?}"))
}

const NOT_AN_INTEGER: &str = "expected a signed 64-bit integer";
/// Maximum nesting of lists and objects. It bounds the parser's recursion.
const DEPTH_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::{JsonError, NOT_AN_INTEGER, parse_object};
    use crate::checker::value::Value;

    #[test]
    fn every_kind_of_value_is_parsed() {
        let line = r#" {"a":[1,-2,[]], "b": {"c":null,"d":true}, "e":"x\"\\\u00e9\ud83d\ude00\n"} "#;
        let members = parse_object(line).expect("this is JSON");
        assert_eq!(members["a"], (7, Value::from(vec![1.into(), (-2).into(), Value::List(vec![])])));
        assert_eq!(members["b"].1.to_string(), r#"{"c":null,"d":true}"#);
        assert_eq!(members["e"].1, Value::from("x\"\\é😀\n"));
    }

    #[test]
    fn columns_count_characters() {
        let members = parse_object(r#"{"é":"ü","\u0062" : 2}"#).expect("this is JSON");
        assert_eq!((members["é"].0, members["b"].0), (6, 21));
        assert_eq!(parse_object(r#"{"é":?}"#).expect_err("no value").column, 6);
    }

    #[test]
    fn leading_zeros_and_form_feeds_are_accepted_and_strings_stay_as_they_are() {
        let members = parse_object("{\"a\\\"01\":\u{c}[007,-01,-0],\"b\":\"00\"}").expect("a history line");
        assert_eq!(members["a\"01"], (11, Value::from(vec![7.into(), (-1).into(), 0.into()])));
        assert_eq!(members["b"], (28, Value::from("00")));
    }

    #[test]
    fn an_error_has_a_column() {
        let cases = [
            ("", 1, "EOF while parsing a value"),
            ("[1]", 1, "invalid type: sequence, expected one JSON object per line"),
            ("{\"a\":}", 6, "expected value"),
            ("{\"a\":1.5}", 8, NOT_AN_INTEGER),
            ("{\"a\":9223372036854775808}", 24, NOT_AN_INTEGER),
            ("{\"a\":99999999999999999999}", 25, NOT_AN_INTEGER),
            ("{\"a\":1 \"b\":2}", 8, "expected `,` or `}`"),
            ("{\"a\":1,\"a\":2}", 10, "duplicate key \"a\""),
            ("{\"a\":{\"b\":1,\"b\":2}}", 15, "duplicate key \"b\""),
            ("{\"a\":\"x", 7, "EOF while parsing a string"),
            ("{\"a\":\"\\q\"}", 8, "invalid escape"),
            ("{\"a\":\"\\ud800\"}", 13, "unexpected end of hex escape"),
            ("{} x", 4, "trailing characters"),
        ];
        for (line, column, what) in cases {
            assert_eq!(parse_object(line), Err(JsonError { column, what: what.to_owned() }), "{line}");
        }
    }

    #[test]
    fn nesting_is_limited_to_32_levels() {
        let nested = |depth| parse_object(&format!("{{\"a\":{}{}}}", "[".repeat(depth), "]".repeat(depth)));
        assert!(nested(32).is_ok());
        for depth in [33, 100_000] {
            assert!(nested(depth).is_err_and(|error| error.what.contains("32 levels")));
        }
    }
}
