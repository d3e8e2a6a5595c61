//! A safe wrapper around io_uring for transfers between files and aligned memory.
//!
//! Its unsafe code rests on one invariant: the ring owns all memory that the kernel reads or writes
//! until the transfer has completed.

#![expect(unsafe_code, reason = "the kernel is given addresses")]

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::mem::offset_of;
use std::os::fd::{AsRawFd, RawFd};

use bytes::Bytes;
use chronon_core::engine::Gather;
use io_uring::types::Fixed;
use io_uring::{IoUring, Probe, opcode, squeue};

use super::aligned::AlignedBuffer;
use super::read_buffer::Room;
use crate::wake::Wake;

/// An index into the ring's table of registered files.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FileSlot(pub(crate) u32);

/// The block-aligned memory of a transfer.
#[derive(Debug)]
pub(crate) enum Memory {
    /// A write buffer that is registered with the kernel under this index.
    Registered(AlignedBuffer, u16),
    /// A write buffer that is mapped for one transfer.
    Own(AlignedBuffer),
    /// Shared bytes to write, mapped for one transfer.
    Shared(Bytes),
    /// Several shared pieces to write, with the `iovec` list last given to the kernel.
    Gathered(Gather, Vec<Area>),
    /// A read buffer that is mapped for one transfer.
    Room(Room),
}

/// An `iovec` that is `Send`, so that it can move to another thread along with its memory.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Area {
    address: usize,
    bytes: usize,
}

const _: () = assert!(
    size_of::<Area>() == size_of::<libc::iovec>()
        && offset_of!(Area, bytes) == offset_of!(libc::iovec, iov_len)
);

/// A read or write request.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// Returned with the completion.
    pub(crate) token: u64,
    pub(crate) file: FileSlot,
    /// The file offset, a multiple of the block size.
    pub(crate) offset: u64,
    /// The length, counted from the start of the memory.
    pub(crate) bytes: usize,
    pub(crate) memory: Memory,
}

/// A completed transfer.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) transfer: Transfer,
    pub(crate) result: io::Result<()>,
}

/// An io_uring instance. Only the thread that first enters it may enter it again.
pub(crate) struct Ring {
    ring: IoUring,
    enabled: bool,
    flights: Vec<Option<Flight>>,
    free: Vec<usize>,
    /// Completions taken from the kernel: the flight's index and the result code.
    arrived: VecDeque<(usize, i32)>,
}

/// A transfer in flight.
#[derive(Debug)]
struct Flight {
    transfer: Transfer,
    /// Bytes transferred so far. The kernel may transfer fewer than requested.
    moved: usize,
}

impl Ring {
    /// Creates a ring with `files` file slots, whose completions signal `wake`.
    ///
    /// # Errors
    ///
    /// Fails if the kernel is too old or forbids io_uring.
    pub(crate) fn new(files: u32, wake: &Wake) -> io::Result<Self> {
        let ring = IoUring::builder()
            .setup_r_disabled()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .build(TRANSFERS_MAX)?;
        let mut probe = Probe::new();
        ring.submitter().register_probe(&mut probe)?;
        let needed =
            [opcode::Read::CODE, opcode::Write::CODE, opcode::WriteFixed::CODE, opcode::Writev::CODE];
        if !needed.into_iter().all(|code| probe.is_supported(code)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        ring.submitter().register_files_sparse(files)?;
        ring.submitter().register_eventfd(wake.as_raw_fd())?;
        let flights: Vec<_> = (0..TRANSFERS_MAX).map(|_| None).collect();
        let free = (0..flights.len()).rev().collect();
        Ok(Self { ring, enabled: false, flights, free, arrived: VecDeque::new() })
    }

    /// Allocates buffers of the given lengths, and registers them with the kernel if the
    /// locked-memory limit allows.
    pub(crate) fn buffers(&self, lengths: &[usize]) -> Vec<Memory> {
        let mut buffers: Vec<_> = lengths.iter().map(|bytes| AlignedBuffer::new(*bytes)).collect();
        let areas: Vec<_> = buffers
            .iter_mut()
            .map(|buffer| {
                let area = buffer.as_mut_slice();
                libc::iovec { iov_base: area.as_mut_ptr().cast(), iov_len: area.len() }
            })
            .collect();
        // SAFETY: the areas are our own memory. The kernel pins their pages, and a transfer refers
        // to one only while the flight owns its buffer.
        let registered = unsafe { self.ring.submitter().register_buffers(&areas) };
        if let Err(error) = &registered {
            tracing::warn!(%error, "cannot register io_uring buffers, so writes are slightly slower; check the locked-memory limit (ulimit -l)");
        }
        let memory = |(index, buffer)| {
            let index = u16::try_from(index).expect("there are few buffers");
            if registered.is_ok() { Memory::Registered(buffer, index) } else { Memory::Own(buffer) }
        };
        buffers.into_iter().enumerate().map(memory).collect()
    }

    /// Registers a file in a slot, replacing the previous one.
    pub(crate) fn open(&self, FileSlot(place): FileSlot, file: &File) -> io::Result<()> {
        self.put(place, file.as_raw_fd())
    }

    /// Unregisters a file. Transfers already submitted keep it open.
    pub(crate) fn close(&self, FileSlot(place): FileSlot) -> io::Result<()> {
        self.put(place, -1)
    }

    fn put(&self, place: u32, file: RawFd) -> io::Result<()> {
        self.ring.submitter().register_files_update(place, &[file]).map(|_| ())
    }

    /// Returns true if another transfer can be pushed.
    pub(crate) fn has_room(&self) -> bool {
        !self.free.is_empty()
    }

    /// Returns true if no transfer is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.free.len() == self.flights.len()
    }

    /// Queues a transfer for [`Ring::enter`] to submit. The ring must have room.
    pub(crate) fn push(&mut self, transfer: Transfer) {
        assert!(transfer.bytes <= transfer.memory.len(), "the transfer fits its buffer");
        let index = self.free.pop().expect("the caller checks has_room");
        self.flights[index] = Some(Flight { transfer, moved: 0 });
        self.ask(index);
    }

    /// Queues a submission entry for the remaining bytes of a flight.
    fn ask(&mut self, index: usize) {
        let flight = self.flights[index].as_mut().expect("the transfer is in the table");
        let entry = flight.entry().user_data(index as u64);
        // SAFETY: the flight owns the memory and stays in the table until it completes. Dropping
        // the ring waits for that.
        let pushed = unsafe { self.ring.submission().push(&entry) };
        pushed.expect("the submission queue has a slot for every transfer in flight");
    }

    /// Submits the queued transfers and collects completions.
    pub(crate) fn enter(&mut self) -> io::Result<()> {
        self.enter_for(0)
    }

    fn enter_for(&mut self, completions: usize) -> io::Result<()> {
        if !self.enabled {
            self.ring.submitter().register_enable_rings()?;
            self.enabled = true;
        }
        loop {
            let queue = self.ring.submission();
            let pushed = !queue.is_empty();
            let due = queue.taskrun() || queue.cq_overflow();
            drop(queue);
            if pushed || due || completions > self.arrived.len() {
                match self.ring.submitter().submit_and_wait(completions) {
                    Ok(_) => {}
                    Err(error) if is_transient(&error) => {
                        self.take_arrived();
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            self.take_arrived();
            return Ok(());
        }
    }

    fn take_arrived(&mut self) {
        let arrived = self.ring.completion();
        self.arrived.extend(arrived.map(|entry| (entry.user_data() as usize, entry.result())));
    }

    /// Returns true if [`Ring::next_finished`] has completions to process.
    pub(crate) fn has_arrived(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Returns true if the kernel may have deferred work for the next [`Ring::enter`]. The kernel
    /// signals only the first such item, so a thread that sleeps while any is left never wakes. May
    /// return a false positive until the next transfer completes.
    pub(crate) fn is_due(&mut self) -> bool {
        !self.is_idle() && self.ring.submission().taskrun()
    }

    /// Returns the next completed transfer collected by [`Ring::enter`]. Resubmits partial
    /// transfers.
    pub(crate) fn next_finished(&mut self) -> Option<Finished> {
        while let Some((index, word)) = self.arrived.pop_front() {
            let flight = self.flights[index].as_mut().expect("a completion belongs to a transfer in flight");
            let result = match usize::try_from(word) {
                Err(_) => Err(io::Error::from_raw_os_error(-word)),
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(moved) => {
                    flight.moved += moved;
                    if let Memory::Room(room) = &mut flight.transfer.memory {
                        // SAFETY: the kernel has read this many bytes into the buffer.
                        unsafe { room.set_filled(flight.moved) };
                    }
                    Ok(())
                }
            };
            let goes_on = match &result {
                Ok(()) => flight.moved < flight.transfer.bytes,
                Err(error) => is_transient(error),
            };
            if goes_on {
                self.ask(index);
                continue;
            }
            let flight = self.flights[index].take().expect("it was just looked at");
            self.free.push(index);
            return Some(Finished { transfer: flight.transfer, result });
        }
        None
    }
}

impl Drop for Ring {
    /// Waits for all transfers, because the kernel may still write to their memory.
    fn drop(&mut self) {
        loop {
            while self.next_finished().is_some() {}
            if self.is_idle() {
                // The kernel destroys a ring asynchronously, so release its files now.
                let _ = self.ring.submitter().unregister_files();
                return;
            }
            if let Err(error) = self.enter_for(1) {
                tracing::error!(%error, "cannot wait for in-flight disk operations; leaking their buffers");
                std::mem::forget(std::mem::take(&mut self.flights));
                return;
            }
        }
    }
}

impl Flight {
    fn entry(&mut self) -> squeue::Entry {
        let Self { transfer: Transfer { file, offset, bytes, memory, .. }, moved } = self;
        let file = Fixed(file.0);
        let offset = *offset + *moved as u64;
        let length = u32::try_from(*bytes - *moved).expect("a transfer is shorter than 4 GiB");
        let left = *moved..*bytes;
        let write = |data: &[u8]| opcode::Write::new(file, data.as_ptr(), length).offset(offset).build();
        match memory {
            Memory::Room(room) => {
                let memory = room.spare()[left].as_mut_ptr().cast();
                opcode::Read::new(file, memory, length).offset(offset).build()
            }
            Memory::Registered(buffer, index) => {
                let data = buffer.as_slice()[left].as_ptr();
                opcode::WriteFixed::new(file, data, length, *index).offset(offset).build()
            }
            Memory::Own(buffer) => write(&buffer.as_slice()[left]),
            Memory::Shared(data) => write(&data[left]),
            Memory::Gathered(data, areas) => {
                // Pieces beyond the limit of one call are resubmitted like any partial transfer.
                *areas = areas_behind(data, *moved).take(libc::UIO_MAXIOV as usize).collect();
                opcode::Writev::new(file, areas.as_ptr().cast(), areas.len() as u32).offset(offset).build()
            }
        }
    }
}

/// Returns the memory areas of `data` after its first `skipped` bytes.
fn areas_behind(data: &Gather, mut skipped: usize) -> impl Iterator<Item = Area> {
    data.pieces().filter_map(move |piece| {
        let left = &piece[skipped.min(piece.len())..];
        skipped = skipped.saturating_sub(piece.len());
        (!left.is_empty()).then(|| Area { address: left.as_ptr().expose_provenance(), bytes: left.len() })
    })
}

impl Memory {
    /// Wraps block-aligned pieces for a vectored write.
    pub(crate) fn gathered(data: Gather) -> Self {
        Self::Gathered(data, Vec::new())
    }

    /// Copies as much of `data` as fits, if this is an owned write buffer.
    pub(crate) fn fill(&mut self, data: &[u8]) {
        if let Self::Registered(buffer, _) | Self::Own(buffer) = self {
            let bytes = data.len().min(buffer.as_slice().len());
            buffer.as_mut_slice()[..bytes].copy_from_slice(&data[..bytes]);
        }
    }

    /// Returns the capacity in bytes.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Registered(buffer, _) | Self::Own(buffer) => buffer.as_slice().len(),
            Self::Shared(bytes) => bytes.len(),
            Self::Gathered(data, _) => data.bytes(),
            Self::Room(room) => room.capacity(),
        }
    }
}

/// Returns true if the operation should simply be retried.
fn is_transient(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN | libc::EBUSY))
}

/// Maximum number of transfers in flight.
const TRANSFERS_MAX: u32 = 64;
