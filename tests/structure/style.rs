//! Limits that keep the source readable: the size of folders, and the wording of comments.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::sources::{all_files, is_rust, read, relative, root};

const FOLDER_FILES_MAX: usize = 20;
/// A folder without any such file is a data folder, and has no limit.
const SOURCE_EXTENSIONS: [&str; 4] = ["js", "proto", "py", "rs"];

const QUESTION_PERCENT_LIMIT: usize = 2;
const QUESTION_WORDS: [&str; 14] = [
    "how", "what", "whatever", "when", "whenever", "where", "wherever", "whether", "which", "who", "whoever",
    "whom", "whose", "why",
];

#[test]
fn no_source_folder_has_more_than_20_files() {
    assert_eq!(crowded_folders(&all_files()), Vec::<String>::new(), "split these folders by feature");
}

#[test]
fn under_two_percent_of_comments_open_with_a_question_word() {
    let mut comments = 0;
    let mut questions = Vec::new();
    for path in all_files().iter().filter(|path| is_rust(path)) {
        for (line, text) in comment_openings(&read(path)) {
            comments += 1;
            if opens_with_question_word(text) {
                questions.push(format!("{}:{line}: {text}", relative(path, root())));
            }
        }
    }
    assert!(
        questions.len() * 100 < comments * QUESTION_PERCENT_LIMIT,
        "{}\n{} of {comments} comments open with a question word; start with a noun or a verb",
        questions.join("\n"),
        questions.len()
    );
}

#[test]
fn a_crowded_source_folder_is_caught_and_a_data_folder_is_not() {
    let files = |folder: &str, extension: &str, count: usize| -> Vec<PathBuf> {
        (0..count).map(|number| root().join(format!("{folder}/{number}.{extension}"))).collect()
    };
    let planted = [
        files("src/full", "rs", 20),
        files("src/full/crowded", "rs", 20),
        files("src/full/crowded", "md", 1),
        files("seeds", "toml", 21),
    ];
    assert_eq!(crowded_folders(&planted.concat()), ["src/full/crowded: 21 files"]);
}

#[test]
fn only_the_first_word_of_a_comment_counts() {
    let source =
        "//! What's here.\n/// Returns the node\n/// which leads.\nfn f() {}\n  // However.\n\n// Who leads.";
    let openings = comment_openings(source).into_iter();
    let found: Vec<_> = openings.map(|(line, text)| (line, opens_with_question_word(text))).collect();
    assert_eq!(found, [(1, true), (2, false), (5, false), (7, true)]);
}

fn crowded_folders(files: &[PathBuf]) -> Vec<String> {
    let mut folders: BTreeMap<String, Vec<&PathBuf>> = BTreeMap::new();
    for path in files {
        folders
            .entry(relative(path.parent().expect("a file is in a folder"), root()))
            .or_default()
            .push(path);
    }
    let is_source = |path: &&PathBuf| {
        path.extension().is_some_and(|extension| SOURCE_EXTENSIONS.iter().any(|source| extension == *source))
    };
    folders.retain(|_, files| files.len() > FOLDER_FILES_MAX && files.iter().any(is_source));
    folders.iter().map(|(folder, files)| format!("{folder}: {} files", files.len())).collect()
}

/// Returns the line number and the first line of each comment that starts its line. Consecutive
/// lines with the same marker are one comment.
fn comment_openings(source: &str) -> Vec<(usize, &str)> {
    let mut openings = Vec::new();
    let mut previous = None;
    for (line, text) in (1..).zip(source.lines().map(str::trim)) {
        let marker = ["///", "//!", "//"].into_iter().find(|marker| text.starts_with(marker));
        if let Some(marker) = marker.filter(|_| marker != previous) {
            openings.push((line, text[marker.len()..].trim_start()));
        }
        previous = marker;
    }
    openings
}

fn opens_with_question_word(text: &str) -> bool {
    let word = text.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
    QUESTION_WORDS.contains(&word.to_lowercase().as_str())
}
