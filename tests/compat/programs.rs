//! The binaries under test, the files of a release, and a command-line client of a cluster.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use chronon_lab::local_cluster::LocalCluster;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};

/// The variable that turns the test binary into `chronon-sim`.
pub const AS_SIMULATOR: &str = "COMPAT_AS_SIMULATOR";

/// A named test of a release's data.
pub type ReleaseTest = (&'static str, fn(Release));

/// A release to stay compatible with.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub enum Release {
    V0_1,
    V0_2,
    V0_3,
}

impl Release {
    pub const ALL: [Self; 3] = [Self::V0_1, Self::V0_2, Self::V0_3];
    /// The release whose programs keep working.
    pub const LAST: Self = Self::V0_3;

    /// Returns the commit, which also names the release's folder.
    pub fn revision(self) -> &'static str {
        match self {
            Self::V0_1 => "729db8d",
            Self::V0_2 => "4845303",
            Self::V0_3 => "ca70cb2c",
        }
    }

    pub fn interface(self, name: &str) -> PathBuf {
        self.file(&format!("interfaces/{name}.txt"))
    }

    /// Unpacks a fixture into a new folder. `purpose` becomes part of its name.
    pub fn unpack(self, fixture: &str, purpose: &str) -> Folder {
        let into = Folder::new(&format!("compat-{}-{fixture}-{purpose}", self.revision()));
        let archive = self.file(&format!("data/{fixture}.tar.xz"));
        let status = Command::new("tar").arg("-xmJf").arg(&archive).arg("-C").arg(into.path()).status();
        assert!(status.unwrap().success(), "GNU tar and xz cannot unpack {}", archive.display());
        into
    }

    pub fn file(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat").join(self.revision()).join(name)
    }
}

/// `chronon` and `chronon-sim` of one build.
pub struct Programs {
    pub chronon: PathBuf,
    simulator: PathBuf,
}

impl Programs {
    pub fn current() -> Self {
        Self { chronon: CHRONON.into(), simulator: env::current_exe().unwrap() }
    }

    pub fn released(folder: &Path) -> Self {
        let folder = folder.canonicalize().unwrap();
        Self { chronon: folder.join("chronon"), simulator: folder.join("chronon-sim") }
    }

    /// Builds the command for a line that starts with the program's name. It inherits no settings.
    pub fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(match words.next() {
            Some("chronon") => &self.chronon,
            Some("chronon-sim") => &self.simulator,
            _ => panic!("`{line}` names neither program"),
        });
        for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"CHRONON_")) {
            command.env_remove(name);
        }
        // The contexts that the user has saved must not apply.
        command.env("CHRONON_CONTEXTS", "contexts.toml");
        command.env(AS_SIMULATOR, "1").stdin(Stdio::null()).args(words);
        command
    }

    pub fn run(&self, line: &str, folder: &Folder) -> Output {
        self.command(line).current_dir(folder.path()).output().unwrap()
    }
}

/// Runs `chronon -o json` against a cluster.
#[derive(Clone)]
pub struct Client<'a> {
    programs: &'a Programs,
    folder: &'a Folder,
    nodes: String,
    servers: String,
    token: Option<String>,
}

impl<'a> Client<'a> {
    pub fn new(programs: &'a Programs, folder: &'a Folder, cluster: &LocalCluster) -> Self {
        let running = || (0..cluster.size()).filter(|index| cluster.process(*index).is_some());
        let nodes: Vec<_> = running().map(|index| cluster.addresses()[index].to_string()).collect();
        let servers: Vec<_> =
            running().map(|index| format!("http://{}", cluster.grpc_address(index))).collect();
        Self { programs, folder, nodes: nodes.join(","), servers: servers.join(","), token: None }
    }

    pub fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    pub fn output(&self, arguments: &str) -> Output {
        let mut command = self.programs.command(&format!("chronon -o json {arguments}"));
        command.env("CHRONON_NODES", &self.nodes).env("CHRONON_SERVER", &self.servers);
        command.env("CHRONON_TIMEOUT", "60").env("CHRONON_WAIT", "60s");
        command.envs(self.token.iter().map(|token| ("CHRONON_TOKEN", token)));
        command.current_dir(self.folder.path()).output().unwrap()
    }

    /// On the machine that has written a directory, its nodes can tell that their clocks were set back then.
    pub fn accept_clocks(&self) {
        self.ask("cluster clock --accept");
    }

    /// Returns every value that a successful command prints.
    pub fn lines(&self, arguments: &str) -> Vec<Value> {
        let output = self.output(arguments);
        assert!(output.status.success(), "chronon {arguments}: {}", stderr(&output));
        json_lines(&output)
    }

    /// Returns the last value that a successful command prints.
    pub fn ask(&self, arguments: &str) -> Value {
        self.lines(arguments).pop().unwrap_or_else(|| panic!("chronon {arguments} printed nothing"))
    }

    /// Returns the array that a successful command prints.
    pub fn rows(&self, arguments: &str) -> Vec<Value> {
        serde_json::from_value(self.ask(arguments)).unwrap()
    }
}

pub fn json_lines(output: &Output) -> Vec<Value> {
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// Fails unless `found` has everything that `expected` states. Objects may have further keys.
#[track_caller]
pub fn assert_has(found: &Value, expected: &Value) {
    assert!(has(found, expected), "expected {expected}\n   found {found}");
}

fn has(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| found.get(key).is_some_and(|found| has(found, value)))
        }
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len()
                && found.iter().zip(expected).all(|(found, value)| has(found, value))
        }
        _ => found == expected,
    }
}
