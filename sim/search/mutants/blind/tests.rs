//! Tests of the sites, the draw and the runs, on small trees and with scripts as simulators.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::AtomicBool;

use chronon_core::collections::sorted::SortedSet;
use tempfile::TempDir;

use super::draw::draw;
use super::instrument::{REACH_VARIABLE, REACHED, instrumented};
use super::runner::{Baseline, Failure, Runner, Subject};
use super::sites::{Site, all_sites};
use super::verdict::{Outcome, Score, Verdict, reaching};
use crate::search::mutants::process::Ended;
use crate::search::mutants::schemata::MUTANT_VARIABLE;

const CORE: &str = "src/core/lib.rs";

/// Returns a tree with these files and an empty broker, and its sites.
fn tree(files: &[(&str, &str)]) -> (TempDir, Vec<Site>) {
    let root = tempfile::tempdir().expect("a folder");
    for (file, text) in [("src/db/lib.rs", ""), ("src/broker/lib.rs", "")].iter().chain(files) {
        let path = root.path().join(file);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, text).expect("a file");
    }
    let sites = all_sites(root.path()).expect("sites");
    (root, sites)
}

fn changes(source: &str) -> Vec<String> {
    tree(&[(CORE, source)]).1.into_iter().map(|site| site.change).collect()
}

#[test]
fn comparisons_statements_and_added_numbers_are_sites() {
    let source = "fn f(v: Vec<u8>) -> bool {
        let n = v.iter().filter(|x| **x | 4 != 0).collect::<Vec<_>>().len().saturating_sub(2);
        if let A { b } = c && !ok(n + 1 <= b) { return false; }
        g(7)?;
        true
    }";
    let expected = [
        "`!=` becomes `==` in `**x | 4 != 0`",
        "`2` becomes `1` in `saturating_sub(2)`",
        "`1` becomes `0` in `+ 1`",
        "`<=` becomes `>` in `n + 1 <= b`",
        "`<=` becomes `<` in `n + 1 <= b`",
        "drops `return false;`",
        "drops `g(7)?;`",
    ];
    assert_eq!(changes(source), expected);
}

#[test]
fn tests_macros_text_marks_and_constants_have_no_sites() {
    for source in [
        "#[cfg(test)] mod absent;",
        "#[cfg(test)] mod tests { fn f() { g(); } }",
        "impl A { #[cfg(test)] fn f() { g(); } }",
        "macro_rules! m { () => { fn f() { g(); } } }",
        "fn f() { assert!(a < b + 1); }",
        "impl fmt::Display for A { fn fmt() { g(); } }",
        "fn f() { ctx.marks.hit(Mark::A); if a < b { marks.hit_raft(RaftMark::B); } }",
        "const fn f() -> u8 { A + 1 } const B: bool = { A < 3 };",
        "fn f() -> u8 { const A: u8 = B + 1; const { A + 1 } }",
    ] {
        assert_eq!(changes(source), Vec::<String>::new(), "{source}");
    }
    assert_eq!(changes("fn f() { if a == b { g(); marks.hit(Mark::A); } }").len(), 2);
}

#[test]
fn only_declared_modules_are_searched_and_a_site_is_named_by_its_place() {
    let body = "//! ½\nfn f() {\n    g();\n}";
    let (_root, sites) = tree(&[
        (CORE, "mod a;"),
        ("src/core/a/mod.rs", "pub mod b;\n#[cfg(test)]\nmod tests;"),
        ("src/core/a/b.rs", body),
        ("src/core/a/tests.rs", body),
    ]);
    assert_eq!(sites.iter().map(|site| &site.name).collect::<Vec<_>>(), ["src/core/a/b.rs:3:5:drop"]);
}

#[test]
fn a_draw_is_a_function_of_its_seed_and_favours_no_site() {
    let (_root, sites) = tree(&[(CORE, &"fn f() { g(); }\n".repeat(10))]);
    let drawn = |seed, count| draw(&sites, seed, count, &mut |_| Ok(None)).expect("a draw").mutants;
    assert_eq!(drawn(1, 4), drawn(1, 10)[..4]);
    assert_ne!(drawn(1, 10), drawn(2, 10));
    assert_eq!(SortedSet::from_iter(drawn(1, 10)).len(), 10);
    let firsts: Vec<String> = (0..1000).flat_map(|seed| drawn(seed, 1)).collect();
    for site in &sites {
        let times = firsts.iter().filter(|name| **name == site.name).count();
        assert!((60..140).contains(&times), "{} was drawn {times} times", site.name);
    }
}

#[test]
fn exactly_the_mutants_that_do_not_compile_are_replaced_by_the_next() {
    let (_root, sites) = tree(&[(CORE, &"fn f() { a(); bad(); b(); }\n".repeat(6))]);
    let is_bad = |name: &String| name.ends_with(":15:drop");
    // Like a compiler that stops early, this reports only one error.
    let mut check = |sites: &[&Site]| {
        let bad = sites.iter().find(|site| is_bad(&site.name));
        Ok(bad.map(|site| format!("{CORE}:{}:1: error[E0308]: mismatched types", site.function.start)))
    };
    let mut expected = draw(&sites, 5, 18, &mut |_| Ok(None)).expect("a draw").mutants;
    expected.retain(|name| !is_bad(name));
    let drawn = draw(&sites, 5, 10, &mut check).expect("a draw");
    assert_eq!(drawn.mutants, expected[..10]);
    assert!(!drawn.replaced.is_empty() && drawn.replaced.iter().all(is_bad), "{drawn:?}");
    let too_many = draw(&sites, 5, 13, &mut check);
    assert!(matches!(too_many, Err(Ended::Failed(what)) if what.contains("only 12 mutants")));
    let unexplained = draw(&sites, 5, 1, &mut |_| Ok(Some("error: no linker".to_owned())));
    assert!(matches!(unexplained, Err(Ended::Failed(what)) if what.contains("no linker")));
}

#[test]
fn one_binary_runs_each_nested_mutant_and_reports_the_sites_that_would_differ() {
    let source = "fn main() {
        let mut seen = Vec::new();
        for n in [1, 2, 3] { seen.push(n + 1 < 3); }
        print!(\"{seen:?} {}\", line!());
        if seen.len() > 9 { seen.clear(); }
    }";
    let (root, sites) = tree(&[(CORE, source)]);
    let texts = instrumented(root.path(), &Vec::from_iter(&sites)).expect("texts");
    let file = root.path().join(CORE);
    let program = root.path().join("program");
    fs::write(&file, &texts[CORE]).expect("a file");
    let built = Command::new("rustc").args(["--edition=2024", "-o"]).args([&program, &file]).output();
    let built = built.expect("a compiler");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let run = |variable, value: &str| {
        let output = Command::new(&program).env(variable, value).output().expect("a run");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"))
    };
    let mutated: Vec<String> =
        sites[..4].iter().map(|site| run(MUTANT_VARIABLE, &site.name)[0].clone()).collect();
    assert_eq!(mutated, ["[] 4", "[true, true, false] 4", "[false, true, true] 4", "[true, true, false] 4"]);
    let [printed, reached] = run(REACH_VARIABLE, "1");
    assert_eq!(printed, "[true, false, false] 4");
    let digits = |index| reached.lines().filter(|line| *line == format!("{REACHED}{index}")).count();
    assert_eq!((0..sites.len()).map(digits).collect::<Vec<_>>(), [2, 2, 2, 1, 1, 0, 0]);
    assert!(run(MUTANT_VARIABLE, "other")[1].contains("no mutant `other`"));
}

fn baseline(subject: Subject, steps: u64, reached: &[(usize, u32)]) -> Baseline {
    Baseline {
        subject,
        failure: None,
        steps,
        wall_us: 0,
        traces: vec!["aa".to_owned()],
        reached: reached.to_vec(),
    }
}

#[test]
fn only_passing_runs_that_reach_a_mutant_are_tried_and_three_queues_take_turns() {
    let failure = Failure { kind: "Heals".to_owned(), cause: String::new(), is_limit: false };
    let runs = [
        baseline(Subject::Seed(1), 200, &[(0, 1)]),
        baseline(Subject::Seed(2), 900, &[(0, 9)]),
        baseline(Subject::Seed(3), 100, &[(0, 1)]),
        baseline(Subject::Seed(4), 1, &[(1, 9)]),
        Baseline { failure: Some(failure), ..baseline(Subject::Seed(5), 1, &[(0, 9)]) },
        baseline(Subject::Scenario("a.toml".to_owned()), 5000, &[(0, 1)]),
    ];
    let order: Vec<String> = reaching(&runs, 0).iter().map(|run| run.subject.to_string()).collect();
    assert_eq!(order, ["seed 3", "a.toml", "seed 2", "seed 1"]);
}

#[test]
fn a_verdict_tells_failures_limits_survivors_and_unreached_mutants_apart() {
    let (root, sites) = tree(&[(CORE, "fn f() { g(); }")]);
    let program = root.path().join("program");
    let stop = AtomicBool::new(false);
    let runner = Runner {
        program: program.clone(),
        root: root.path().to_owned(),
        work: root.path(),
        job: 0,
        stop: &stop,
    };
    let runs = [1, 2, 3].map(|seed| baseline(Subject::Seed(seed), seed, &[(0, 1)]));
    let judge = |script: &str, index| {
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).expect("a file");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("a program");
        Verdict::of(&runner, (index, &sites[0]), true, &runs, 2)
    };
    let result = crate::search::mutants::trial::tests::run;
    let second_fails = format!("if [ $3 = 2 ]; then {}else {}fi", result(2, 10), result(1, 0));
    let mut score = Score::default();
    for (script, index, outcome, count) in [
        (result(1, 0).as_str(), 0, Outcome::Survived, 2),
        (&second_fails, 0, Outcome::Found, 2),
        (&result(1, 15), 0, Outcome::Limit, 1),
        ("kill -s XCPU $$", 0, Outcome::Limit, 1),
        ("echo memory allocation of 9 bytes failed >&2; kill -s ABRT $$", 0, Outcome::Limit, 1),
        ("exit 101", 1, Outcome::Unreached, 0),
    ] {
        let verdict = judge(script, index).expect("a verdict");
        assert_eq!((verdict.outcome, verdict.runs), (outcome, count), "{script}");
        score.add(&verdict);
        score.add(&Verdict { drawn: false, ..verdict });
    }
    assert_eq!(score, Score { found: 1, limit: 3, survived: 1, unreached: 1 });
    for script in ["kill -s KILL $$", "exit 2", "exit 0"] {
        assert!(
            matches!(judge(script, 0), Err(Ended::Failed(what)) if what.contains("no verdict")),
            "{script}"
        );
    }
}
