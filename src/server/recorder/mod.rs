//! The flight recorder: writes the inputs of the node and the broker to files, from which
//! `chronon-sim replay --recording` repeats the run. [`chronon_broker::recording`] has the format.
//!
//! ```text
//! node thread   --Track--> queue --.
//! broker thread --Track--> queue --+--> writer thread --> one file each
//! ```
//!
//! A state machine never waits for the recording's disk. A full queue, a write error or the size
//! limit ends the recording for good, so a file never has a gap.

mod files;
mod queues;
#[cfg(test)]
mod tests;
mod track;
mod writer;

use std::io::{self, Write};
use std::panic;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use chronon_broker::recording::{Ending, Machine, Origin};
use chronon_core::node::NodeConfig;
use chronon_core::types::Wall;

use crate::config::RecordSettings;
use crate::guard;
pub(crate) use queues::Queues;
pub(crate) use track::Track;
use writer::Writer;

/// The recording of one start of a node. Dropping it ends the recording.
#[derive(Debug)]
pub struct Recorder {
    queues: Arc<Queues>,
}

/// The program that records.
#[derive(Clone, Debug)]
pub struct Program {
    /// Its version and commit.
    pub build: String,
    /// Its name, if it serves a custom application.
    pub custom_name: Option<String>,
}

/// The error for a recording that cannot be started.
#[derive(Debug, thiserror::Error)]
#[error("key `record`: cannot record to {}: {cause}; choose another directory, or remove the key", .path.display())]
pub struct RecordError {
    path: PathBuf,
    cause: io::Error,
}

impl Recorder {
    /// Creates the files and starts the writer. From now on, a panic first waits for the writer.
    ///
    /// Returns `None` if the recording's disk is full, which must not keep a node from starting.
    ///
    /// # Errors
    /// [`RecordError`] if the directory, a file or the thread cannot be created.
    pub fn start(
        settings: &RecordSettings,
        program: &Program,
        node: &NodeConfig,
        has_broker: bool,
    ) -> Result<Option<Self>, RecordError> {
        let directory = &settings.directory;
        let bytes_max = settings.bytes_max;
        let failed = |cause| RecordError { path: directory.clone(), cause };
        let machines: &[_] = if has_broker { &[Machine::Node, Machine::Broker] } else { &[Machine::Node] };
        let (start, files) = match files::create(directory, node.node, machines) {
            Ok(created) => created,
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                tracing::warn!(directory = %directory.display(), %error, "cannot record this start; the node goes on");
                return Ok(None);
            }
            Err(cause) => return Err(failed(cause)),
        };
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let origin = |machine: &Machine| Origin {
            build: program.build.clone(),
            custom_program: program.custom_name.clone(),
            cluster: node.cluster,
            node: node.node,
            start,
            started: Wall::from_nanos(u64::try_from(since_1970.as_nanos()).unwrap_or(u64::MAX)),
            machine: *machine,
        };
        let outputs = machines.iter().map(origin).zip(files).collect();
        let recorder = Self::writing_to(outputs, bytes_max, BACKLOG_BYTES_MAX).map_err(failed)?;
        recorder.flush_on_panic();
        tracing::warn!(
            directory = %directory.display(),
            start,
            bytes_max,
            "recording all inputs; the files contain payloads and webhook secrets"
        );
        Ok(Some(recorder))
    }

    fn writing_to<W: Write + Send + 'static>(
        outputs: Vec<(Origin, W)>,
        bytes_max: u64,
        backlog_bytes_max: usize,
    ) -> io::Result<Self> {
        let queues = Arc::new(Queues::new(backlog_bytes_max));
        let writer = Writer::new(Arc::clone(&queues), outputs, bytes_max);
        thread::Builder::new().name("recorder".to_owned()).spawn(|| writer.run())?;
        Ok(Self { queues })
    }

    pub(crate) fn queues(&self) -> Arc<Queues> {
        Arc::clone(&self.queues)
    }

    /// Makes sure that the input that causes a panic is written before the process aborts.
    fn flush_on_panic(&self) {
        let queues = Arc::downgrade(&self.queues);
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            before(info);
            if let Some(queues) = queues.upgrade().filter(|_| !guard::is_in_application()) {
                queues.flush();
            }
        }));
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.queues.end(Ending::Shutdown);
        self.queues.flush();
    }
}

/// The unwritten bytes of one state machine at which the recording ends.
const BACKLOG_BYTES_MAX: usize = 256 << 20;
