//! A single node, and the commands and requests that tests send to it.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Output, Stdio};

use chronon::client::events::{Events, NewEvent};
use chronon_lab::local_cluster::LocalCluster;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::folder::{CHRONON, Folder};
use super::launch::{Running, nodes, serve_dev, start_nodes};
use super::wait::{WAIT_MAX, block_on, wait_for};

/// A node that is killed on drop.
pub struct Node {
    /// Precedes the folder, so that the node ends before its files are removed.
    process: Process,
    pub folder: Folder,
    pub requests: SocketAddr,
    pub http: SocketAddr,
    pub grpc: SocketAddr,
}

enum Process {
    /// The only member of a formatted cluster.
    Member(LocalCluster),
    /// A node that formats its own directory, such as `serve --dev`.
    Standalone(Running),
}

impl Node {
    /// Starts an event database that has the topic `t` with one partition.
    pub fn start(name: &str) -> Self {
        Self::formatted(name).start_with_topic(1)
    }

    /// Formats an event database in a new folder, and does not start it.
    pub fn formatted(name: &str) -> Self {
        let folder = Folder::new(name);
        Self::format(&folder, nodes(&folder, 1).for_events())
    }

    /// Formats the only node of `cluster`, and does not start it.
    pub fn format(folder: &Folder, cluster: LocalCluster) -> Self {
        assert_eq!(cluster.size(), 1);
        cluster.format_all().unwrap();
        Self {
            folder: folder.clone(),
            requests: cluster.addresses()[0],
            http: cluster.http_address(0),
            grpc: cluster.grpc_address(0),
            process: Process::Member(cluster),
        }
    }

    /// Starts a formatted node and waits until it is ready.
    pub fn serve(&mut self) {
        let Process::Member(cluster) = &mut self.process else { panic!("a standalone node starts once") };
        start_nodes(cluster);
    }

    /// Starts a formatted node and creates the topic `t`.
    pub fn start_with_topic(mut self, partitions: u32) -> Self {
        self.serve();
        self.text(&format!("topic create t --partitions {partitions}"));
        self
    }

    /// Starts `serve --dev` in a new folder.
    pub fn dev(name: &str) -> Self {
        Self::dev_in(&Folder::new(name), &[])
    }

    /// Starts `serve --dev` on the data that an earlier node has left in the folder, if any.
    pub fn dev_in(folder: &Folder, flags: &[&str]) -> Self {
        Self::spawn(folder, &mut serve_dev(folder, flags))
    }

    /// Starts a standalone node and waits for its addresses. Its output or its log must be JSON.
    pub fn spawn(folder: &Folder, command: &mut Command) -> Self {
        let create = |name| File::create(folder.path().join(name)).unwrap();
        command.stdin(Stdio::null()).stdout(create(OUTPUT)).stderr(create(LOG));
        let mut process = Running(command.spawn().unwrap());
        let [requests, http, grpc] = wait_for("the node reports its addresses", || {
            assert_eq!(process.0.try_wait().unwrap(), None, "{}", read(folder, LOG));
            [OUTPUT, LOG].into_iter().find_map(|name| read(folder, name).lines().find_map(addresses))
        });
        Self { process: Process::Standalone(process), folder: folder.clone(), requests, http, grpc }
    }

    /// Sends signals to a standalone node, and waits until it has ended.
    pub fn end(&mut self, signals: &[Signal]) {
        let Process::Standalone(Running(child)) = &mut self.process else { panic!("not a standalone node") };
        for signal in signals {
            kill_process(Pid::from_child(child), *signal).unwrap();
        }
        wait_for("the node ends", || child.try_wait().unwrap());
    }

    /// Reads a number from one of a standalone node's files in `/proc`.
    pub fn counter(&self, file: &str, label: &str) -> u64 {
        let Process::Standalone(Running(child)) = &self.process else { panic!("not a standalone node") };
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", child.id())).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(label)).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    }

    pub fn log(&self) -> String {
        read(&self.folder, LOG)
    }

    /// Returns the standard output of a standalone node so far.
    pub fn printed(&self) -> String {
        read(&self.folder, OUTPUT)
    }

    /// Returns the URL of the gRPC port.
    pub fn server(&self) -> String {
        format!("http://{}", self.grpc)
    }

    pub fn tls_server(&self) -> String {
        format!("https://{}", self.grpc)
    }

    /// Returns a command that calls this node from its folder. Blanks separate the arguments, or `|`
    /// does if the line has one.
    pub fn command(&self, line: &str) -> Command {
        let separator = if line.contains('|') { '|' } else { ' ' };
        let mut command = Command::new(CHRONON);
        command.args(line.split(separator)).current_dir(self.folder.path());
        command.env("CHRONON_SERVER", self.server()).env("CHRONON_NODES", self.requests.to_string());
        command.env("CHRONON_TIMEOUT", "PT1M");
        // The contexts that the user has saved must not apply.
        command.env("CHRONON_CONTEXTS", "contexts.toml");
        command
    }

    pub fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    /// Returns the output of a command that must succeed.
    pub fn text(&self, line: &str) -> String {
        String::from_utf8(finish(&mut self.command(line), &[0]).stdout).unwrap()
    }

    /// Returns the error output of a command that must succeed.
    pub fn warning(&self, line: &str) -> String {
        self.stderr(line, &[0])
    }

    /// Returns the error output of a command that must fail or be refused as wrong usage.
    pub fn error(&self, line: &str) -> String {
        self.stderr(line, &[1, 2])
    }

    /// Returns the error output of a command that must fail although its usage is right.
    pub fn failure(&self, line: &str) -> String {
        self.stderr(line, &[1])
    }

    /// Returns the only value that a successful command prints.
    pub fn json(&self, line: &str) -> Value {
        let mut values = self.json_lines(line);
        assert_eq!(values.len(), 1, "{line}: {values:?}");
        values.remove(0)
    }

    /// Returns the last value that a successful command prints.
    pub fn last_json(&self, line: &str) -> Value {
        self.json_lines(line).pop().unwrap()
    }

    /// Returns every value that a successful command prints.
    pub fn json_lines(&self, line: &str) -> Vec<Value> {
        let text = String::from_utf8(finish(self.command(line).arg("--json"), &[0]).stdout).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Returns the whole response to a GET request.
    pub fn get(&self, path: &str) -> String {
        http_get(self.http, path)
    }

    /// Publishes one event to the topic `t` for each payload, and runs `work` with a client.
    pub fn with_events(&self, payloads: &[&[u8]], work: impl AsyncFnOnce(Events)) {
        block_on(async {
            let events = Events::connect([self.server()], WAIT_MAX).await.unwrap();
            for payload in payloads {
                events.publish(NewEvent::new("t", payload.to_vec())).await.unwrap();
            }
            work(events).await;
        });
    }

    fn stderr(&self, line: &str, statuses: &[i32]) -> String {
        String::from_utf8(finish(&mut self.command(line), statuses).stderr).unwrap()
    }
}

/// Returns the whole response to a GET request.
pub fn http_get(address: SocketAddr, path: &str) -> String {
    http_get_with(address, path, "")
}

/// Like [`http_get`], with further header lines, each of which ends in CRLF.
pub fn http_get_with(address: SocketAddr, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n{headers}Connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Runs a command that must exit with one of `statuses`.
fn finish(command: &mut Command, statuses: &[i32]) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.code().is_some_and(|code| statuses.contains(&code)), "{command:?}: {output:?}");
    output
}

/// Reads the addresses from the banner, or from the log record `serving`.
fn addresses(line: &str) -> Option<[SocketAddr; 3]> {
    let record: Value = serde_json::from_str(line).ok()?;
    let address = |key: &str| record[key].as_str()?.parse().ok();
    Some([address("requests")?, address("http")?, address("grpc")?])
}

fn read(folder: &Folder, name: &str) -> String {
    fs::read_to_string(folder.path().join(name)).unwrap()
}

const OUTPUT: &str = "node-1.out";
/// The name that [`LocalCluster`] uses too.
const LOG: &str = "node-1.log";
