//! The values of a TOML file, each with its place in the text.

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::Mistake;

#[derive(Clone, Debug)]
pub struct Node {
    pub span: Range<usize>,
    pub item: Item,
}

#[derive(Clone, Debug)]
pub enum Item {
    Flag(bool),
    Integer(i128),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    Table(Vec<Entry>),
    /// A value that no key takes: a date, or a huge number.
    Other,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub key_span: Range<usize>,
    pub node: Node,
}

/// Returns the entries at the top level of a file.
///
/// # Errors
/// The first mistake of syntax.
pub fn parse(text: &str) -> Result<Vec<Entry>, Mistake> {
    let table = DeTable::parse(text).map_err(|error| Mistake::of_toml(&error, text))?;
    Ok(entries_of(table.into_inner()))
}

fn entries_of(table: DeTable<'_>) -> Vec<Entry> {
    let entries = table.into_iter().map(|(key, value)| Entry {
        key_span: key.span(),
        key: key.into_inner().into_owned(),
        node: node_of(value),
    });
    entries.collect()
}

fn node_of(value: Spanned<DeValue<'_>>) -> Node {
    let span = value.span();
    let item = match value.into_inner() {
        DeValue::Boolean(flag) => Item::Flag(flag),
        DeValue::Integer(digits) => {
            i128::from_str_radix(digits.as_str(), digits.radix()).map_or(Item::Other, Item::Integer)
        }
        DeValue::Float(digits) => digits.as_str().parse().map_or(Item::Other, Item::Float),
        DeValue::String(text) => Item::Text(text.into_owned()),
        DeValue::Array(values) => Item::List(values.into_iter().map(node_of).collect()),
        DeValue::Table(table) => Item::Table(entries_of(table)),
        DeValue::Datetime(_) => Item::Other,
    };
    Node { span, item }
}
