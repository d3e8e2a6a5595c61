//! Reads `breaks.txt`, which lists the recorded lines that this version breaks on purpose.

use std::fs;

use crate::programs::Release;

pub const TESTS: [(&str, fn()); 2] =
    [("the_changelog_has_each_break", check_changelog), ("only_listed_lines_are_excused", check_excuses)];

/// The recorded lines of one file that begin alike.
struct Break<'a> {
    /// Words of the changelog's entry.
    quote: &'a str,
    file: &'a str,
    prefix: &'a str,
}

/// Returns the missing lines of an interface that no break explains.
pub fn undeclared(interface: &str, missing: Vec<String>) -> Vec<String> {
    excuse(&parse(&read()), interface, missing)
}

fn excuse(breaks: &[Break<'_>], interface: &str, mut missing: Vec<String>) -> Vec<String> {
    let file = format!("{interface}.txt");
    for Break { prefix, .. } in breaks.iter().filter(|listed| listed.file == file) {
        let count = missing.len();
        missing.retain(|line| !line.starts_with(prefix));
        assert!(missing.len() < count, "`{file}: {prefix}` is not broken; remove it from breaks.txt");
    }
    missing
}

fn read() -> String {
    fs::read_to_string(Release::LAST.file("breaks.txt")).unwrap()
}

fn parse(text: &str) -> Vec<Break<'_>> {
    let mut breaks = Vec::new();
    let mut quote = None;
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(words) = line.strip_prefix("> ") {
            quote = Some(words);
            continue;
        }
        let (file, prefix) = line.split_once(": ").unwrap_or_else(|| panic!("`{line}` is not `FILE: START`"));
        let quote = quote.unwrap_or_else(|| panic!("no line `> WORDS OF THE CHANGELOG` precedes `{line}`"));
        breaks.push(Break { quote, file, prefix });
    }
    breaks
}

fn check_changelog() {
    let changelog = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/CHANGELOG.md")).unwrap();
    let newest = changelog.split("\n## ").nth(1).expect("the changelog has a version");
    for Break { quote, file, .. } in parse(&read()) {
        assert!(newest.contains(quote), "the newest version in CHANGELOG.md lacks `{quote}`");
        assert!(Release::LAST.file(&format!("interfaces/{file}")).exists(), "{file} is not recorded");
    }
}

fn check_excuses() {
    let breaks = parse("> is gone\ncommands.txt: chronon serve --old\njson.txt: chronon");
    let missing = ["chronon serve --old=1", "chronon serve --other"].map(str::to_owned);
    assert_eq!(excuse(&breaks, "commands", missing.into()), ["chronon serve --other"]);
}
