//! The binary under test, its temporary folders and its logs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronon_lab::local_cluster::LocalCluster;

/// The binary under test.
pub const CHRONON: &str = env!("CARGO_BIN_EXE_chronon");

/// A new folder on a real disk. It is removed with its last clone, unless the test failed.
#[derive(Clone)]
pub struct Folder(Arc<Directory>);

struct Directory(PathBuf);

impl Folder {
    pub fn new(name: &str) -> Self {
        let parent = Path::new(env!("CARGO_TARGET_TMPDIR"));
        std::fs::create_dir_all(parent).unwrap();
        let directory = tempfile::Builder::new().prefix(&format!("{name}-")).tempdir_in(parent).unwrap();
        Self(Arc::new(Directory(directory.keep())))
    }

    pub fn path(&self) -> &Path {
        &self.0.0
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("logs and data are kept in {}", self.0.display());
        } else {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }
}

/// Returns a node's log so far.
pub fn log_of(cluster: &LocalCluster, index: usize) -> String {
    std::fs::read_to_string(cluster.log(index)).unwrap()
}
