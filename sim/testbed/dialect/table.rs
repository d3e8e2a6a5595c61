//! One table of a scenario file, to which a simulator states its keys.

use std::ops::Range;

use super::description::{Arity, Content, Description, Key};
use super::mistake::{SHOWN_MAX, near_miss, suggestion, unknown};
use super::{Entry, Form, Item, Mistake, Mistakes, Node};

/// The former names that stored files may have, each with the current one.
pub type Renamed = &'static [(&'static str, &'static str)];

/// One kind of the rows of a list such as `[[fault]]`.
pub struct Kind<T> {
    pub name: &'static str,
    pub meaning: &'static str,
    /// The row before its keys are read.
    pub blank: T,
}

/// A table that is being read or described.
pub struct Table<'a> {
    /// The entries that no key has taken yet. It is `None` while the table is described.
    unread: Option<Vec<Entry>>,
    name: &'static str,
    span: Range<usize>,
    keys: Vec<Key>,
    renamed: Renamed,
    /// Those of the whole file.
    mistakes: &'a mut Vec<Mistake>,
    earlier_mistake_count: usize,
}

/// Fills the fields that `keys` binds from the entries of a file.
///
/// # Errors
/// All mistakes of single keys and rows. Checks across tables wait until those are right.
pub fn read(
    entries: Vec<Entry>,
    renamed: Renamed,
    keys: impl FnOnce(&mut Table<'_>),
) -> Result<(), Mistakes> {
    let mut mistakes = Vec::new();
    let mut table = Table::new(Some(entries), "", 0..0, renamed, &mut mistakes);
    keys(&mut table);
    table.finish();
    if mistakes.is_empty() { Ok(()) } else { Err(Mistakes::new(mistakes)) }
}

/// Returns the keys with the present values of their fields.
pub fn describe(renamed: Renamed, keys: impl FnOnce(&mut Table<'_>)) -> Description {
    let mut mistakes = Vec::new();
    let mut table = Table::new(None, "", 0..0, renamed, &mut mistakes);
    keys(&mut table);
    Description { keys: table.finish() }
}

impl<'a> Table<'a> {
    fn new(
        unread: Option<Vec<Entry>>,
        name: &'static str,
        span: Range<usize>,
        renamed: Renamed,
        mistakes: &'a mut Vec<Mistake>,
    ) -> Self {
        Self {
            unread,
            name,
            span,
            keys: Vec::new(),
            renamed,
            earlier_mistake_count: mistakes.len(),
            mistakes,
        }
    }

    /// States a key. Without it, or if it is wrong, `value` stays as it is.
    pub fn key<T>(
        &mut self,
        name: &'static str,
        form: Form<'_, T>,
        value: &mut T,
        meaning: &'static str,
    ) -> &mut Key {
        let node = self.take(name);
        let is_optional = form.absent.is_some();
        match (&node, form.absent) {
            (Some(node), _) => match (form.read)(node) {
                Ok(read) => *value = read,
                Err(mistake) => self.mistakes.push(mistake),
            },
            (None, Some(absent)) if self.is_reading() => *value = absent,
            (None, _) => {}
        }
        let text = if self.is_reading() { None } else { (form.write)(value) };
        let content = Content::Value { form: form.name, schema: form.schema, text, is_optional };
        self.push(name, meaning, node.map(|node| node.span), content)
    }

    /// States a key that the file must have.
    pub fn required<T>(
        &mut self,
        name: &'static str,
        form: Form<'_, T>,
        value: &mut T,
        meaning: &'static str,
    ) {
        self.key(name, form, value, meaning).is_required = true;
    }

    /// States a table. A missing one is read like an empty one.
    pub fn table(
        &mut self,
        name: &'static str,
        meaning: &'static str,
        keys: impl FnOnce(&mut Table<'_>),
    ) -> &mut Key {
        let node = self.take(name);
        let span = node.as_ref().map(|node| node.span.clone());
        let empty = Node { span: self.span.clone(), item: Item::Table(Vec::new()) };
        let node = self.is_reading().then(|| node.unwrap_or(empty));
        let keys = self.enter(name, node, keys);
        let is_required = keys.iter().any(|key| key.is_required);
        let key = self.push(name, meaning, span, Content::Table(keys));
        key.is_required = is_required;
        key
    }

    /// States a table that may be missing.
    pub fn optional_table<T: Clone>(
        &mut self,
        name: &'static str,
        meaning: &'static str,
        value: &mut Option<T>,
        blank: T,
        mut keys: impl FnMut(&mut Table<'_>, &mut T),
    ) -> &mut Key {
        let node = self.take(name);
        let span = node.as_ref().map(|node| node.span.clone());
        let mut rows = Vec::from_iter(value.take());
        let content = self.rows(name, Arity::Optional, Vec::from_iter(node), &mut rows, blank, &mut keys);
        *value = rows.pop();
        self.push(name, meaning, span, content)
    }

    /// States a list of tables. Each is read into a copy of `blank`.
    pub fn tables<T: Clone>(
        &mut self,
        name: &'static str,
        meaning: &'static str,
        rows: &mut Vec<T>,
        blank: T,
        mut keys: impl FnMut(&mut Table<'_>, &mut T),
    ) -> &mut Key {
        let (span, nodes) = self.take_list(name);
        let content = self.rows(name, Arity::List, nodes, rows, blank, &mut keys);
        self.push(name, meaning, span, content)
    }

    /// States a list of tables that each have one key, which names their kind. `kind_of` returns that of a row.
    pub fn choices<T: Clone>(
        &mut self,
        name: &'static str,
        meaning: &'static str,
        rows: &mut Vec<T>,
        kinds: &[Kind<T>],
        kind_of: fn(&T) -> &str,
        mut keys: impl FnMut(&mut Table<'_>, &mut T),
    ) -> &mut Key {
        let (span, nodes) = self.take_list(name);
        let mut bind = |table: &mut Table<'_>, kind: &Kind<T>, row: &mut T| {
            table.table(kind.name, kind.meaning, |table| keys(table, row)).is_required = false;
        };
        let mut blank = Vec::new();
        let mut described = Vec::new();
        if self.is_reading() {
            rows.clear();
            for node in nodes {
                self.enter(name, Some(node), |table| {
                    let Some(kind) = table.only_kind(kinds) else { return };
                    let mut row = kind.blank.clone();
                    bind(table, kind, &mut row);
                    rows.push(row);
                });
            }
        } else {
            blank = self.enter(name, None, |table| {
                kinds.iter().for_each(|kind| bind(table, kind, &mut kind.blank.clone()));
            });
            for row in rows {
                let kind = kinds.iter().find(|kind| kind.name == kind_of(row)).expect("every kind is listed");
                described.push(self.enter(name, None, |table| bind(table, kind, row)));
            }
        }
        self.push(name, meaning, span, Content::Rows { arity: Arity::Choices, blank, rows: described })
    }

    pub fn is_reading(&self) -> bool {
        self.unread.is_some()
    }

    /// Returns true if the table is being read, and is right so far. Checks across its keys then make sense.
    pub fn is_sound(&self) -> bool {
        self.is_reading()
            && self.mistakes.len() == self.earlier_mistake_count
            && self.keys.iter().all(|key| !key.is_missing())
    }

    /// Returns true if the file has this key.
    pub fn has(&self, name: &str) -> bool {
        self.unread.iter().flatten().any(|entry| entry.key == name)
            || self.keys.iter().any(|key| key.name == name && key.span.is_some())
    }

    /// Returns the place of a stated key's value, or else that of the table.
    pub fn span_of(&self, name: &str) -> Range<usize> {
        let key = self.keys.iter().find(|key| key.name == name);
        key.and_then(|key| key.span.clone()).unwrap_or(self.span.clone())
    }

    /// Records a mistake at a stated key.
    pub fn refuse(&mut self, name: &str, what: impl Into<String>) {
        self.record(Mistake::at(self.span_of(name), what.into()));
    }

    pub fn record(&mut self, mistake: Mistake) {
        self.mistakes.push(mistake);
    }

    fn rows<T: Clone>(
        &mut self,
        name: &'static str,
        arity: Arity,
        nodes: Vec<Node>,
        rows: &mut Vec<T>,
        mut blank: T,
        keys: &mut dyn FnMut(&mut Table<'_>, &mut T),
    ) -> Content {
        if !self.is_reading() {
            let rows = rows.iter_mut().map(|row| self.enter(name, None, |table| keys(table, row))).collect();
            return Content::Rows {
                arity,
                rows,
                blank: self.enter(name, None, |table| keys(table, &mut blank)),
            };
        }
        *rows = vec![blank; nodes.len()];
        for (row, node) in rows.iter_mut().zip(nodes) {
            self.enter(name, Some(node), |table| keys(table, row));
        }
        Content::Rows { arity, blank: Vec::new(), rows: Vec::new() }
    }

    /// Reads an inner table from `node`, or describes it if there is none.
    fn enter(
        &mut self,
        name: &'static str,
        node: Option<Node>,
        keys: impl FnOnce(&mut Table<'_>),
    ) -> Vec<Key> {
        let (span, entries) = match node {
            None => (0..0, None),
            Some(Node { span, item: Item::Table(entries) }) => (span, Some(entries)),
            Some(Node { span, .. }) => {
                self.record(Mistake::at(
                    span,
                    format!("expected a table, as in [{name}] or {name} = {{ ... }}"),
                ));
                return Vec::new();
            }
        };
        let mut table = Table::new(entries, name, span, self.renamed, self.mistakes);
        keys(&mut table);
        table.finish()
    }

    fn only_kind<'k, T>(&mut self, kinds: &'k [Kind<T>]) -> Option<&'k Kind<T>> {
        let list = self.name;
        let mistake = match self.unread.as_deref().expect("the row is being read") {
            [entry] => {
                let is_named = |kind: &&Kind<T>| {
                    entry.key == kind.name || Some(entry.key.as_str()) == self.former_name(kind.name)
                };
                if let Some(kind) = kinds.iter().find(is_named) {
                    return Some(kind);
                }
                let known = Vec::from_iter(kinds.iter().map(|kind| (kind.name, kind.meaning)));
                Mistake::at(entry.key_span.clone(), guess(list, &entry.key, &known).0)
            }
            entries => {
                let names =
                    Vec::from_iter(entries.iter().take(SHOWN_MAX).map(|entry| format!("`{}`", entry.key)));
                let found = if names.is_empty() { "no kind".to_owned() } else { names.join(" and ") };
                let example = kinds[0].name;
                let what = format!(
                    "a [[{list}]] has {found}, but needs exactly one kind, as in {example} = {{ ... }}"
                );
                Mistake::at(self.span.clone(), what)
            }
        };
        self.unread = Some(Vec::new());
        self.record(mistake);
        None
    }

    fn former_name(&self, name: &str) -> Option<&'static str> {
        self.renamed.iter().find(|(_, current)| *current == name).map(|(former, _)| *former)
    }

    fn take(&mut self, name: &str) -> Option<Node> {
        let former = self.former_name(name);
        let is_named = |entry: &mut Entry| entry.key == name || Some(entry.key.as_str()) == former;
        let mut entries = Vec::from_iter(self.unread.as_mut()?.extract_if(.., is_named));
        let taken = entries.pop()?;
        if let Some(other) = entries.pop() {
            let what = format!("`{}` and `{}` are the same key; remove one", other.key, taken.key);
            self.record(Mistake::at(other.key_span, what));
        }
        Some(taken.node)
    }

    fn take_list(&mut self, name: &str) -> (Option<Range<usize>>, Vec<Node>) {
        match self.take(name) {
            None => (None, Vec::new()),
            Some(Node { span, item: Item::List(nodes) }) => (Some(span), nodes),
            Some(Node { span, .. }) => {
                let what = format!(
                    "expected a list of tables; write the heading in double brackets, as in [[{name}]]"
                );
                self.record(Mistake::at(span.clone(), what));
                (Some(span), Vec::new())
            }
        }
    }

    fn push(
        &mut self,
        name: &'static str,
        meaning: &'static str,
        span: Option<Range<usize>>,
        content: Content,
    ) -> &mut Key {
        let former = self.former_name(name);
        self.keys.push_mut(Key::new(name, former, meaning, span, content))
    }

    /// Reports the unknown keys, and the missing ones that none of those was meant to be.
    fn finish(mut self) -> Vec<Key> {
        let Some(unread) = self.unread.take() else { return self.keys };
        let known = Vec::from_iter(self.keys.iter().map(|key| (key.name, key.meaning)));
        let mut meant = Vec::new();
        for entry in unread.into_iter().take(SHOWN_MAX + 1) {
            let what = match self.keys.iter().find(|key| key.has_inner(&entry.key)) {
                Some(outer)
                    if near_miss(&entry.key, &Vec::from_iter(known.iter().map(|key| key.0))).is_none() =>
                {
                    format!("unknown key `{}`; does it belong in [{}]?", entry.key, outer.name)
                }
                _ => {
                    let (what, likely) = guess("key", &entry.key, &known);
                    meant.extend(likely);
                    what
                }
            };
            self.mistakes.push(Mistake::at(entry.key_span, what));
        }
        for key in self.keys.iter().filter(|key| key.is_missing() && !meant.contains(&key.name)) {
            let outer = if self.name.is_empty() { "the file".to_owned() } else { format!("`{}`", self.name) };
            let what = format!("{outer} needs the key `{}`: {}", key.name, key.meaning);
            self.mistakes.push(Mistake::at(self.span.clone(), what));
        }
        self.keys
    }
}

/// Returns the message for an unknown name, and the names that it suggests. `known` has names with their meanings, in
/// which a user's word for the same thing often occurs.
fn guess(noun: &str, name: &str, known: &[(&'static str, &str)]) -> (String, Vec<&'static str>) {
    let names = Vec::from_iter(known.iter().map(|(name, _)| *name));
    let mentions = |text: &str| {
        text.split(|letter: char| !letter.is_alphanumeric())
            .any(|word| word.trim_end_matches('s') == name.trim_end_matches('s'))
    };
    let related = known.iter().filter(|(known, meaning)| mentions(known) || mentions(meaning));
    let likely = match near_miss(name, &names) {
        Some(nearest) => vec![nearest],
        None => related.map(|(name, _)| *name).collect(),
    };
    if (1..=SUGGESTIONS_MAX).contains(&likely.len()) {
        (suggestion(noun, name, &likely), likely)
    } else {
        (unknown(noun, name, &names), Vec::new())
    }
}

const SUGGESTIONS_MAX: usize = 4;
