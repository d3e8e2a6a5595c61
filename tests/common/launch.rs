//! Starts the processes of nodes.
//!
//! The members of a cluster must know each other's ports, so [`LocalCluster`] reserves them across
//! processes. Any other node lets the system choose its ports.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use chronon_lab::local_cluster::LocalCluster;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::folder::{CHRONON, Folder, log_of};
use super::wait::WAIT_MAX;

/// The flags of `serve` that let the system choose the ports for clients.
pub const ANY_PORTS: [&str; 3] = ["--requests=127.0.0.1:0", "--http=127.0.0.1:0", "--grpc=127.0.0.1:0"];

/// A child process that is killed on drop.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot stop process {}: {error}", self.0.id());
        }
    }
}

/// Returns a cluster that is neither formatted nor started.
pub fn nodes(folder: &Folder, size: u16) -> LocalCluster {
    nodes_of(Path::new(CHRONON), folder.path(), size)
}

/// Like [`nodes`], for any program and directory.
pub fn nodes_of(program: &Path, directory: &Path, size: u16) -> LocalCluster {
    raise_open_file_limit();
    LocalCluster::at(program, directory, size).unwrap()
}

/// Formats and starts all nodes, and waits until they are ready.
pub fn started(mut cluster: LocalCluster) -> LocalCluster {
    cluster.format_all().unwrap();
    start_nodes(&mut cluster);
    cluster
}

/// Starts three nodes and waits until they are ready.
pub fn cluster_of_three(folder: &Folder) -> LocalCluster {
    started(nodes(folder, 3))
}

/// Starts the nodes that are not running, and waits until all are ready. Fails if one exits.
pub fn start_nodes(cluster: &mut LocalCluster) {
    cluster.start_all().unwrap();
    let start = Instant::now();
    while let Err(error) = cluster.wait_ready(Duration::from_secs(1)) {
        for index in 0..cluster.size() {
            assert_eq!(cluster.ended(index), None, "{}", log_of(cluster, index));
        }
        assert!(start.elapsed() < WAIT_MAX, "waited for {WAIT_MAX:?}: {error}");
    }
}

/// Returns the command of a `serve --dev` node whose data directory is `dev` in the folder.
pub fn serve_dev(folder: &Folder, flags: &[&str]) -> Command {
    let mut command = Command::new(CHRONON);
    command.args(["--json", "serve", "--dev", "--data-dir"]).arg(folder.path().join("dev"));
    // By default, `--dev` would take the standard Kafka port from other tests.
    command.args(ANY_PORTS).arg("--kafka=off").args(flags);
    command
}

/// Writes a script that runs the shell command `line` and then `chronon`. Returns its path.
pub fn program_after(folder: &Folder, line: &str) -> PathBuf {
    write_script(folder.path().join("program"), &format!("{line}\nexec '{CHRONON}' \"$@\""))
}

/// Writes an executable shell script, and returns its path.
pub fn write_script(path: PathBuf, body: &str) -> PathBuf {
    // Another process writes the file. If this one did, a child that another test thread is starting
    // could inherit the open file, and running the script would fail with "Text file busy".
    let write = r#"printf '#!/bin/sh\n%s\n' "$1" > "$0""#;
    let status = Command::new("/bin/sh").args(["-c", write]).arg(&path).arg(body).status().unwrap();
    assert!(status.success(), "cannot write {}", path.display());
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    path
}

/// Under `cargo test` all tests share one limit, which is often 1,024, and some open hundreds of
/// connections.
fn raise_open_file_limit() {
    const OPEN_FILES: u64 = 8192;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(OPEN_FILES, |maximum| maximum.min(OPEN_FILES));
    if current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).unwrap();
    }
}
