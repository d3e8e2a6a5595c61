//! The standard streams of a program. No call blocks, and every buffer has a bound.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, ErrorKind, PipeReader, PipeWriter, Write};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, ioctl_fionbio, ioctl_fionread};

use super::error::NodeError;

/// The lines on their way to standard input.
pub(super) struct LineWriter {
    pipe: PipeWriter,
    backlog: VecDeque<String>,
    backlog_bytes: usize,
    /// Number of bytes of the first line that the pipe has taken.
    written: usize,
}

/// The lines of standard output or standard error.
pub(super) struct LineReader {
    /// The pipe, until all its writers have closed it.
    pipe: Option<BufReader<PipeReader>>,
    line: Vec<u8>,
}

impl LineWriter {
    pub(super) fn new(pipe: PipeWriter) -> io::Result<Self> {
        ioctl_fionbio(&pipe, true)?;
        Ok(Self { pipe, backlog: VecDeque::new(), backlog_bytes: 0, written: 0 })
    }

    pub(super) fn push(&mut self, line: String) -> Result<(), NodeError> {
        if self.backlog_bytes > BACKLOG_BYTES_MAX {
            let mebibytes = BACKLOG_BYTES_MAX >> 20;
            return Err(NodeError::Hangs(format!("it has left more than {mebibytes} MiB of input unread")));
        }
        self.backlog_bytes += line.len();
        self.backlog.push_back(line);
        Ok(())
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Returns true if the program has read all that was written.
    pub(super) fn is_drained(&self) -> io::Result<bool> {
        Ok(ioctl_fionread(&self.pipe)? == 0)
    }

    /// Writes as much of the first line as fits. Returns false if it wrote nothing.
    pub(super) fn write_line(&mut self) -> io::Result<bool> {
        let Some(line) = self.backlog.front() else { return Ok(false) };
        match self.pipe.write(&line.as_bytes()[self.written..]) {
            Ok(count) => self.written += count,
            // Standard output tells why a program has ended.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => self.written = line.len(),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
        if self.written == line.len() {
            self.backlog_bytes -= line.len();
            self.written = 0;
            self.backlog.pop_front();
        }
        Ok(true)
    }

    pub(super) fn interest(&self) -> Option<PollFd<'_>> {
        self.has_backlog().then(|| PollFd::new(&self.pipe, PollFlags::OUT))
    }
}

impl LineReader {
    pub(super) fn new(pipe: PipeReader) -> io::Result<Self> {
        ioctl_fionbio(&pipe, true)?;
        Ok(Self { pipe: Some(BufReader::new(pipe)), line: Vec::new() })
    }

    /// Returns the next line if it is complete, or a piece of it that exceeds `bytes_max`.
    pub(super) fn next_line(&mut self, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let Some(pipe) = &mut self.pipe else { return Ok(None) };
        let room = bytes_max + 1 - self.line.len();
        match io::Read::take(pipe, room as u64).read_until(b'\n', &mut self.line) {
            Ok(0) => self.pipe = None,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) => return Err(error),
        }
        Ok(Some(std::mem::take(&mut self.line)).filter(|line| !line.is_empty()))
    }

    /// Returns the start of a line whose end has not come.
    pub(super) fn unfinished(&self) -> &[u8] {
        &self.line
    }

    pub(super) fn is_closed(&self) -> bool {
        self.pipe.is_none()
    }

    pub(super) fn interest(&self) -> Option<PollFd<'_>> {
        self.pipe.as_ref().map(|pipe| PollFd::new(pipe.get_ref(), PollFlags::IN))
    }
}

/// Blocks until a pipe is ready, a signal arrives or the deadline passes.
pub(super) fn wait(interests: &mut [PollFd<'_>], deadline: Instant) -> io::Result<()> {
    let timeout = deadline.saturating_duration_since(Instant::now()).try_into().map_err(io::Error::other)?;
    match poll(interests, Some(&timeout)) {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

const BACKLOG_BYTES_MAX: usize = 64 << 20;
