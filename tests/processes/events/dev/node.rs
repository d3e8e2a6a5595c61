//! A `serve --dev` node on free ports, whose data directory outlasts a restart.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

use crate::folder::{CHRONON, Folder};

pub(super) struct DevNode {
    process: Child,
    pub server: String,
    requests: String,
    pub folder: Folder,
}

impl DevNode {
    pub(super) fn start(name: &str) -> Self {
        let folder = Folder::new(name);
        let (process, server, requests) = serve(&folder);
        Self { process, server, requests, folder }
    }

    /// Kills the node, and starts it again.
    pub(super) fn restart(&mut self) {
        self.stop();
        (self.process, self.server, self.requests) = serve(&self.folder);
    }

    /// Returns a command. A `~` in a word stands for a blank.
    pub(super) fn command(&self, words: &str) -> Command {
        let mut command = Command::new(CHRONON);
        command.args(words.split(' ').map(|word| word.replace('~', " "))).current_dir(self.folder.path());
        command
            .env("CHRONON_SERVER", &self.server)
            .env("CHRONON_NODES", &self.requests)
            .env("CHRONON_TIMEOUT", "30s");
        command
    }

    pub(super) fn run(&self, words: &str) -> Output {
        self.command(words).output().unwrap()
    }

    pub(super) fn text(&self, words: &str) -> String {
        let output = self.run(words);
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{words} --json"))).unwrap()
    }

    pub(super) fn error(&self, words: &str) -> String {
        let output = self.run(words);
        assert!(!output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    pub(super) fn stop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("cannot stop the node: {error}");
        }
    }
}

impl Drop for DevNode {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the process, and its gRPC and requests addresses.
fn serve(folder: &Folder) -> (Child, String, String) {
    let mut command = Command::new(CHRONON);
    command.args(["--json", "serve", "--dev", "--data-dir"]).arg(folder.path().join("data"));
    for flag in ["--requests", "--http", "--grpc"] {
        command.args([flag, "127.0.0.1:0"]);
    }
    let log = File::options().create(true).append(true).open(folder.path().join("log")).unwrap();
    let mut process = command.stdout(Stdio::piped()).stderr(log).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let addresses: Value = serde_json::from_str(&line).expect("the node prints its addresses; see its log");
    let address = |key: &str| addresses[key].as_str().unwrap().to_owned();
    (process, address("grpc"), address("requests"))
}
