//! The keys of a file with their values, as a saved file, as a list and as a JSON Schema.

use std::fmt::Write;
use std::ops::Range;

use serde::Serialize;
use serde_json::{Map, Value, json};

/// The keys of a whole file.
pub struct Description {
    pub(super) keys: Vec<Key>,
}

/// A key that has been stated.
pub struct Key {
    pub(super) name: &'static str,
    former_name: Option<&'static str>,
    pub(super) meaning: &'static str,
    /// The place of its value in the file that is being read.
    pub(super) span: Option<Range<usize>>,
    content: Content,
    pub(super) is_required: bool,
    is_always_written: bool,
    is_inline: bool,
    /// The default in words.
    usual: Option<&'static str>,
}

pub(super) enum Content {
    Value {
        form: &'static str,
        schema: Value,
        text: Option<String>,
        is_optional: bool,
    },
    Table(Vec<Key>),
    /// `blank` has the defaults of the rows.
    Rows {
        arity: Arity,
        blank: Vec<Key>,
        rows: Vec<Vec<Key>>,
    },
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Arity {
    Optional,
    List,
    /// A list whose rows each have one of the keys.
    Choices,
}

/// A table in the list of keys.
#[derive(Clone, Debug, Serialize)]
pub struct ListedTable {
    /// The heading as a file writes it, such as `[cluster]`.
    pub table: String,
    pub keys: Vec<ListedKey>,
}

#[derive(Clone, Debug, Serialize)]
pub struct ListedKey {
    pub key: &'static str,
    /// The type of its value, or an example.
    pub value: &'static str,
    /// The default: TOML, or words in parentheses. It is empty for a required key.
    pub usual: String,
    pub meaning: String,
}

impl Key {
    pub(super) fn new(
        name: &'static str,
        former_name: Option<&'static str>,
        meaning: &'static str,
        span: Option<Range<usize>>,
        content: Content,
    ) -> Self {
        Self {
            name,
            former_name,
            meaning,
            span,
            content,
            is_required: false,
            is_always_written: false,
            is_inline: false,
            usual: None,
        }
    }

    /// Describes the default in words, for a key whose absence no value stands for.
    pub fn usually(&mut self, words: &'static str) {
        self.usual = Some(words);
    }

    /// Writes the key even if it has its default.
    pub fn always(&mut self) {
        self.is_always_written = true;
    }

    /// Writes the tables on a line each, without headings.
    pub fn inline(&mut self) {
        self.is_inline = true;
    }

    /// A missing table reports its own missing keys.
    pub(super) fn is_missing(&self) -> bool {
        self.is_required && self.span.is_none() && matches!(self.content, Content::Value { .. })
    }

    pub(super) fn has_inner(&self, name: &str) -> bool {
        self.inner().iter().any(|key| key.name == name)
    }

    fn inner(&self) -> &[Self] {
        match &self.content {
            Content::Value { .. } => &[],
            Content::Table(keys) | Content::Rows { blank: keys, .. } => keys,
        }
    }

    fn is_list(&self) -> bool {
        matches!(self.content, Content::Rows { arity: Arity::List | Arity::Choices, .. })
    }

    /// Returns the lines of each of its tables. `usual` is the same key with its defaults.
    fn tables(&self, usual: &Self) -> Vec<Vec<String>> {
        match &self.content {
            Content::Value { .. } => Vec::new(),
            Content::Table(keys) => {
                let lines = lines_of(keys, usual.inner());
                if lines.is_empty() { Vec::new() } else { vec![lines] }
            }
            Content::Rows { blank, rows, .. } => rows.iter().map(|row| lines_of(row, blank)).collect(),
        }
    }

    /// Returns its value without headings, unless it is the default.
    fn text(&self, usual: &Self) -> Option<String> {
        if let Content::Value { text, is_optional, .. } = &self.content {
            let is_usual = matches!(&usual.content, Content::Value { text: usual, .. } if usual == text);
            let is_needed = !is_usual || *is_optional || self.is_required || self.is_always_written;
            return if is_needed { text.clone() } else { None };
        }
        let mut tables =
            Vec::from_iter(self.tables(usual).iter().map(|lines| format!("{{ {} }}", lines.join(", "))));
        if self.is_list() && !tables.is_empty() {
            return Some(format!("[\n  {},\n]", tables.join(",\n  ")));
        }
        tables.pop()
    }

    /// Returns the default, if some text stands for it.
    fn default_text(&self) -> Option<&str> {
        match &self.content {
            Content::Value { text, is_optional: false, .. } if !self.is_required && self.usual.is_none() => {
                text.as_deref()
            }
            _ => None,
        }
    }

    fn listed(&self, is_choice: bool) -> ListedKey {
        let (value, absence) = match &self.content {
            Content::Value { form, .. } => (*form, "none"),
            Content::Table(_) if is_choice => ("{ at, ... }", "one of these"),
            Content::Table(_) => ("table", "see its keys"),
            Content::Rows { .. } => (if self.is_list() { "tables" } else { "table" }, "none"),
        };
        let usual = match self.default_text() {
            Some(text) => text.to_owned(),
            None if self.is_required => String::new(),
            None => format!("({})", self.usual.unwrap_or(absence)),
        };
        let alias = self.former_name.map(|former| format!(" (alias: {former})")).unwrap_or_default();
        ListedKey { key: self.name, value, usual, meaning: format!("{}{alias}", self.meaning) }
    }

    fn schema(&self) -> Value {
        let mut schema = match &self.content {
            Content::Value { schema, .. } => schema.clone(),
            Content::Table(_) | Content::Rows { .. } => schema_of(self.inner()),
        };
        if let Content::Rows { arity: Arity::Choices, .. } = self.content {
            schema["minProperties"] = 1.into();
            schema["maxProperties"] = 1.into();
        }
        if self.is_list() {
            schema = json!({ "type": "array", "items": schema });
        }
        if let Some(text) = self.default_text() {
            schema["default"] = json!(text.parse::<toml::Value>().expect("a form writes TOML"));
        }
        schema["description"] = self.meaning.into();
        schema
    }
}

impl Description {
    /// Returns the text of a file with the values that differ from those of `usual`.
    pub fn text(&self, usual: &Self) -> String {
        let mut head = String::new();
        let mut sections = String::new();
        for (key, usual) in self.keys.iter().zip(&usual.keys) {
            let name = key.name;
            if key.is_inline || key.inner().is_empty() {
                head.extend(key.text(usual).map(|text| format!("{name} = {text}\n")));
                continue;
            }
            for lines in key.tables(usual) {
                let heading = if key.is_list() { format!("[[{name}]]") } else { format!("[{name}]") };
                writeln!(sections, "\n{}", [vec![heading], lines].concat().join("\n"))
                    .expect("a string takes any text");
            }
        }
        head + &sections
    }

    /// Returns every table with its keys. An inner table follows the one that has it.
    pub fn tables(&self) -> Vec<ListedTable> {
        let mut tables = vec![ListedTable {
            table: "the file".to_owned(),
            keys: self.keys.iter().map(|key| key.listed(false)).collect(),
        }];
        self.keys.iter().for_each(|key| list_tables(key, true, &mut tables));
        tables
    }

    /// Returns a JSON Schema of the names, types and required keys. The reader checks the rest.
    pub fn schema(&self, title: &str) -> Value {
        let mut schema = schema_of(&self.keys);
        schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
        schema["title"] = title.into();
        schema
    }
}

fn lines_of(keys: &[Key], usual: &[Key]) -> Vec<String> {
    let line = |key: &Key| {
        // A key that the defaults lack is written only if it must be.
        let usual = usual.iter().find(|usual| usual.name == key.name).unwrap_or(key);
        Some(format!("{} = {}", key.name, key.text(usual)?))
    };
    keys.iter().filter_map(line).collect()
}

fn list_tables(key: &Key, is_outermost: bool, tables: &mut Vec<ListedTable>) {
    if key.inner().is_empty() {
        return;
    }
    let name = key.name;
    let table = match (is_outermost, key.is_list()) {
        (true, true) => format!("[[{name}]]"),
        (true, false) => format!("[{name}]"),
        (false, true) => format!("{name} = [{{ }}]"),
        (false, false) => format!("{name} = {{ }}"),
    };
    let has_choices = matches!(key.content, Content::Rows { arity: Arity::Choices, .. });
    tables.push(ListedTable { table, keys: key.inner().iter().map(|key| key.listed(has_choices)).collect() });
    key.inner().iter().for_each(|key| list_tables(key, false, tables));
}

fn schema_of(keys: &[Key]) -> Value {
    let mut properties = Map::new();
    for key in keys {
        let schema = key.schema();
        if let Some(former_name) = key.former_name {
            let mut former = schema.clone();
            former["description"] = format!("the former name of `{}`", key.name).into();
            former["deprecated"] = true.into();
            properties.insert(former_name.to_owned(), former);
        }
        properties.insert(key.name.to_owned(), schema);
    }
    let required = Vec::from_iter(keys.iter().filter(|key| key.is_required).map(|key| key.name));
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
}
