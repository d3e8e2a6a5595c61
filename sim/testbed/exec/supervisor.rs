//! The process between the simulator and a node's program, which ends all that the program started.
//!
//! The simulator starts its own executable as the supervisor, in a new process group. A separate
//! process can clean up even after the simulator was killed. On Linux it also adopts orphans, so it
//! finds the descendants that have left the group.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{self, Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{self as system, Pid, Signal, WaitId, WaitIdOptions, WaitOptions};
use serde_json::json;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};

use super::protocol::{Control, Message, SIMULATOR};

#[derive(Debug, clap::Args)]
pub(super) struct SuperviseArgs {
    /// The process id of the simulator.
    #[arg(long)]
    parent: i32,
    /// A library to load into the program.
    #[arg(long)]
    preload: Option<OsString>,
}

/// The simulator's handle of a supervisor. Dropping it ends the program and its descendants.
pub(super) struct Supervisor(process::Child);

impl Supervisor {
    /// Returns the command that runs `program` under a supervisor.
    pub(super) fn command(simulator: &Path, program: &[String], preload: Option<&str>) -> Command {
        let mut command = Command::new(simulator);
        command.args(["exec", "supervise", "--parent", &process::id().to_string()]);
        command.args(preload.map(|library| format!("--preload={library}")));
        command.arg("--").args(program).process_group(0);
        command
    }

    /// Takes the command, which closes the simulator's copies of the program's ends of the pipes.
    pub(super) fn spawn(mut command: Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    pub(super) fn pause(&self) -> Result<(), Errno> {
        system::kill_process_group(self.pid(), Signal::STOP)?;
        // The supervisor must still notice the end of the simulator.
        system::kill_process(self.pid(), Signal::CONT)
    }

    pub(super) fn resume(&self) -> Result<(), Errno> {
        system::kill_process_group(self.pid(), Signal::CONT)
    }

    fn stop(&mut self) -> io::Result<()> {
        let pid = self.pid();
        unless_gone(system::kill_process(pid, Signal::TERM))?;
        unless_gone(system::kill_process(pid, Signal::CONT))?;
        // The group outlives a supervisor that was killed. Its id is ours until we reap the leader.
        retry_on_intr(|| system::waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT))?;
        unless_gone(system::kill_process_group(pid, Signal::KILL))?;
        self.0.wait().map(drop)
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.0)
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            eprintln!("cannot stop the process group {}: {error}", self.0.id());
        }
    }
}

/// Runs the supervisor. It ends by killing its own process group, and so returns only an error.
pub(super) fn run(args: &SuperviseArgs, program: &[String]) -> io::Result<()> {
    if system::getpgrp() != system::getpid() || !has_parent(args) || program.is_empty() {
        return Err(io::Error::other("only the simulator starts this command"));
    }
    if let Err(error) = supervise(args, program) {
        // A failed report must not prevent the kill below.
        writeln!(io::stderr(), "the supervisor failed: {error}").ok();
    }
    Ok(system::kill_current_process_group(Signal::KILL)?)
}

fn supervise(args: &SuperviseArgs, program: &[String]) -> io::Result<()> {
    let must_stop = Arc::new(AtomicBool::new(false));
    let (mut wakeups, waker) = UnixStream::pair()?;
    wakeups.set_read_timeout(Some(PARENT_CHECK_INTERVAL))?;
    for signal in [SIGTERM, SIGHUP, SIGINT] {
        signal_hook::flag::register(signal, Arc::clone(&must_stop))?;
        signal_hook::low_level::pipe::register(signal, waker.try_clone()?)?;
    }
    signal_hook::low_level::pipe::register(SIGCHLD, waker)?;
    #[cfg(target_os = "linux")]
    system::set_child_subreaper(Some(system::getpid()))?;

    let mut command = Command::new(&program[0]);
    command.args(&program[1..]).envs(args.preload.as_ref().map(|library| ("LD_PRELOAD", library)));
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => return report(&Control::NotStarted { cause: error.to_string() }),
    };
    while !must_stop.load(Ordering::SeqCst) && has_parent(args) {
        while let Some((pid, status)) = system::wait(WaitOptions::NOHANG)? {
            if pid == Pid::from_child(&child) {
                kill_orphans()?;
                return report(&Control::Exited {
                    status: ExitStatus::from_raw(status.as_raw()).to_string(),
                });
            }
        }
        if let Err(error) = wakeups.read_exact(&mut [0])
            && error.kind() != ErrorKind::WouldBlock
        {
            return Err(error);
        }
    }
    child.kill()?;
    child.wait()?;
    kill_orphans()
}

fn has_parent(args: &SuperviseArgs) -> bool {
    Pid::as_raw(system::getppid()) == args.parent
}

/// Kills the adopted processes. Their own children are then adopted, and killed in the next round.
fn kill_orphans() -> io::Result<()> {
    loop {
        match system::wait(WaitOptions::NOHANG) {
            Err(Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
            Ok(Some(_)) => continue,
            Ok(None) => {}
        }
        let orphans = children()?;
        if orphans.is_empty() {
            return Err(io::Error::other("/proc does not list the program's descendants"));
        }
        for orphan in orphans {
            system::kill_process(orphan, Signal::KILL)?;
            retry_on_intr(|| system::waitpid(Some(orphan), WaitOptions::empty()))?;
        }
    }
}

/// Lists the children of this process. Only a child can be waited for, and its id cannot be reused.
fn children() -> io::Result<Vec<Pid>> {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let mut children = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let pid = entry?.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        children.extend(pid.filter(|pid| system::waitid(WaitId::Pid(*pid), peek).is_ok()));
    }
    Ok(children)
}

fn report(control: &Control) -> io::Result<()> {
    // The program may have ended within a line.
    write!(io::stdout(), "\n{}", Message::new(SIMULATOR, SIMULATOR, &json!(control)).to_line(None))
}

/// Accepts that a signal found only dead processes, for which macOS returns `EPERM`.
fn unless_gone(result: Result<(), Errno>) -> Result<(), Errno> {
    match result {
        Err(Errno::SRCH) => Ok(()),
        Err(Errno::PERM) if cfg!(target_os = "macos") => Ok(()),
        other => other,
    }
}

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
