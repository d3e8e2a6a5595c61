//! The simulator's side of the preloaded library.
//!
//! The program opens the library and the clock pipe through `/proc`, so no file is left behind.

// Declared only so that rustfmt finds the file.
#[cfg(false)]
mod library;

use std::fs::{self, File};
use std::io::{self, PipeReader, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::process::Command;

use crate::process::Now;

/// The library, as a file in memory.
pub(super) struct Library(File);

/// The pipe from which a waiting program reads the time of its next step.
pub(super) struct ClockPipe {
    writer: PipeWriter,
    /// Keeps the pipe writable while the program does not have it open.
    _reader: PipeReader,
}

impl Library {
    #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
    pub(super) fn load() -> io::Result<Self> {
        let mut file =
            File::from(rustix::fs::memfd_create("chronon-preload", rustix::fs::MemfdFlags::CLOEXEC)?);
        file.write_all(include_bytes!(concat!(env!("OUT_DIR"), "/libpreload.so")))?;
        Ok(Self(file))
    }

    #[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
    pub(super) fn load() -> io::Result<Self> {
        Err(io::Error::other("it needs 64-bit Linux"))
    }

    pub(super) fn path(&self) -> String {
        path_of(&self.0)
    }
}

impl ClockPipe {
    /// Creates the pipe, and gives `command` the variables that the library reads.
    pub(super) fn attach(command: &mut Command, input: &PipeReader, now: Now, seed: u64) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        rustix::io::ioctl_fionbio(&writer, true)?;
        command.env("CHRONON_PRELOAD_CLOCK", path_of(&reader));
        command.env("CHRONON_PRELOAD_INPUT", fs::read_link(path_of(input))?);
        command.env(
            "CHRONON_PRELOAD_START",
            format!("{} {} {seed}", now.monotonic.as_nanos(), now.wall.as_nanos()),
        );
        Ok(Self { writer, _reader: reader })
    }

    pub(super) fn wake(&mut self, now: Now, has_backlog: bool) -> io::Result<()> {
        let frame = [now.monotonic.as_nanos() as u64, now.wall.as_nanos() as u64, has_backlog.into()];
        self.writer.write_all(frame.map(u64::to_ne_bytes).as_flattened())
    }
}

fn path_of(descriptor: &impl AsRawFd) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), descriptor.as_raw_fd())
}
