//! The forms in which a scenario file writes its values.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::rc::Rc;

use serde_json::{Value, json};

use super::mistake::unknown;
use super::{Item, Mistake, Node};
use crate::time::SECOND;
use crate::units::{parse_seed, parse_span, show_span};

/// The way in which a `T` is read, written and documented.
pub struct Form<'a, T> {
    /// The type, or an example, in the list of keys.
    pub(super) name: &'static str,
    pub(super) schema: Value,
    pub(super) read: Reader<'a, T>,
    /// Returns `None` for the value that a missing key stands for.
    pub(super) write: Writer<'a, T>,
    /// The value of a missing key, if no text stands for it.
    pub(super) absent: Option<T>,
}

type Reader<'a, T> = Rc<dyn Fn(&Node) -> Result<T, Mistake> + 'a>;
type Writer<'a, T> = Rc<dyn Fn(&T) -> Option<String> + 'a>;

impl<'a, T: 'a> Form<'a, T> {
    pub fn new(
        name: &'static str,
        schema: Value,
        read: impl Fn(&Item) -> Result<T, String> + 'a,
        write: impl Fn(&T) -> String + 'a,
    ) -> Self {
        Self {
            name,
            schema,
            read: Rc::new(move |node| read(&node.item).map_err(|what| Mistake::at(node.span.clone(), what))),
            write: Rc::new(move |value| Some(write(value))),
            absent: None,
        }
    }

    #[must_use]
    pub fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    #[must_use]
    pub fn with_schema(self, schema: Value) -> Self {
        Self { schema, ..self }
    }

    /// Returns the form of another type that is written alike. `convert` may refuse a value.
    pub fn map<U>(
        self,
        convert: impl Fn(T) -> Result<U, String> + 'a,
        revert: impl Fn(&U) -> T + 'a,
    ) -> Form<'a, U> {
        let Self { name, schema, read, write, .. } = self;
        Form {
            name,
            schema,
            read: Rc::new(move |node| {
                convert(read(node)?).map_err(|what| Mistake::at(node.span.clone(), what))
            }),
            write: Rc::new(move |value| write(&revert(value))),
            absent: None,
        }
    }

    /// Refuses the values for which `problem` returns a message.
    #[must_use]
    pub fn checked(self, problem: impl Fn(&T) -> Option<String> + 'a) -> Self
    where
        T: Clone,
    {
        self.map(move |value| problem(&value).map_or(Ok(value), Err), T::clone)
    }

    pub fn optional(self) -> Form<'a, Option<T>> {
        let Self { name, schema, read, write, .. } = self;
        Form {
            name,
            schema,
            read: Rc::new(move |node| read(node).map(Some)),
            write: Rc::new(move |value| write(value.as_ref()?)),
            absent: Some(None),
        }
    }

    /// Lets a missing key stand for `absent`, such as the highest number for no limit.
    #[must_use]
    pub fn or(self, absent: T) -> Self
    where
        T: Clone + PartialEq,
    {
        let write = self.write;
        let unwritten = absent.clone();
        Self {
            write: Rc::new(move |value| if *value == unwritten { None } else { write(value) }),
            absent: Some(absent),
            ..self
        }
    }

    pub fn list(self, name: &'static str) -> Form<'a, Vec<T>> {
        let Self { schema, read, write, .. } = self;
        Form {
            name,
            schema: json!({ "type": "array", "items": schema }),
            read: Rc::new(move |node| match &node.item {
                Item::List(nodes) => nodes.iter().map(|node| read(node)).collect(),
                _ => {
                    Err(Mistake::at(node.span.clone(), format!("expected a list in brackets, as in {name}")))
                }
            }),
            write: Rc::new(move |values| {
                Some(format!(
                    "[{}]",
                    Vec::from_iter(values.iter().filter_map(|value| write(value))).join(", ")
                ))
            }),
            absent: None,
        }
    }

    /// Returns the form that is `list` in brackets, and this one otherwise. It writes this one where `is_short`.
    #[must_use]
    pub fn or_list(self, list: Self, is_short: impl Fn(&T) -> bool + 'a) -> Self {
        let Self { read, write, .. } = self;
        let Self { read: read_list, write: write_list, .. } = list;
        Self {
            name: list.name,
            schema: json!({ "anyOf": [self.schema, list.schema] }),
            read: Rc::new(
                move |node| if let Item::List(_) = node.item { read_list(node) } else { read(node) },
            ),
            write: Rc::new(move |value| if is_short(value) { write(value) } else { write_list(value) }),
            absent: None,
        }
    }

    /// Returns the form of a table of numbers, whose keys have this form.
    pub fn counts(self, name: &'static str) -> Form<'a, Vec<(T, u64)>> {
        let Self { schema, read, write, .. } = self;
        let count = number(0..=u64::MAX);
        Form {
            name,
            schema: json!({ "type": "object", "propertyNames": schema, "additionalProperties": count.schema }),
            read: Rc::new(move |node| {
                let Item::Table(entries) = &node.item else {
                    return Err(Mistake::at(node.span.clone(), format!("expected a table, as in {name}")));
                };
                let pairs = entries.iter().map(|entry| {
                    let key = Node { span: entry.key_span.clone(), item: Item::Text(entry.key.clone()) };
                    Ok((read(&key)?, (count.read)(&entry.node)?))
                });
                pairs.collect()
            }),
            write: Rc::new(move |pairs| {
                let pairs =
                    pairs.iter().filter_map(|(key, count)| Some(format!("{} = {count}", write(key)?)));
                Some(format!("{{{}}}", Vec::from_iter(pairs).join(", ")))
            }),
            absent: None,
        }
    }
}

pub fn flag<'a>() -> Form<'a, bool> {
    let read = |item: &Item| match item {
        Item::Flag(flag) => Ok(*flag),
        _ => Err("expected true or false, without quotes".to_owned()),
    };
    Form::new("bool", json!({ "type": "boolean" }), read, bool::to_string)
}

pub fn text<'a>() -> Form<'a, String> {
    quoted("text", "text in quotes")
}

pub fn number<'a, T: Copy + Display + PartialOrd + TryFrom<i128> + 'a>(
    range: RangeInclusive<T>,
) -> Form<'a, T> {
    let read = move |item: &Item| {
        let Item::Integer(found) = *item else {
            return Err("expected a whole number, without quotes".to_owned());
        };
        let number = T::try_from(found).ok().filter(|number| range.contains(number));
        number.ok_or_else(|| format!("{found}: {} to {} are allowed", range.start(), range.end()))
    };
    Form::new("number", json!({ "type": "integer", "minimum": 0 }), read, T::to_string)
}

/// A duration, in nanoseconds.
pub fn span<'a>(range: RangeInclusive<u64>) -> Form<'a, u64> {
    quoted("span", SPAN).map(move |text| span_within(&text, &range), |ns| show_span(*ns))
}

/// A duration that may begin with a minus sign. `range` bounds its size.
pub fn signed_span<'a>(range: RangeInclusive<u64>) -> Form<'a, i64> {
    assert!(i64::try_from(*range.end()).is_ok());
    let read = move |text: String| match text.strip_prefix('-') {
        Some(size) => Ok(-span_within(size, &range)?.cast_signed()),
        None => Ok(span_within(&text, &range)?.cast_signed()),
    };
    let write = |ns: &i64| format!("{}{}", if *ns < 0 { "-" } else { "" }, show_span(ns.unsigned_abs()));
    quoted("span", SPAN).map(read, write)
}

/// The time of something in a fault phase of this length, in nanoseconds.
pub fn moment<'a>(length_ns: u64) -> Form<'a, u64> {
    span(0..=u64::MAX).checked(move |at_ns| {
        let length = show_span(length_ns);
        let what = format!("the scenario's length is {length}; use an earlier time or a greater length");
        (*at_ns >= length_ns).then_some(what)
    })
}

/// Returns the times of a fault that the key `every` repeats until the end of the fault phase.
pub fn repetitions(
    first_ns: u64,
    every_ns: Option<u64>,
    length_ns: u64,
) -> impl ExactSizeIterator<Item = u64> {
    let every_ns = every_ns.unwrap_or(u64::MAX);
    let count = (length_ns - first_ns).div_ceil(every_ns);
    (0..count as usize).map(move |index| first_ns + index as u64 * every_ns)
}

/// A fraction, in parts per million.
pub fn share<'a>() -> Form<'a, u32> {
    let read = |item: &Item| {
        let share = match *item {
            Item::Float(share) => share,
            Item::Integer(share) => share as f64,
            _ => {
                return Err(
                    "expected a fraction from 0.0 to 1.0 without quotes, such as 0.3 for 30%".to_owned()
                );
            }
        };
        if !(0.0..=1.0).contains(&share) {
            return Err(format!("{share} is not a fraction: 0.0 to 1.0 are allowed"));
        }
        Ok((share * 1e6).round() as u32)
    };
    let write = |ppm: &u32| format!("{:?}", f64::from(*ppm) / 1e6);
    Form::new("share", json!({ "type": "number", "minimum": 0, "maximum": 1 }), read, write)
}

/// A number of 64 bits. It is written in quotes, because TOML promises only 63.
pub fn seed<'a>() -> Form<'a, u64> {
    let read = |item: &Item| match item {
        Item::Integer(number) if let Ok(seed) = u64::try_from(*number) => Ok(seed),
        Item::Text(text) => parse_seed(text),
        _ => Err("expected a seed: a number, or a string such as \"0x1f\"".to_owned()),
    };
    let schema = json!({ "anyOf": [{ "type": "integer", "minimum": 0 }, { "type": "string" }] });
    Form::new("number or \"0x..\"", schema, read, |seed| format!("\"{seed:#x}\""))
}

/// One of the values in `words`, which are names of a `noun`.
pub fn word<'a, T: Clone + PartialEq + 'a>(
    noun: &'static str,
    words: impl IntoIterator<Item = (T, &'a str)>,
) -> Form<'a, T> {
    let (values, names): (Vec<T>, Vec<&str>) = words.into_iter().unzip();
    let form = quoted("word", "a word in quotes").with_schema(json!({ "enum": names }));
    let write = {
        let values = values.clone();
        let names = names.clone();
        move |value: &T| values.iter().position(|known| known == value).map_or("", |at| names[at]).to_owned()
    };
    let read = move |text: String| match names.iter().position(|name| *name == text) {
        Some(at) => Ok(values[at].clone()),
        None => Err(unknown(noun, &text, &names)),
    };
    form.map(read, write)
}

fn quoted<'a>(name: &'static str, expected: &'static str) -> Form<'a, String> {
    let read = move |item: &Item| match item {
        Item::Text(text) => Ok(text.clone()),
        _ => Err(format!("expected {expected}")),
    };
    Form::new(name, json!({ "type": "string" }), read, |text| toml::Value::from(text.as_str()).to_string())
}

fn span_within(text: &str, range: &RangeInclusive<u64>) -> Result<u64, String> {
    let ns = parse_span(text)?;
    if range.contains(&ns) {
        return Ok(ns);
    }
    let longest = match *range.end() {
        end if end >= HOUR => format!("{}h", end / HOUR),
        end => show_span(end),
    };
    Err(format!("{text}: {} to {longest} are allowed", show_span(*range.start())))
}

const SPAN: &str = "a duration in quotes: a number followed by ns, us, ms, s, m or h, such as \"250ms\"";
const HOUR: u64 = 3600 * SECOND;
