//! A cluster of real `chronon` processes on this machine, for benchmarks and tests.
//!
//! Dropping the cluster kills its processes. Methods select a node by its index, from 0; its node
//! id is the index plus 1.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use chronon_client::Connector;
use chronon_core::types::Protocol;
use chronon_server::disk::backend::Backend;
use chronon_wire::status::StatusReport;

/// The processes, ports and directories of a local cluster.
#[derive(Debug)]
pub struct LocalCluster {
    program: PathBuf,
    folder: PathBuf,
    disk: Backend,
    /// The number of initial voters. The remaining nodes are formatted to join later.
    founders: usize,
    /// The arguments of `chronon format` that select the groups.
    format: &'static [&'static str],
    archive: Option<&'static str>,
    protocol: Protocol,
    /// Additional arguments for `chronon format`.
    format_flags: Vec<String>,
    connector: Connector,
    nodes: Vec<LocalNode>,
}

/// One node of the cluster.
#[derive(Debug)]
pub struct LocalNode {
    number: u16,
    requests: SocketAddr,
    peers: SocketAddr,
    http: SocketAddr,
    grpc: SocketAddr,
    raft: SocketAddr,
    /// Additional arguments for `chronon serve`.
    serve_flags: Vec<String>,
    process: Option<Child>,
}

/// A failure to format or start a local cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalClusterError {
    /// An operating system call failed.
    #[error("cannot {what}: {cause}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A node could not be formatted.
    #[error("node {number} was not formatted: {words}")]
    Format {
        /// The node id.
        number: u16,
        /// The error output of `chronon format`.
        words: String,
    },
    /// A node did not become ready.
    #[error("node {number} is not ready after {after:?}: {last}; its log is {}", .log.display())]
    NotReady {
        /// The node id.
        number: u16,
        /// The timeout that expired.
        after: Duration,
        /// The node's last reported state or the last connection error, and the end of its log.
        last: String,
        /// The path of the node's log.
        log: PathBuf,
    },
}

impl LocalCluster {
    /// Formats `size` nodes under `folder`, without starting them. Group 0 runs the bank demo,
    /// group 1 the registers and group 2 the post office.
    ///
    /// # Errors
    /// [`LocalClusterError`] if a directory cannot be formatted or no ports are free.
    pub fn format(program: &Path, folder: &Path, size: u16) -> Result<Self, LocalClusterError> {
        let cluster = Self::at(program, folder, size)?;
        cluster.format_all()?;
        Ok(cluster)
    }

    /// Formats the directories of all nodes.
    ///
    /// # Errors
    /// As for [`LocalCluster::format_node`].
    pub fn format_all(&self) -> Result<(), LocalClusterError> {
        (0..self.size()).try_for_each(|index| self.format_node(index))
    }

    /// Assigns ports to `size` nodes under `folder`, without formatting or starting them.
    ///
    /// # Errors
    /// [`LocalClusterError`] if no ports are free.
    pub fn at(program: &Path, folder: &Path, size: u16) -> Result<Self, LocalClusterError> {
        let first = adjacent_ports(5 * size)?;
        let address = |offset| SocketAddr::from((Ipv4Addr::LOCALHOST, first + offset));
        let node = |number| LocalNode {
            number,
            requests: address(5 * number - 5),
            peers: address(5 * number - 4),
            http: address(5 * number - 3),
            grpc: address(5 * number - 2),
            raft: address(5 * number - 1),
            serve_flags: Vec::new(),
            process: None,
        };
        let nodes: Vec<LocalNode> = (1..=size).map(node).collect();
        let program = program.to_owned();
        let folder = folder.to_owned();
        let disk = Backend::default();
        Ok(Self {
            program,
            folder,
            disk,
            founders: nodes.len(),
            format: &PLAIN,
            archive: None,
            protocol: Protocol::default(),
            format_flags: Vec::new(),
            connector: Connector::default(),
            nodes,
        })
    }

    /// Makes only the first `founders` nodes initial voters. They do not know the other nodes,
    /// which are formatted with `--join`.
    #[must_use]
    pub fn founded_with(mut self, founders: usize) -> Self {
        self.founders = founders;
        self
    }

    /// Selects the groups of the event database: a catalog and three `events` groups.
    #[must_use]
    pub fn for_events(mut self) -> Self {
        self.format = &EVENTS;
        self
    }

    /// Selects the program's default groups.
    #[must_use]
    pub fn with_own_groups(mut self) -> Self {
        self.format = &[];
        self
    }

    /// Gives each group an archive, in the syntax of `chronon format --archive`.
    #[must_use]
    pub fn with_archive(mut self, archive: &'static str) -> Self {
        self.archive = Some(archive);
        self
    }

    /// Selects the consensus protocol of the nodes that are formatted from now on.
    #[must_use]
    pub fn with_consensus(mut self, protocol: Protocol) -> Self {
        self.protocol = protocol;
        self
    }

    /// Adds arguments to `chronon format`.
    #[must_use]
    pub fn with_format_flags(mut self, flags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.format_flags.extend(flags.into_iter().map(Into::into));
        self
    }

    /// Makes every node serve `RaftService` at its [`LocalCluster::raft_address`].
    #[must_use]
    pub fn with_raft_service(mut self) -> Self {
        for node in &mut self.nodes {
            node.serve_flags.push(format!("--raft-listen={}", node.raft));
        }
        self
    }

    /// Adds arguments to a node's `chronon serve`, from its next start on.
    pub fn add_serve_flags(&mut self, index: usize, flags: impl IntoIterator<Item = impl Into<String>>) {
        self.nodes[index].serve_flags.extend(flags.into_iter().map(Into::into));
    }

    /// Removes the arguments that start with `prefix` from a node's `chronon serve`.
    pub fn remove_serve_flags(&mut self, index: usize, prefix: &str) {
        self.nodes[index].serve_flags.retain(|flag| !flag.starts_with(prefix));
    }

    /// Sets the connector with which [`LocalCluster::wait_ready`] reaches the nodes.
    pub fn set_connector(&mut self, connector: Connector) {
        self.connector = connector;
    }

    /// Selects the disk backend.
    #[must_use]
    pub fn on(mut self, disk: Backend) -> Self {
        self.disk = disk;
        self
    }

    /// Returns the number of nodes.
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the requests address of every node.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.requests).collect()
    }

    /// Returns the address on which a node listens for peers.
    pub fn peer_address(&self, index: usize) -> SocketAddr {
        self.nodes[index].peers
    }

    /// Returns a node's HTTP address.
    pub fn http_address(&self, index: usize) -> SocketAddr {
        self.nodes[index].http
    }

    /// Returns a node's gRPC address.
    pub fn grpc_address(&self, index: usize) -> SocketAddr {
        self.nodes[index].grpc
    }

    /// Returns the address that is reserved for a node's `RaftService`.
    pub fn raft_address(&self, index: usize) -> SocketAddr {
        self.nodes[index].raft
    }

    /// Returns a node's data directory.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.folder.join(format!("node-{}", index + 1))
    }

    /// Returns a node's process id, if it was started and not stopped.
    pub fn process(&self, index: usize) -> Option<u32> {
        self.nodes[index].process.as_ref().map(Child::id)
    }

    /// Returns the path of a node's log.
    pub fn log(&self, index: usize) -> PathBuf {
        self.folder.join(format!("node-{}.log", index + 1))
    }

    /// Starts a node.
    ///
    /// # Errors
    /// [`LocalClusterError::Io`] if the process cannot be started.
    pub fn start(&mut self, index: usize) -> Result<(), LocalClusterError> {
        let io = |cause| LocalClusterError::Io { what: format!("start node {}", index + 1), cause };
        let log = File::options().create(true).append(true).open(self.log(index)).map_err(io)?;
        let founders = self.nodes.iter().take(self.founders);
        let peers: Vec<String> = founders.map(|node| format!("{}={}", node.number, node.peers)).collect();
        let disk = self.disk.to_string();
        let node = &mut self.nodes[index];
        let child = Command::new(&self.program)
            .args(["serve", "--cluster", CLUSTER, "--node", &node.number.to_string()])
            .arg("--data-dir")
            .arg(self.folder.join(format!("node-{}", node.number)))
            .args(["--requests", &node.requests.to_string(), "--peers-listen", &node.peers.to_string()])
            .args(["--http", &node.http.to_string(), "--peers", &peers.join(","), "--disk", &disk])
            .args(["--grpc", &node.grpc.to_string(), "--webhooks", "http://127.0.0.1:*/"])
            .args(&node.serve_flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(io)?;
        node.process = Some(child);
        Ok(())
    }

    /// Starts every node that is not running.
    ///
    /// # Errors
    /// As for [`LocalCluster::start`].
    pub fn start_all(&mut self) -> Result<(), LocalClusterError> {
        for index in 0..self.size() {
            if self.nodes[index].process.is_none() {
                self.start(index)?;
            }
        }
        Ok(())
    }

    /// Kills a node with `SIGKILL`.
    pub fn kill(&mut self, index: usize) {
        if let Some(mut child) = self.nodes[index].process.take() {
            // The kill fails if the process has already exited. It must be reaped either way.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends a node `SIGTERM` and waits for it. Returns its exit status, or `None` if it was not
    /// running.
    ///
    /// # Errors
    /// [`LocalClusterError::Io`] if the signal or the wait fails.
    pub fn terminate(&mut self, index: usize) -> Result<Option<ExitStatus>, LocalClusterError> {
        let Some(mut child) = self.nodes[index].process.take() else { return Ok(None) };
        let io = |cause| LocalClusterError::Io { what: format!("stop node {}", index + 1), cause };
        kill_process(Pid::from_child(&child), Signal::TERM).map_err(|error| io(error.into()))?;
        child.wait().map(Some).map_err(io)
    }

    /// Returns the exit status of a node that exited on its own. Returns `None` if it is running,
    /// was never started, or was killed.
    pub fn ended(&mut self, index: usize) -> Option<ExitStatus> {
        self.nodes[index].process.as_mut().and_then(|child| child.try_wait().ok().flatten())
    }

    /// Waits until all nodes report that they are ready, for at most `patience`.
    ///
    /// # Errors
    /// [`LocalClusterError::NotReady`], which names the log of the first node that is not ready.
    pub fn wait_ready(&self, patience: Duration) -> Result<Vec<StatusReport>, LocalClusterError> {
        let start = Instant::now();
        let mut reports = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            loop {
                let last = match self.connector.status(node.requests, Duration::from_secs(1)) {
                    Ok(report) if report.ready => {
                        reports.push(report);
                        break;
                    }
                    Ok(report) => format!("its phase is {}", report.phase),
                    Err(error) => error.to_string(),
                };
                if start.elapsed() > patience {
                    let log = self.log(index);
                    let last = format!("{last}; {}", describe_end_of(&log));
                    return Err(LocalClusterError::NotReady {
                        number: node.number,
                        after: patience,
                        last,
                        log,
                    });
                }
                thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(reports)
    }

    /// Formats a node's directory, which must be empty or not exist.
    ///
    /// # Errors
    /// [`LocalClusterError::Format`] with the error output of `chronon format`.
    pub fn format_node(&self, index: usize) -> Result<(), LocalClusterError> {
        let node = &self.nodes[index];
        let founders = self.nodes.iter().take(self.founders);
        let voters: Vec<String> = founders.map(|node| node.number.to_string()).collect();
        let join = (index >= self.founders).then_some("--join");
        let output = Command::new(&self.program)
            .args([
                "format",
                "--cluster",
                CLUSTER,
                "--node",
                &node.number.to_string(),
                "--voters",
                &voters.join(","),
            ])
            .args(join)
            .args(self.format)
            // The program may be of a release that lacks the flag.
            .args((self.protocol != Protocol::Vsr).then(|| format!("--consensus={}", self.protocol)))
            .args(&self.format_flags)
            .args(self.archive.map(|archive| format!("--archive={archive}")))
            .arg("--data-dir")
            .arg(self.folder.join(format!("node-{}", node.number)))
            .output()
            .map_err(|cause| LocalClusterError::Io {
                what: format!("run {}", self.program.display()),
                cause,
            })?;
        if output.status.success() {
            return Ok(());
        }
        let words = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(LocalClusterError::Format { number: node.number, words })
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for index in 0..self.size() {
            self.kill(index);
        }
    }
}

/// Quotes the last line of a log, which has the cause if its node has exited.
fn describe_end_of(log: &Path) -> String {
    match std::fs::read(log) {
        Ok(bytes) => {
            let text = String::from_utf8_lossy(&bytes);
            format!("it last logged {:?}", text.lines().next_back().unwrap_or_default())
        }
        Err(error) => format!("its log cannot be read: {error}"),
    }
}

/// Reserves `count` consecutive free ports, and returns the first.
///
/// The ports lie below the ephemeral range, so a restarted node finds its ports free. No two
/// processes that call this function get the same port. If an unrelated process takes one, the node
/// reports that and exits.
pub(crate) fn adjacent_ports(count: u16) -> Result<u16, LocalClusterError> {
    let io = |cause| LocalClusterError::Io { what: "find free ports".to_owned(), cause };
    let mut held = HELD_BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let first = held.last_mut().and_then(|block| block.take(count)).or_else(|| {
        let mut block = PortBlock::hold()?;
        let first = block.take(count);
        held.push(block);
        first
    });
    first.ok_or_else(|| io(io::ErrorKind::AddrNotAvailable.into()))
}

/// A block of ports that is reserved for this process.
struct PortBlock {
    /// A listener on the block's first port, which keeps other processes from reserving the block.
    _mark: TcpListener,
    unused: Range<u16>,
}

impl PortBlock {
    /// Reserves the first free block. The search starts at a block derived from the process id.
    fn hold() -> Option<Self> {
        let blocks = (PORTS.end - PORTS.start) / BLOCK_PORTS;
        let begin = u16::try_from(std::process::id() % u32::from(blocks)).unwrap_or_default();
        (begin..blocks).chain(0..begin).find_map(|block| {
            let first = PORTS.start + block * BLOCK_PORTS;
            let mark = listen(first).ok()?;
            Some(Self { _mark: mark, unused: first + 1..first + BLOCK_PORTS })
        })
    }

    fn take(&mut self, count: u16) -> Option<u16> {
        let mut firsts = self.unused.start..=self.unused.end.checked_sub(count)?;
        let first = firsts.find(|first| (*first..first + count).all(|port| listen(port).is_ok()))?;
        self.unused.start = first + count;
        Some(first)
    }
}

fn listen(port: u16) -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

/// The blocks that this process has reserved so far.
static HELD_BLOCKS: Mutex<Vec<PortBlock>> = Mutex::new(Vec::new());

/// The number of ports in a block. A cluster's ports are consecutive within one block.
const BLOCK_PORTS: u16 = 125;
/// The range from which ports are reserved. The Python tests use the range above it.
const PORTS: Range<u16> = 10_000..20_000;
/// The cluster id of every local cluster, in hex.
pub const CLUSTER: &str = "10ca1";
/// The groups of the demo applications, without the event database.
const PLAIN: [&str; 6] =
    ["--consensus-group", "0:bank", "--consensus-group", "1:register", "--consensus-group", "2:post"];
const EVENTS: [&str; 8] = [
    "--consensus-group",
    "0:catalog",
    "--consensus-group",
    "1:events",
    "--consensus-group",
    "2:events",
    "--consensus-group",
    "3:events",
];
