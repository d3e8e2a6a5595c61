//! Sibling modules do not import each other in a cycle, in any crate.
//!
//! An import by a submodule counts for its parent. A name that the siblings' parent imports or
//! re-exports counts for the module that it comes from. Test code and the names of macros are
//! exempt.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::module::{Kind, Mention, Names, SourceFile};
use crate::sources::{crate_folders, product_files};

/// For each module, the siblings that it imports from.
type Graph = BTreeMap<Names, BTreeSet<Names>>;

#[test]
fn no_crate_has_an_import_cycle_between_sibling_modules() {
    let mut found = Vec::new();
    for folder in crate_folders() {
        found.extend(cycles(&product_files(&folder)).into_iter().map(|cycle| format!("{folder}: {cycle}")));
    }
    assert!(found.is_empty(), "move the shared items into a module of their own:\n{}", found.join("\n"));
}

fn cycles(files: &[SourceFile]) -> Vec<String> {
    let graph = graph(files);
    graph.keys().filter_map(|start| cycle_from(start, &graph)).collect()
}

fn graph(files: &[SourceFile]) -> Graph {
    let modules: BTreeSet<&[String]> = files.iter().map(|file| &file.module[..]).collect();
    let mentions = || files.iter().flat_map(|file| &file.mentions);
    let imports: BTreeMap<Names, Names> = mentions().filter_map(binding).collect();
    let mut graph = Graph::new();
    for mention in mentions().filter(|mention| mention.kind != Kind::MacroCall) {
        let from = &mention.module;
        let Some((depth, mut to)) = mention.target().and_then(|to| Some((fork(from, &to)?, to))) else {
            continue;
        };
        if !modules.contains(&to[..=depth])
            && let Some(origin) = imports.get(&to[..=depth])
        {
            to.clone_from(origin);
        }
        if fork(from, &to) == Some(depth) && modules.contains(&to[..=depth]) {
            graph.entry(from[..=depth].to_vec()).or_default().insert(to[..=depth].to_vec());
        }
    }
    graph
}

/// Returns the path that an import creates, and the path that it stands for.
fn binding(mention: &Mention) -> Option<(Names, Names)> {
    let Kind::Import(name) = &mention.kind else { return None };
    Some(([mention.module.clone(), vec![name.clone()]].concat(), mention.resolve()))
}

/// Returns the depth at which two paths part, or `None` if one contains the other.
fn fork(one: &[String], other: &[String]) -> Option<usize> {
    one.iter().zip(other).position(|(one, other)| one != other)
}

/// Returns a shortest cycle in which `start` sorts first, so that no cycle is reported twice.
fn cycle_from(start: &Names, graph: &Graph) -> Option<String> {
    let mut routes = BTreeMap::from([(start, start.join("::"))]);
    let mut queue = VecDeque::from([start]);
    while let Some(module) = queue.pop_front() {
        for next in graph.get(module).into_iter().flatten().filter(|next| *next >= start) {
            let route = format!("{} -> {}", routes[module], next.join("::"));
            if next == start {
                return Some(route);
            }
            if let Entry::Vacant(entry) = routes.entry(next) {
                entry.insert(route);
                queue.push_back(next);
            }
        }
    }
    None
}

mod planted {
    //! Checks the rule against deliberate violations.

    use crate::module::SourceFile;
    use crate::sources::without_tests;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        super::cycles(&without_tests(files.iter().map(|(name, source)| SourceFile::parse(name, source))))
    }

    #[test]
    fn a_cycle_is_caught_directly_and_through_a_re_export() {
        let direct = [
            ("engine/mod.rs", "mod a; mod b;"),
            ("engine/a.rs", "use super::b::B;"),
            ("engine/b.rs", "use crate::engine::a::A;"),
        ];
        assert_eq!(cycles(&direct), ["engine::a -> engine::b -> engine::a"]);
        let re_exported = [
            ("engine/mod.rs", "mod a; mod b; pub use a::A; pub use b::{self, B};"),
            ("engine/a/mod.rs", ""),
            ("engine/a/deep.rs", "fn f(b: crate::engine::B) {}"),
            ("engine/b.rs", "use crate::engine::A;"),
        ];
        assert_eq!(cycles(&re_exported), ["engine::a -> engine::b -> engine::a"]);
    }

    #[test]
    fn a_cycle_of_three_top_level_modules_is_reported_once() {
        let files = [
            ("lib.rs", "mod a; mod b; mod c; pub use a::A as Renamed;"),
            ("a.rs", "use crate::b;"),
            ("b.rs", "fn f() { assert!(crate::c::holds()); }"),
            ("c.rs", "use crate::Renamed;"),
        ];
        assert_eq!(cycles(&files), ["a -> b -> c -> a"]);
    }

    #[test]
    fn a_chain_and_test_code_are_not_cycles() {
        let files = [
            ("engine/mod.rs", "mod a; mod b; mod c; #[cfg(test)] mod fake;"),
            ("engine/a.rs", "use super::b::B; use super::c::C; use super::Shared;"),
            ("engine/b.rs", "use super::c::C; #[cfg(test)] mod tests { use super::super::a::A; }"),
            ("engine/c.rs", "use crate::types::Op; use super::fake::Fake;"),
            ("engine/fake.rs", "use super::a::A;"),
        ];
        assert_eq!(cycles(&files), Vec::<String>::new());
    }
}
