//! Finds and reads the source files of the repository.

use std::fs;
use std::path::{Path, PathBuf};

use crate::module::SourceFile;

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the folder of each Chronon crate, relative to the root. `src` is the root package's.
pub fn crate_folders() -> Vec<String> {
    let members = entries(&root().join("src")).into_iter().filter(|path| is_crate(path));
    members
        .map(|path| relative(&path, root()))
        .chain(["sim", "sim/testbed", "src"].map(str::to_owned))
        .collect()
}

/// Parses the files of the crate in `folder`, except those that only tests compile.
pub fn product_files(folder: &str) -> Vec<SourceFile> {
    let folder = root().join(folder);
    // Parsing is slow in a debug build, so skip the files whose path shows that they are tests.
    let paths = files_below(&folder, &|path| !is_crate(path) && !path.ends_with("tests"))
        .into_iter()
        .filter(|path| is_rust(path));
    let paths = paths.filter(|path| !path.ends_with("tests.rs"));
    let files = without_tests(paths.map(|path| SourceFile::parse(&relative(&path, &folder), &read(&path))));
    assert!(files.iter().any(|file| file.name == "lib.rs"), "{} has no lib.rs", folder.display());
    files
}

/// Drops the files in `tests/` folders, and those of modules declared under `#[cfg(test)]`.
pub fn without_tests(files: impl IntoIterator<Item = SourceFile>) -> Vec<SourceFile> {
    let mut files: Vec<SourceFile> = files.into_iter().collect();
    let test_modules: Vec<_> = files.iter().flat_map(|file| file.test_modules.clone()).collect();
    files.retain(|file| {
        !file.module.iter().any(|name| name == "tests")
            && !test_modules.iter().any(|module| file.module.starts_with(module))
    });
    files
}

/// Lists all files of the repository, except build output and hidden folders.
pub fn all_files() -> Vec<PathBuf> {
    let is_hidden = |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes()[0] == b'.');
    files_below(root(), &|path| !is_hidden(path) && !path.ends_with("target"))
}

pub fn is_rust(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "rs")
}

pub fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

pub fn relative(path: &Path, folder: &Path) -> String {
    path.strip_prefix(folder).expect("the path is inside the folder").display().to_string()
}

fn is_crate(folder: &Path) -> bool {
    folder.join("Cargo.toml").is_file()
}

/// Lists the files in `folder` and in each subfolder that `enter` accepts.
fn files_below(folder: &Path, enter: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    let (folders, mut files): (Vec<_>, Vec<_>) = entries(folder).into_iter().partition(|path| path.is_dir());
    files.extend(folders.iter().filter(|path| enter(path)).flat_map(|path| files_below(path, enter)));
    files
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> =
        listed.unwrap_or_else(|error| panic!("cannot list {}: {error}", folder.display()));
    paths.sort();
    paths
}
