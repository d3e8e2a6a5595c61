//! One running copy of the program, and the exchange of lines that makes a step in each mode.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::PollFd;

use super::error::NodeError;
use super::pipes::{self, LineReader, LineWriter};
use super::preload::{ClockPipe, Library};
use super::program::{Mode, Program};
use super::protocol::{Control, Message, Output};
use super::supervisor::Supervisor;
use crate::process::Now;
use crate::units::show_span;

pub(super) struct Child {
    program: Arc<Program>,
    name: String,
    // Fields drop in this order. The supervisor must not block on a full pipe, and the program must
    // not see the end of its input, which a crash would not show it.
    stdout: LineReader,
    stderr: LineReader,
    pub(super) supervisor: Supervisor,
    stdin: LineWriter,
    clock: Option<ClockPipe>,
    /// The last lines of standard error.
    log: VecDeque<Vec<u8>>,
    /// The output of this step or, in real time, of this second.
    volume: Volume,
    /// The bytes of standard output since [`Self::take_printed_bytes`].
    printed_bytes: usize,
}

#[derive(Default)]
struct Volume {
    since: Duration,
    lines: usize,
    bytes: usize,
}

impl Child {
    pub(super) fn spawn(program: &Arc<Program>, name: &str, now: Now, seed: u64) -> io::Result<Self> {
        let library = program.library.as_ref().map(Library::path);
        let mut command = Supervisor::command(&program.simulator, &program.words, library.as_deref());
        let (stdin_reader, stdin_writer) = io::pipe()?;
        let (stdout_reader, stdout_writer) = io::pipe()?;
        let (stderr_reader, stderr_writer) = io::pipe()?;
        let mut clock = None;
        match program.mode {
            // Python orders sets of strings by this seed, which no library can set after the start.
            Mode::Stepped => _ = command.env("PYTHONHASHSEED", (seed as u32).to_string()),
            Mode::Preloaded => clock = Some(ClockPipe::attach(&mut command, &stdin_reader, now, seed)?),
            Mode::RealTime => {}
        }
        command.stdin(stdin_reader).stdout(stdout_writer).stderr(stderr_writer);
        Ok(Self {
            program: Arc::clone(program),
            name: name.to_owned(),
            stdout: LineReader::new(stdout_reader)?,
            stderr: LineReader::new(stderr_reader)?,
            stdin: LineWriter::new(stdin_writer)?,
            supervisor: Supervisor::spawn(command)?,
            clock,
            log: VecDeque::new(),
            volume: Volume::default(),
            printed_bytes: 0,
        })
    }

    /// Sends `init`, and waits for the first sign of life: a line, or a step if it is preloaded.
    pub(super) fn greet(&mut self, now: Now, init: &Message) -> Result<Vec<Output>, NodeError> {
        if self.program.mode == Mode::Preloaded {
            let mut outputs = self.finish_step()?;
            outputs.extend(self.step(now, Some(init))?);
            return Ok(outputs);
        }
        self.push(now, init)?;
        Ok(vec![self.await_output(Instant::now() + self.program.step_timeout, "answered `init`")?])
    }

    /// Gives the program an input or only the time, and returns the outputs of its step. In real
    /// time there are none, because [`Self::poll`] returns them as they come.
    pub(super) fn step(&mut self, now: Now, input: Option<&Message>) -> Result<Vec<Output>, NodeError> {
        if self.program.mode != Mode::RealTime || now.monotonic >= self.volume.since + Duration::from_secs(1)
        {
            self.volume = Volume { since: now.monotonic, ..Volume::default() };
        }
        if let Some(input) = input {
            self.push(now, input)?;
        }
        match self.program.mode {
            Mode::Stepped => self.finish_step(),
            Mode::Preloaded => self.step_preloaded(now),
            Mode::RealTime => Ok(Vec::new()),
        }
    }

    /// Returns the outputs up to and including the next `idle`.
    pub(super) fn finish_step(&mut self) -> Result<Vec<Output>, NodeError> {
        let deadline = Instant::now() + self.program.step_timeout;
        let duty = match self.program.mode {
            Mode::Preloaded => "slept or waited for input through a shared C library",
            Mode::Stepped | Mode::RealTime => "ended its step with `idle`",
        };
        let mut outputs = Vec::new();
        while !matches!(outputs.last(), Some(Output::Control(Control::Idle { .. }))) {
            outputs.push(self.await_output(deadline, duty)?);
        }
        Ok(outputs)
    }

    /// Serves the pipes without blocking, and returns the next output if there is one.
    pub(super) fn poll(&mut self) -> Result<Option<Output>, NodeError> {
        while self.clock.is_none() && self.stdin.write_line()? {}
        let output = self.read_output();
        // This comes second, so that the log has all that the program wrote before that output.
        self.read_log()?;
        output
    }

    /// Returns the pipes for which to wait after [`Self::poll`] has returned nothing.
    pub(super) fn interests(&self) -> impl Iterator<Item = PollFd<'_>> {
        let input = self.stdin.interest().filter(|_| self.clock.is_none());
        [input, self.stdout.interest(), self.stderr.interest()].into_iter().flatten()
    }

    pub(super) fn take_printed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.printed_bytes)
    }

    /// Returns the end of standard error, as lines of a verdict.
    pub(super) fn log(&self) -> String {
        let lines = self.log.iter().map(Vec::as_slice).chain([self.stderr.unfinished()]);
        lines.filter(|line| !line.is_empty()).map(|line| format!("  {}\n", self.labelled(line))).collect()
    }

    fn push(&mut self, now: Now, message: &Message) -> Result<(), NodeError> {
        self.stdin.push(message.to_line((self.program.mode == Mode::Stepped).then_some(now)))
    }

    /// Writes one line at a time, because a program that mixes polls with buffered reads would not
    /// notice a second one.
    fn step_preloaded(&mut self, now: Now) -> Result<Vec<Output>, NodeError> {
        let mut outputs = Vec::new();
        loop {
            let has_input = self.stdin.is_drained()? && self.stdin.write_line()?;
            if !has_input && !outputs.is_empty() {
                return Ok(outputs);
            }
            self.clock
                .as_mut()
                .expect("a preloaded program has a clock")
                .wake(now, self.stdin.has_backlog())?;
            outputs.extend(self.finish_step()?);
        }
    }

    fn await_output(&mut self, deadline: Instant, duty: &str) -> Result<Output, NodeError> {
        loop {
            let is_late = Instant::now() >= deadline;
            if let Some(output) = self.poll()? {
                return Ok(output);
            }
            if is_late {
                let limit = show_span(self.program.step_timeout.as_nanos() as u64);
                return Err(NodeError::Hangs(format!(
                    "it has not {duty} within {limit}; flush standard output after each line, or raise \
                     --step-timeout"
                )));
            }
            pipes::wait(&mut self.interests().collect::<Vec<_>>(), deadline)?;
        }
    }

    fn read_output(&mut self) -> Result<Option<Output>, NodeError> {
        while let Some(line) = self.stdout.next_line(LINE_BYTES_MAX)? {
            if line.len() > LINE_BYTES_MAX {
                return Err(NodeError::Floods(format!(
                    "it printed a line of over {} MiB",
                    LINE_BYTES_MAX >> 20
                )));
            }
            self.count(&line)?;
            self.printed_bytes += line.len();
            if let Some(output) = Output::parse(&line)? {
                return self.unless_last(output).map(Some);
            }
        }
        if self.stdout.is_closed() {
            return Err(NodeError::Exits("it has ended, together with its supervisor".to_owned()));
        }
        Ok(None)
    }

    /// Turns the reports of the program's end into errors.
    fn unless_last(&self, output: Output) -> Result<Output, NodeError> {
        match output {
            Output::Control(Control::Exited { status }) => {
                Err(NodeError::Exits(format!("it ended with {status}; a node must run until it is stopped")))
            }
            Output::Control(Control::NotStarted { cause }) => Err(NodeError::Configuration(format!(
                "cannot start `{}`: {cause}; name an executable file, as in `-- ./node` or `-- python3 node.py`",
                self.program.words[0]
            ))),
            Output::Control(Control::Thread) => Err(NodeError::Thread),
            other => Ok(other),
        }
    }

    fn read_log(&mut self) -> Result<(), NodeError> {
        while let Some(line) = self.stderr.next_line(LOG_LINE_BYTES_MAX)? {
            self.count(&line)?;
            if self.program.shows_stderr {
                eprintln!("{}", self.labelled(&line));
            }
            if self.log.len() == LOG_LINES_MAX {
                self.log.pop_front();
            }
            self.log.push_back(line);
        }
        Ok(())
    }

    fn count(&mut self, line: &[u8]) -> Result<(), NodeError> {
        self.volume.lines += 1;
        self.volume.bytes += line.len();
        if self.volume.lines <= VOLUME_LINES_MAX && self.volume.bytes <= VOLUME_BYTES_MAX {
            return Ok(());
        }
        let period = if self.program.mode == Mode::RealTime { "second" } else { "step" };
        Err(NodeError::Floods(format!(
            "it printed more than {VOLUME_LINES_MAX} lines or {} MiB in one {period}",
            VOLUME_BYTES_MAX >> 20
        )))
    }

    fn labelled(&self, line: &[u8]) -> String {
        let text = String::from_utf8_lossy(line).replace('\t', "    ");
        format!("{} stderr: {}", self.name, chronon_text::escape_line(text.trim_end()))
    }
}

const LINE_BYTES_MAX: usize = 4 << 20;
const VOLUME_LINES_MAX: usize = 50_000;
const VOLUME_BYTES_MAX: usize = 64 << 20;
const LOG_LINES_MAX: usize = 20;
const LOG_LINE_BYTES_MAX: usize = 1000;
