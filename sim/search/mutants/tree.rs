//! A working copy of the source tree, in which mutants are applied and built.
//!
//! The copy has no symbolic links, so an edit can never reach the original. A link that resolves
//! inside the tree is copied as its target's content. Other links are skipped.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;

use chronon_core::collections::sorted::SortedMap;

use super::process::{Ended, Running};
use super::schemata::Texts;

/// A copy of the source tree, locked until dropped. The files stay on disk, so that later builds
/// are incremental.
pub struct Tree {
    work: PathBuf,
    hash: String,
    _lock: File,
}

/// A Cargo profile of the workspace, chosen by the number of builds that will follow.
#[derive(Clone, Copy, Debug)]
pub(super) enum Profile {
    /// Incremental, for a build per mutant.
    Repeated,
    /// Optimizes in one pass instead of two, for a single build with changes all over the tree.
    Once,
}

impl Profile {
    fn name(self) -> &'static str {
        match self {
            Self::Repeated => "mutants",
            Self::Once => "release",
        }
    }
}

/// File contents by path in the source tree.
type Files = SortedMap<PathBuf, Vec<u8>>;

impl Tree {
    /// Synchronizes the copy in `work` with the tree at `root`, except for `target` and `.git`
    /// folders.
    ///
    /// # Errors
    /// A file cannot be read or written, or another process is using `work`.
    pub fn copy(root: &Path, work: &Path) -> Result<Self, String> {
        let describe = |path: &Path| {
            let path = path.display().to_string();
            move |error: io::Error| format!("{path}: {error}")
        };
        let copy = work.join(COPY);
        fs::create_dir_all(&copy).map_err(describe(&copy))?;
        let lock_path = work.join("lock");
        let lock = File::create(&lock_path).map_err(describe(&lock_path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(format!(
                    "{}: another process is testing mutants in this folder; wait for it to finish",
                    work.display()
                ));
            }
            Err(TryLockError::Error(error)) => return Err(describe(&lock_path)(error)),
        }
        let files = files_below(root)?;
        let there = files_below(&copy)?;
        for path in there.keys().filter(|path| !files.contains_key(*path)) {
            fs::remove_file(copy.join(path)).map_err(describe(path))?;
        }
        let mut hasher = blake3::Hasher::new();
        for (path, content) in &files {
            // An unchanged file keeps its modification time, so Cargo does not rebuild it.
            if there.get(path) != Some(content) {
                write(&copy, path, content)?;
            }
            if affects_verdicts(path) {
                hasher.update(path.as_os_str().as_encoded_bytes()).update(blake3::hash(content).as_bytes());
            }
        }
        let hash = hasher.finalize().to_hex().as_str().to_owned();
        Ok(Self { work: work.to_owned(), hash, _lock: lock })
    }

    /// Returns the hash of the files that affect verdicts. Verdicts are comparable only if it is
    /// equal.
    pub fn hash(&self) -> &str {
        &self.hash
    }

    /// Returns the root of the copy.
    pub fn copied(&self) -> PathBuf {
        self.work.join(COPY)
    }

    /// Returns the folder for logs and temporary files.
    pub(super) fn work(&self) -> &Path {
        &self.work
    }

    /// Builds the simulator with these files replaced. Returns the binary's path or the compiler
    /// error.
    pub(super) fn build(&self, texts: &Texts, stop: &AtomicBool) -> Result<Result<PathBuf, String>, Ended> {
        self.build_as(Profile::Repeated, texts, stop)
    }

    /// Like [`Self::build`], with the given profile.
    pub(super) fn build_as(
        &self,
        profile: Profile,
        texts: &Texts,
        stop: &AtomicBool,
    ) -> Result<Result<PathBuf, String>, Ended> {
        self.with(texts, || self.build_copy(profile.name(), stop)).map_err(Ended::Failed)?
    }

    /// Runs `cargo check` on the crates of the mutants, with these files replaced. Fails with the compiler's output.
    pub(super) fn check(&self, texts: &Texts) -> Result<(), String> {
        let mut cargo = self.cargo("check", &self.work.join("checked"));
        cargo.args(["-p", "chronon-core", "-p", "chronon-db", "-p", "chronon-broker"]);
        cargo.args(["--lib", "--message-format", "short"]);
        let checked = self.with(texts, || cargo.output())?.map_err(|error| format!("cargo: {error}"))?;
        if checked.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&checked.stderr).into_owned())
        }
    }

    /// Replaces these files in the copy, runs `work`, and restores them. The replacements are set aside until the next
    /// call. Those that it needs again keep their modification times, so Cargo does not rebuild their crates.
    fn with<T>(&self, texts: &Texts, work: impl FnOnce() -> T) -> Result<T, String> {
        let copy = self.copied();
        let read = |file: &String| fs::read(copy.join(file)).map_err(|error| format!("{file}: {error}"));
        let originals = texts.keys().map(read).collect::<Result<Vec<_>, _>>()?;
        let aside = self.work.join(ASIDE);
        let describe = |error: io::Error| format!("{}: {error}", aside.display());
        let set_aside = |file: &str| aside.join(blake3::hash(file.as_bytes()).to_hex().as_str());
        for (file, text) in texts {
            if fs::read(set_aside(file)).is_ok_and(|earlier| earlier == text.as_bytes()) {
                fs::rename(set_aside(file), copy.join(file)).map_err(describe)?;
            } else {
                write(&copy, Path::new(file), text.as_bytes())?;
            }
        }
        if aside.exists() {
            fs::remove_dir_all(&aside).map_err(describe)?;
        }
        let done = work();
        fs::create_dir(&aside).map_err(describe)?;
        for (file, original) in texts.keys().zip(originals) {
            fs::rename(copy.join(file), set_aside(file)).map_err(describe)?;
            write(&copy, Path::new(file), &original)?;
        }
        Ok(done)
    }

    fn cargo(&self, verb: &str, target: &Path) -> Command {
        let mut cargo = Command::new("cargo");
        cargo.args([verb, "--quiet", "--locked"]).current_dir(self.copied()).stdin(Stdio::null());
        cargo.env("CARGO_TARGET_DIR", target).env("RUSTFLAGS", ALLOW_LINTS);
        cargo
    }

    fn build_copy(&self, profile: &str, stop: &AtomicBool) -> Result<Result<PathBuf, String>, Ended> {
        let target = self.work.join("target");
        let log = self.work.join("build.log");
        self.drop_half_built(&target)?;
        let errors = File::create(&log).map_err(failed(&log))?;
        let half_built = self.work.join(HALF_BUILT);
        File::create(&half_built).map_err(failed(&half_built))?;
        let mut cargo = self.cargo("build", &target);
        cargo.args(["--profile", profile, "-p", "chronon-sim", "--bin", "chronon-sim"]);
        cargo.stdout(Stdio::null()).stderr(errors);
        let status = Running::start(&mut cargo)?.wait(stop, None)?;
        fs::remove_file(&half_built).map_err(failed(&half_built))?;
        if status.success() {
            return Ok(Ok(target.join(profile).join("chronon-sim")));
        }
        let log = fs::read_to_string(&log).unwrap_or_else(|error| format!("{}: {error}", log.display()));
        let first = log.lines().find(|line| line.starts_with("error")).or(log.lines().next());
        Ok(Err(first.unwrap_or("cargo failed without output").to_owned()))
    }

    /// Removes the output of a killed build. It may mix objects of two trees, which Cargo would
    /// link.
    fn drop_half_built(&self, target: &Path) -> Result<(), Ended> {
        if self.work.join(HALF_BUILT).exists() && target.exists() {
            fs::remove_dir_all(target).map_err(failed(target))?;
        }
        Ok(())
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Ended {
    let path = path.display().to_string();
    move |error| Ended::Failed(format!("{path}: {error}"))
}

/// Returns true for source files, manifests, scenarios and seeds. Mutant files are excluded,
/// because each verdict records the hash of its own mutant.
fn affects_verdicts(path: &Path) -> bool {
    let is_source = path.extension().is_some_and(|extension| extension == "rs");
    let is_run = path.starts_with("scenarios") || path.starts_with("seeds");
    is_source || is_run || path.ends_with("Cargo.toml") || path.ends_with("Cargo.lock")
}

fn write(copy: &Path, path: &Path, content: &[u8]) -> Result<(), String> {
    let path = copy.join(path);
    let folder = path.parent().unwrap_or(copy);
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, content));
    written.map_err(|error| format!("{}: {error}", path.display()))
}

fn files_below(root: &Path) -> Result<Files, String> {
    let mut files = Files::new();
    let real_root = root.canonicalize().map_err(|error| format!("{}: {error}", root.display()))?;
    let mut folders = vec![(PathBuf::new(), false)];
    while let Some((folder, is_linked)) = folders.pop() {
        let here = root.join(&folder);
        let refuse = |error: io::Error| format!("{}: {error}", here.display());
        for entry in fs::read_dir(&here).map_err(refuse)? {
            let entry = entry.map_err(refuse)?;
            let name = entry.file_name();
            let mut kind = entry.file_type().map_err(refuse)?;
            let path = folder.join(&name);
            let is_link = kind.is_symlink();
            // Links below a linked folder are not followed, which rules out cycles.
            if is_link && !is_linked && resolves_inside(&entry.path(), &real_root) {
                kind = fs::metadata(entry.path()).map_err(refuse)?.file_type();
            }
            if kind.is_dir() && !is_left_out(&name) {
                folders.push((path, is_linked || is_link));
            } else if kind.is_file() {
                let content = fs::read(root.join(&path));
                files.insert(path, content.map_err(refuse)?);
            }
        }
    }
    Ok(files)
}

/// Returns true if the link's target exists and belongs to the copied part of the tree.
fn resolves_inside(link: &Path, real_root: &Path) -> bool {
    let Ok(target) = link.canonicalize() else { return false };
    target.strip_prefix(real_root).is_ok_and(|inside| !inside.iter().any(is_left_out))
}

fn is_left_out(name: &OsStr) -> bool {
    LEFT_OUT.iter().any(|left_out| name == *left_out)
}

/// Name of the copy in the work folder.
const COPY: &str = "tree";
/// Name of the folder with the replacements of the last build.
const ASIDE: &str = "planted";
/// A marker file that exists while Cargo is building.
const HALF_BUILT: &str = "half-built";
/// A mutant may leave code unused, which must not fail the build.
const ALLOW_LINTS: &str = "--cap-lints allow";
const LEFT_OUT: [&str; 2] = ["target", ".git"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{HALF_BUILT, Profile, Tree};

    #[test]
    fn links_inside_the_tree_are_copied_as_their_content_and_others_are_skipped() {
        let root = tempfile::tempdir().expect("a folder");
        let work = tempfile::tempdir().expect("a folder");
        for file in ["LICENSE", "proto/a.proto", "wire/lib.rs", "target/built"] {
            super::write(root.path(), file.as_ref(), file.as_bytes()).expect("a file");
        }
        for (link, target) in [
            ("wire/proto", "../proto"),
            ("wire/LICENSE", "../LICENSE"),
            ("proto/cycle", "."),
            ("dangling", "absent"),
            ("output", "target"),
            ("outside", work.path().to_str().expect("UTF-8")),
        ] {
            std::os::unix::fs::symlink(target, root.path().join(link)).expect("a link");
        }
        let copy = Tree::copy(root.path(), work.path()).expect("a copy").copied();
        for (file, text) in [("wire/proto/a.proto", "proto/a.proto"), ("wire/LICENSE", "LICENSE")] {
            assert_eq!(fs::read_to_string(copy.join(file)).expect("a file"), text);
        }
        assert!(!copy.join("wire/proto").is_symlink() && !copy.join("wire/LICENSE").is_symlink());
        for skipped in ["dangling", "output", "outside", "proto/cycle/cycle"] {
            assert!(fs::symlink_metadata(copy.join(skipped)).is_err(), "{skipped}");
        }
    }

    #[test]
    fn the_output_of_a_killed_build_is_removed() {
        let root = tempfile::tempdir().expect("a folder");
        let work = tempfile::tempdir().expect("a folder");
        let tree = Tree::copy(root.path(), work.path()).expect("a copy");
        let target = work.path().join("target");
        let object = target.join(Profile::Repeated.name()).join("object");
        super::write(&target, &object, b"of a tree").expect("a file");
        tree.drop_half_built(&target).expect("nothing to do");
        assert!(object.exists());
        fs::write(work.path().join(HALF_BUILT), "").expect("a file");
        tree.drop_half_built(&target).expect("a clean start");
        assert!(!object.exists());
    }

    #[test]
    fn the_copy_is_the_tree_and_a_file_that_did_not_change_keeps_its_time() {
        let root = tempfile::tempdir().expect("a folder");
        let work = tempfile::tempdir().expect("a folder");
        for (file, text) in [("a.rs", "a"), ("src/b.rs", "b"), ("target/c", "c"), (".git/d", "d")] {
            super::write(root.path(), file.as_ref(), text.as_bytes()).expect("a file");
        }
        let first = Tree::copy(root.path(), work.path()).expect("a copy");
        assert!(Tree::copy(root.path(), work.path()).is_err_and(|error| error.contains("another process")));
        let hash = first.hash().to_owned();
        drop(first);
        let copy = work.path().join("tree");
        let time = || fs::metadata(copy.join("a.rs")).and_then(|data| data.modified()).expect("a time");
        let before = time();
        fs::write(copy.join("src/b.rs"), "planted").expect("a file");
        fs::write(copy.join("left.rs"), "gone from the tree").expect("a file");
        let again = Tree::copy(root.path(), work.path()).expect("a copy");
        assert_eq!((again.hash(), time()), (hash.as_str(), before));
        assert_eq!(fs::read_to_string(copy.join("src/b.rs")).expect("a file"), "b");
        assert!(
            !copy.join("left.rs").exists() && !copy.join("target").exists() && !copy.join(".git").exists()
        );
    }
}
