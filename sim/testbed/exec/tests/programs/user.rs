//! A user in an empty directory.

use std::process::Command;
use std::{env, fs};

use tempfile::TempDir;

/// The variable that makes this executable stand in for `chronon-sim`.
pub const AS_COMMAND: &str = "CHRONON_TEST_AS_COMMAND";
pub const PYTHON: Interpreter =
    Interpreter { name: "python3", print_path: ["-c", "import sys; print(sys.executable)"] };
pub const NODE: Interpreter = Interpreter { name: "node", print_path: ["-p", "process.execPath"] };

pub struct Interpreter {
    name: &'static str,
    print_path: [&'static str; 2],
}

pub struct User(TempDir);

impl Interpreter {
    pub fn exists(&self) -> bool {
        env::split_paths(&env::var_os("PATH").unwrap_or_default())
            .any(|folder| folder.join(self.name).is_file())
    }

    /// Returns the real executable, which starts much faster than a version manager's script.
    pub fn path(&self) -> String {
        let output = Command::new(self.name).args(self.print_path).output().unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }
}

impl User {
    pub fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    pub fn command(&self, arguments: &str, program: &[&str]) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        command.env(AS_COMMAND, "1").current_dir(&self.0).arg("exec").args(arguments.split(' '));
        // Heavy load must not look like a hang.
        if !program.is_empty() && !arguments.contains("--step-timeout") {
            command.arg("--step-timeout=2m");
        }
        command.arg("--").args(program);
        command
    }

    /// Runs `exec`, and checks its exit status and that it prints each of `texts`.
    #[track_caller]
    pub fn expect(&self, arguments: &str, program: &[&str], status: i32, texts: &[&str]) {
        let output = self.command(arguments, program).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(status), "{arguments} {program:?}:\n{printed}");
        for text in texts {
            assert!(printed.contains(text), "{arguments} {program:?} does not print `{text}`:\n{printed}");
        }
    }
}
