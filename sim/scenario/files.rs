//! Finds scenario files: lists a folder, and follows the former paths of moved files.
//!
//! A folder may hold an index, `scenarios.index`, in TOML and of at most 1 MiB:
//!
//! ```toml
//! folders = ["consensus"] # subfolders whose scenarios run with this folder's
//!
//! [moved]
//! "15-late-acks.toml" = "consensus/late-acks.toml"
//! ```
//!
//! Paths in an index stay inside its folder. An existing file always wins over a `moved` entry.
//! Indexes do not nest: each lookup reads one index.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use chronon_core::collections::sorted::Order as _;
use chronon_testbed::dialect::Mistake;
use toml::Spanned;

/// The content of a folder's index. A folder without one has the empty default.
#[derive(Debug, Default, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Index {
    folders: Vec<Spanned<PathBuf>>,
    /// Current path by former file name.
    moved: BTreeMap<String, Spanned<PathBuf>>,
}

/// Returns the scenario files that `path` stands for, sorted.
///
/// A file stands for itself, and the former path of a moved file for its current path. A folder
/// stands for its `.toml` files and those of the subfolders that its `scenarios.index` lists.
///
/// # Errors
/// The path does not exist, the folder has no scenarios, or its index is invalid.
pub fn files_of(path: &Path) -> Result<Vec<PathBuf>, String> {
    let path = current_path(path)?;
    if !fs::metadata(&path).map_err(with_path(&path))?.is_dir() {
        return Ok(vec![path]);
    }
    let mut files = toml_files(&path)?;
    for folder in Index::read(&path)?.folders {
        files.extend(toml_files(&path.join(folder.get_ref()))?);
    }
    files.order();
    files.dedup();
    if files.is_empty() {
        return Err(format!("{}: no scenario (*.toml) in this directory", path.display()));
    }
    Ok(files)
}

/// Returns the current path of a moved scenario. Returns any other path unchanged.
pub(crate) fn current_path(path: &Path) -> Result<PathBuf, String> {
    let is_missing = fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    if is_missing
        && let (Some(folder), Some(name)) = (path.parent(), path.file_name().and_then(|name| name.to_str()))
        && let Some(moved) = Index::read(folder)?.moved.get(name)
    {
        return Ok(folder.join(moved.get_ref()));
    }
    Ok(path.to_owned())
}

/// Returns the `.toml` files directly in `folder`, in no particular order.
pub(crate) fn toml_files(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(with_path(folder))? {
        let file = entry.map_err(with_path(folder))?.path();
        if file.extension().is_some_and(|extension| extension == "toml") {
            files.push(file);
        }
    }
    Ok(files)
}

impl Index {
    fn read(folder: &Path) -> Result<Self, String> {
        let path = folder.join(INDEX);
        let text = match chronon_text::read_text(&path, INDEX_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(with_path(&path))?,
        };
        Self::parse(&text).map_err(|error| error.show(&path.display().to_string(), &text))
    }

    fn parse(text: &str) -> Result<Self, Mistake> {
        let index: Self = toml::from_str(text).map_err(|error| Mistake::of_toml(&error, text))?;
        for path in index.folders.iter().chain(index.moved.values()) {
            if !path.get_ref().components().all(|part| matches!(part, Component::Normal(_))) {
                let what =
                    "the path must be relative to the scenario index file's folder, without `.` or `..`";
                return Err(Mistake::at(path.span(), what.to_owned()));
            }
        }
        Ok(index)
    }
}

fn with_path(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// File name of an index. It does not end in `.toml`, so it is never taken for a scenario.
const INDEX: &str = "scenarios.index";
const INDEX_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::{INDEX, Index, files_of};
    use crate::scenario::Scenario;
    use crate::standard;

    fn load(path: &Path) -> Result<Scenario, String> {
        Scenario::load(path, standard::simulation().kinds())
    }

    /// Creates a folder with scenarios that are named after their paths.
    fn folder_with(files: &[&str]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a folder");
        for file in files {
            let path = folder.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
            fs::write(path, format!("name = '{file}'\nlength = '1s'\n[cluster]\nnodes = 1\n"))
                .expect("a file");
        }
        folder
    }

    fn repository() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios")
    }

    #[test]
    fn a_folder_includes_only_the_subfolders_that_its_index_lists() {
        let folder = folder_with(&["b.toml", "a/c.toml", "other/d.toml"]);
        let root = folder.path();
        assert_eq!(files_of(root), Ok(vec![root.join("b.toml")]));
        fs::write(root.join(INDEX), "folders = ['a']").expect("a file");
        assert_eq!(files_of(root), Ok(vec![root.join("a/c.toml"), root.join("b.toml")]));
        assert_eq!(files_of(&root.join("a")), Ok(vec![root.join("a/c.toml")]));
    }

    #[test]
    fn a_former_path_loads_the_moved_file_unless_a_file_has_that_path() {
        let folder = folder_with(&["a/new.toml", "own.toml"]);
        let root = folder.path();
        let index = "[moved]\n'old.toml' = 'a/new.toml'\n'own.toml' = 'a/new.toml'";
        fs::write(root.join(INDEX), index).expect("a file");
        let name = |file| load(&root.join(file)).map(|scenario| scenario.name);
        assert_eq!(name("old.toml").as_deref(), Ok("a/new.toml"));
        assert_eq!(files_of(&root.join("old.toml")), Ok(vec![root.join("a/new.toml")]));
        assert_eq!(name("own.toml").as_deref(), Ok("own.toml"));
        let error = name("absent.toml").expect_err("no such file");
        assert!(error.contains("absent.toml: No such file"), "{error}");
    }

    #[test]
    fn an_invalid_index_is_refused() {
        let folder = folder_with(&["a.toml"]);
        for (index, expected) in [
            ("folder = []", "scenarios.index:1:1: unknown key `folder`"),
            ("folders = ['../a']", "scenarios.index:1:12: the path must be relative"),
            ("moved = { a = '/a' }", "scenarios.index:1:15: the path must be relative"),
            ("folders = ['absent']", "absent: No such file"),
        ] {
            fs::write(folder.path().join(INDEX), index).expect("a file");
            let error = files_of(folder.path()).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn every_former_path_of_the_repository_loads_and_runs_with_the_same_folder() {
        // The count and the CRC-32C of each folder's sorted, concatenated file names at commit
        // a5add91. They include every scenario of release 729db8d.
        for (folder, count, checksum) in
            [("", 131, 0x95f2_eb81), ("crashes", 10, 0xe415_8f0a), ("days", 3, 0x8d5a_dfc6)]
        {
            let folder = repository().join(folder);
            let moved = Index::read(&folder).expect("an index").moved;
            let listed = files_of(&folder).expect("files");
            let names: String = moved.keys().map(String::as_str).collect();
            assert_eq!((moved.len(), crc32c::crc32c(names.as_bytes())), (count, checksum));
            for (former, current) in moved {
                load(&folder.join(&former)).unwrap_or_else(|error| panic!("{error}"));
                assert!(listed.contains(&folder.join(current.get_ref())), "{former}");
            }
        }
    }

    #[test]
    fn the_repository_runs_every_subfolder_except_the_long_ones() {
        let listed = files_of(&repository()).expect("files");
        for entry in fs::read_dir(repository()).expect("a folder") {
            let folder = entry.expect("an entry").path();
            let is_included = listed.iter().any(|file| file.starts_with(&folder));
            let is_separate = ["crashes", "days", "scale"].iter().any(|name| folder.ends_with(name));
            assert!(!folder.is_dir() || is_included != is_separate, "{}", folder.display());
        }
    }
}
