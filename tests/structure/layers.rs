//! The layers of the core and of the database: a top-level module imports only from strictly lower layers.
//!
//! Every `crate::` path counts, and so does every `super::` path that leaves its top-level module.
//! The names of macros are exempt. So is test code: the node's tests need an application, and only
//! tests may use `std`.

use std::collections::BTreeSet;

use crate::module::{Kind, Mention, SourceFile};
use crate::sources::product_files;

/// The top-level modules of the core and of the database, and their layers.
const LAYERS: [(&str, u8); 17] = [
    ("codec", 0),
    ("collections", 0),
    ("types", 2),
    ("engine", 3),
    ("consensus", 4),
    ("kernel", 5),
    ("demos", 6),
    ("node", 7),
    ("session", 8),
    ("testing", 8),
    ("model", 9),
    ("format", 10),
    ("coordinator", 11),
    ("events", 11),
    ("placement", 11),
    ("catalog", 12),
    ("builtin", 13),
];

/// Imports that the layers would allow but the design does not: the node must run any application.
const BANNED: [(&str, &str); 1] = [("node", "demos")];

fn files() -> Vec<SourceFile> {
    ["src/core", "src/db"].into_iter().flat_map(product_files).collect()
}

#[test]
fn every_module_imports_only_from_lower_layers() {
    assert_eq!(layer_violations(&files()), Vec::<String>::new());
}

#[test]
fn only_tests_use_std() {
    assert_eq!(std_violations(&files()), Vec::<String>::new());
}

#[test]
fn the_table_lists_exactly_the_modules_that_exist() {
    let files = files();
    let modules: BTreeSet<&str> = files
        .iter()
        .filter_map(|file| Some(file.module.first()?.as_str()))
        .filter(|name| *name != "build")
        .collect();
    assert_eq!(modules, LAYERS.iter().map(|(module, _)| *module).collect());
}

fn layer_violations(files: &[SourceFile]) -> Vec<String> {
    let macros: BTreeSet<&String> = files.iter().flat_map(|file| &file.macros).collect();
    let is_macro = |mention: &Mention| {
        mention.kind == Kind::MacroCall
            || mention.target().is_some_and(|target| target.len() == 1 && macros.contains(&target[0]))
    };
    let mut found = Vec::new();
    for file in files {
        for mention in file.mentions.iter().filter(|mention| !is_macro(mention)) {
            if let Some(reason) = violation(mention) {
                found.push(format!("{}: {}: {reason}", file.name, mention.text()));
            }
        }
    }
    found.dedup();
    found
}

/// Returns the rule that a path breaks, if any.
fn violation(mention: &Mention) -> Option<String> {
    if mention.target().is_some_and(|target| target.is_empty()) {
        return Some("another name for the crate would hide paths from this test".to_owned());
    }
    // The crate's root only declares and re-exports modules.
    let from = mention.module.first()?.as_str();
    let target = mention.target()?;
    let to = target[0].as_str();
    if from == to {
        let demos = mention.module.get(1).zip(target.get(1)).filter(|_| from == "demos");
        let (one, other) = demos.filter(|(one, other)| one != other)?;
        return Some(format!("demo `{one}` may not import from demo `{other}`"));
    }
    let Some(from_layer) = layer_of(from) else { return Some(format!("`{from}` is not in LAYERS")) };
    let Some(to_layer) = layer_of(to) else {
        return Some(format!("`{to}` is not in LAYERS; import an item from the module that defines it"));
    };
    if to_layer >= from_layer {
        return Some(format!(
            "`{from}` in layer {from_layer} may not import from `{to}` in layer {to_layer}"
        ));
    }
    BANNED.contains(&(from, to)).then(|| format!("`{from}` may not import from `{to}`"))
}

fn layer_of(module: &str) -> Option<u8> {
    LAYERS.iter().find(|(name, _)| *name == module).map(|(_, layer)| *layer)
}

fn std_violations(files: &[SourceFile]) -> Vec<String> {
    let mut found = Vec::new();
    for file in files {
        let uses = file.mentions.iter().filter(|mention| mention.segments.iter().any(|name| name == "std"));
        found.extend(
            uses.map(|mention| format!("{}: {}: only tests may use `std`", file.name, mention.text())),
        );
    }
    found
}

mod planted {
    //! Checks the rules against deliberate violations.

    use super::{layer_violations, std_violations};
    use crate::module::SourceFile;
    use crate::sources::without_tests;

    fn violations(name: &str, source: &str) -> Vec<String> {
        layer_violations(&[SourceFile::parse(name, source)])
    }

    #[test]
    fn an_import_from_a_higher_layer_is_caught() {
        assert_eq!(
            violations("types/entry.rs", "use crate::codec::ByteReader;\nuse crate::engine::DiskOp;\n"),
            [
                "types/entry.rs: crate::engine::DiskOp: `types` in layer 2 may not import from `engine` in layer 3"
            ]
        );
    }

    #[test]
    fn an_import_from_the_same_layer_is_caught() {
        assert_eq!(violations("demos/bank/mod.rs", "use crate::demos::register::Registers;").len(), 1);
        assert_eq!(violations("demos/bank/mod.rs", "use crate::events::Events;").len(), 1);
        assert_eq!(violations("node/mod.rs", "use crate::builtin::Builtin;").len(), 1);
    }

    #[test]
    fn the_node_imports_no_application() {
        assert_eq!(
            violations("node/mod.rs", "use crate::demos::bank::Bank;"),
            ["node/mod.rs: crate::demos::bank::Bank: `node` may not import from `demos`"]
        );
    }

    #[test]
    fn paths_are_found_in_every_position() {
        let sources = [
            "fn f() { let x = crate::node::Node::new(); }",
            "use crate::{codec, kernel::{Command}};",
            "use crate::{codec as c, node as n};",
            "fn f<T>() where T: crate::kernel::ChrApplication {}",
            "fn f() -> Vec<crate::node::Input> { Vec::<crate::types::Op>::new() }",
            "use super::super::node::Node;",
            "use super::super::{codec::encode, node::{Node}};",
            "mod inner { use super::super::super::node::Node; }",
            "pub(in crate::kernel) fn f() {}",
            "#[cfg(test)] mod tests {} use crate::node::Node;",
            "use crate::*;",
            "use crate::Node;",
            "use crate as c;",
            "extern crate self as c;",
            "const C: char = '\"'; use crate::node::Node; const D: char = '\"';",
            "const C: &str = r#\"\"\"#; use crate::node::Node;",
            "fn f() { assert!(matches!(x, [Some(crate::node::Input::Timeout)])); }",
            "fn f<'a>() { assert!(crate::node::LIMIT != g::<'a>()); }",
            "fn f() { m!(Vec::<super::super::node::Node>::new() => $); }",
            "m! { use crate::{codec, node::Node}; }",
            "macro_rules! m { () => { crate::node::Node } }",
            "#[error(\"{}\", crate::node::LIMIT)] struct E;",
        ];
        for source in sources {
            assert_eq!(violations("engine/journal.rs", source).len(), 1, "{source}");
        }
        let group = "use crate::{codec, kernel::{Command, Outcome}};";
        assert_eq!(violations("engine/journal.rs", group).len(), 2);
    }

    #[test]
    fn text_that_is_not_an_upward_import_is_allowed() {
        let sources = [
            "use crate::types::{Op, View}; use super::disk::DiskOp; use self::x::Y;",
            "// use crate::node::Node;\n/* crate::node::Node /* nested */ crate::node */",
            "/// See [`crate::node::Node::step`].\nfn f() {}",
            "const C: &str = \"crate::node::Node\"; const D: &str = r#\"crate::node\"#;",
            "crate::notation_text!(X);",
            "m!(crate::notation_text!(X));",
            "macro_rules! m { () => { $crate::node::Node } }",
            "macro_rules! m { () => {} } use crate::m;",
            "mod inner { use super::super::DiskOp; }",
            "pub(crate) fn f<'a>(x: &'a u8) {}",
            "#[cfg(test)] mod tests { use crate::node::Node; }",
            "impl X { #[cfg(test)] fn f(node: crate::node::Node) {} }",
        ];
        for source in sources {
            assert_eq!(violations("engine/journal.rs", source), Vec::<String>::new(), "{source}");
        }
    }

    #[test]
    fn std_is_caught_outside_tests_and_allowed_inside() {
        let count = |name, source| std_violations(&without_tests([SourceFile::parse(name, source)])).len();
        assert_eq!(count("codec/mod.rs", "extern crate std;"), 1);
        assert_eq!(count("codec/mod.rs", "fn f() { std::mem::drop(1); }"), 1);
        assert_eq!(count("codec/mod.rs", "fn f() { assert!(::std::vec![1].is_empty()); }"), 1);
        assert_eq!(count("codec/mod.rs", "#[cfg(test)] mod tests { use std::vec; }\nuse std::vec;"), 1);
        assert_eq!(
            count("codec/mod.rs", "#[cfg(test)]\n#[path = \"x.rs\"]\nmod tests { fn f() { std::vec![] } }"),
            0
        );
        assert_eq!(count("codec/mod.rs", "#[cfg(test)] extern crate std;"), 0);
        assert_eq!(count("codec/tests.rs", "use std::vec;"), 0);
        assert_eq!(count("codec/tests/frames.rs", "use std::vec;"), 0);
    }
}
