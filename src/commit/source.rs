//! Finds the commit of a package in a variable, in Cargo's record, or in git.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of a package.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) name: String,
    /// Existing files, of which at least one changes or disappears when the commit changes.
    pub(crate) watched: Vec<PathBuf>,
}

/// Returns the commit of the package in the folder `package`. A non-blank `given` overrides it.
pub(crate) fn find(package: &Path, given: Option<&str>) -> Commit {
    let fixed = |name: &str| Commit { name: name.to_owned(), watched: Vec::new() };
    let given = given.map(str::trim).filter(|given| !given.is_empty()).map(fixed);
    given.or_else(|| packaged(package)).or_else(|| checked_out(package)).unwrap_or_else(|| fixed("unknown"))
}

/// Reads the record that `cargo package` writes: `{"git": {"sha1": "…", "dirty": true}, …}`. A JSON
/// library would be compiled a second time, for the host, to read these two fields.
fn packaged(package: &Path) -> Option<Commit> {
    let path = package.join(".cargo_vcs_info.json");
    let record: String = fs::read_to_string(&path).ok()?.split_whitespace().collect();
    let (_, hash) = record.split_once(r#""sha1":""#)?;
    Some(Commit { name: name(hash, record.contains(r#""dirty":true"#))?, watched: vec![path] })
}

fn checked_out(package: &Path) -> Option<Commit> {
    // Sources that were merely unpacked inside another repository must not take its commit.
    git(package, &["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let hash = git(package, &["rev-parse", "HEAD"])?;
    let is_dirty = !git(package, &["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    let file = |name: &str| {
        let path = package.join(git(package, &["rev-parse", "--git-path", name])?);
        path.is_file().then_some(path)
    };
    let mut watched: Vec<PathBuf> = file("HEAD").into_iter().collect();
    if let Some(branch) = git(package, &["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed branch has no file until its next commit, which also changes the log or index.
        watched.extend([branch.as_str(), "logs/HEAD", "index"].into_iter().find_map(file));
    }
    Some(Commit { name: name(&hash, is_dirty)?, watched })
}

fn name(hash: &str, is_dirty: bool) -> Option<String> {
    let digits = hash.get(..DIGITS).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(format!("{digits}{}", if is_dirty { "-dirty" } else { "" }))
}

/// Runs git in `folder` and returns its trimmed output. Returns `None` if git is missing or fails.
pub(crate) fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // A git hook that starts the build sets these for its own repository.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        command.env_remove(variable);
    }
    let output = command.current_dir(folder).arg("--no-optional-locks").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The length of an abbreviated hash.
const DIGITS: usize = 12;
