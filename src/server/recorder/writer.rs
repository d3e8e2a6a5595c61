//! The thread that checksums the queued records and writes them to the files.
//!
//! It does not sync. Written frames survive the death of the process, but not of the machine.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use chronon_broker::recording::{
    Batch, Ending, FRAME_HEADER_BYTES, Origin, RecordRef, frame_header, preamble,
};

use super::queues::Queues;

pub(super) struct Writer<W> {
    queues: Arc<Queues>,
    outputs: Vec<Output<W>>,
    /// The bytes that the size limit still allows for steps.
    bytes_left: u64,
}

/// One file.
struct Output<W> {
    origin: Origin,
    file: W,
    frames: u64,
    /// Exchanged with the queue, so that both keep their memory.
    batch: Batch,
    /// True after a failed write, which may have left part of a frame.
    has_failed: bool,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(queues: Arc<Queues>, outputs: Vec<(Origin, W)>, bytes_max: u64) -> Self {
        let output =
            |(origin, file)| Output { origin, file, frames: 0, batch: Batch::default(), has_failed: false };
        let outputs = outputs.into_iter().map(output).collect();
        Self { queues, outputs, bytes_left: bytes_max.saturating_sub(RESERVED_BYTES) }
    }

    /// Writes until the recording ends.
    pub(super) fn run(mut self) {
        let ending = self.write_steps();
        self.queues.end(ending);
        for output in self.outputs.iter_mut().filter(|output| !output.has_failed) {
            if let Err(error) = output.write_record(&RecordRef::End(ending)) {
                output.fail(&error);
            }
        }
        // Frees the records that will not be written.
        for output in &self.outputs {
            self.queues.swap(output.origin.machine, &mut Batch::default());
        }
        self.queues.finish_writing();
    }

    fn write_steps(&mut self) -> Ending {
        let mut ending = None;
        for output in &mut self.outputs {
            if let Err(error) = output.begin() {
                ending = Some(output.fail(&error));
            }
        }
        loop {
            if let Some(ending) = ending {
                return ending;
            }
            thread::sleep(INTERVAL);
            // Read first, so that this round writes everything that was queued before the end.
            let requested = self.queues.ending();
            ending = self.write_round().err().or(requested);
            if ending.is_none() {
                self.queues.finish_round();
            }
        }
    }

    fn write_round(&mut self) -> Result<(), Ending> {
        for output in &mut self.outputs {
            let mut batch = std::mem::take(&mut output.batch);
            self.queues.swap(output.origin.machine, &mut batch);
            for body in batch.bodies() {
                let bytes = (FRAME_HEADER_BYTES + body.len()) as u64;
                self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Ending::SizeLimit)?;
                output.write_frame(body).map_err(|error| output.fail(&error))?;
            }
            batch.clear();
            output.batch = batch;
        }
        Ok(())
    }
}

impl<W: Write> Output<W> {
    fn begin(&mut self) -> io::Result<()> {
        self.file.write_all(&preamble())?;
        self.write_record(&RecordRef::Origin(self.origin.clone()))
    }

    fn write_record(&mut self, record: &RecordRef<'_>) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.push(record).map_err(io::Error::other)?;
        batch.bodies().try_for_each(|body| self.write_frame(body))
    }

    fn write_frame(&mut self, body: &[u8]) -> io::Result<()> {
        self.file.write_all(&frame_header(self.frames, body))?;
        self.frames += 1;
        self.file.write_all(body)
    }

    fn fail(&mut self, error: &io::Error) -> Ending {
        tracing::warn!(%error, "cannot write the recording of the {}", self.origin.machine.name());
        self.has_failed = true;
        Ending::WriteFailed
    }
}

/// The time between rounds. A killed process loses the steps of about this long.
const INTERVAL: Duration = Duration::from_millis(10);
/// The part of the size limit that is kept for the first and last frames of the files.
const RESERVED_BYTES: u64 = 4096;
