//! Child processes that are killed, with their descendants, when their handle is dropped.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

/// The reason that a command produced no result.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Ended {
    /// The stop flag was set.
    Stopped,
    /// The deadline passed.
    OutOfTime,
    /// The command could not be run, or failed. Holds the error message.
    Failed(String),
}

/// A running command. Dropping it kills the command's process group.
pub(super) struct Running {
    pub(super) child: Child,
}

impl Running {
    /// Spawns the command.
    pub(super) fn start(command: &mut Command) -> Result<Self, Ended> {
        // Use a new process group, so that killing Cargo also kills its compilers.
        let child = command.process_group(0).spawn();
        let failed = |error| Ended::Failed(format!("{}: {error}", command.get_program().display()));
        Ok(Self { child: child.map_err(failed)? })
    }

    /// Waits for the command to exit, until `stop` is set or the deadline passes.
    pub(super) fn wait(mut self, stop: &AtomicBool, until: Option<Instant>) -> Result<ExitStatus, Ended> {
        loop {
            match self.child.try_wait() {
                Ok(Some(status)) => return Ok(status),
                Ok(None) => {}
                Err(error) => return Err(Ended::Failed(error.to_string())),
            }
            check_stop(stop, until)?;
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Once the leader has been reaped, its id may belong to another process group.
        if let Ok(None) = self.child.try_wait() {
            // The kill fails only if the process has just exited, which is harmless.
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            drop(self.child.wait());
        }
    }
}

/// Returns an error if `stop` is set or the deadline has passed.
pub(super) fn check_stop(stop: &AtomicBool, until: Option<Instant>) -> Result<(), Ended> {
    if stop.load(Ordering::Relaxed) {
        return Err(Ended::Stopped);
    }
    if until.is_some_and(|until| Instant::now() >= until) { Err(Ended::OutOfTime) } else { Ok(()) }
}

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};
    use std::process::{Command, Stdio};
    use std::sync::atomic::AtomicBool;
    use std::time::{Duration, Instant};

    use super::{Ended, Running};

    fn shell(script: &str) -> Running {
        let mut command = Command::new("sh");
        let running = Running::start(command.args(["-c", script]).stdout(Stdio::piped()));
        running.unwrap_or_else(|ended| panic!("{ended:?}"))
    }

    #[test]
    fn a_command_ends_by_itself_or_in_time_or_when_asked() {
        let until = Some(Instant::now() + Duration::from_millis(100));
        assert_eq!(shell("sleep 60").wait(&AtomicBool::new(false), until), Err(Ended::OutOfTime));
        assert_eq!(shell("sleep 60").wait(&AtomicBool::new(true), None), Err(Ended::Stopped));
        let status = shell("exit 3").wait(&AtomicBool::new(false), None);
        assert_eq!(status.expect("an end").code(), Some(3));
        assert!(matches!(Running::start(&mut Command::new("no-such-program-here")), Err(Ended::Failed(_))));
    }

    #[test]
    fn dropping_a_command_kills_its_descendants() {
        let mut running = shell("sleep 60 & echo up; wait");
        let mut output = BufReader::new(running.child.stdout.take().expect("a pipe"));
        let mut text = String::new();
        output.read_line(&mut text).expect("a line");
        let began = Instant::now();
        drop(running);
        // The pipe closes only when every holder has exited, including `sleep`.
        output.read_to_string(&mut text).expect("an end");
        assert_eq!(text, "up\n");
        assert!(began.elapsed() < Duration::from_secs(30));
    }
}
