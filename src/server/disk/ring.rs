//! Transfers between files and aligned memory by io_uring. The one room of the project with unsafe code, but for `main.rs`: whatever the
//! kernel reads or writes belongs to the ring until it has completed.

#![expect(unsafe_code, reason = "the kernel is given addresses")]

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::mem::{MaybeUninit, offset_of};
use std::os::fd::{AsRawFd, RawFd};
use std::slice;

use bytes::Bytes;
use chronon_core::engine::{BLOCK_BYTES, Gather};
use io_uring::types::Fixed;
use io_uring::{IoUring, Probe, opcode, squeue};
use rustix::io::Errno;

use super::aligned::AlignedBuffer;
use crate::wake::Wake;

/// A place in the ring's table of files.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FileSlot(pub(crate) u32);

/// Memory of a transfer. All of it begins at a multiple of the block.
#[derive(Debug)]
pub(crate) enum Memory {
    /// To be written, and mapped by the kernel once and for all, under this number.
    Registered(AlignedBuffer, u16),
    /// To be written, and mapped for one transfer.
    Own(AlignedBuffer),
    /// The same, and not the disk's alone.
    Shared(Bytes),
    /// The same in several pieces, with the list of those that the kernel was last told of.
    Gathered(Gather, Vec<Area>),
    /// To be read into, and mapped for one transfer.
    Room(Room),
}

/// An `iovec` that may go to another thread with the memory that it names.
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

/// Memory without contents, until the kernel has read something into it.
#[derive(Debug)]
pub struct Room {
    /// The room lies in the capacity of this, which has no length.
    memory: Vec<u8>,
    start: usize,
    bytes: usize,
    /// How much of it has contents.
    filled: usize,
}

/// What to move.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// Comes back with the completion.
    pub(crate) token: u64,
    pub(crate) file: FileSlot,
    /// Bytes from the start of the file, a multiple of the block.
    pub(crate) offset: u64,
    /// How many bytes, from the start of the memory.
    pub(crate) bytes: usize,
    pub(crate) memory: Memory,
}

/// A transfer that is over.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) transfer: Transfer,
    pub(crate) result: io::Result<()>,
}

/// A ring. The thread that enters it first is the only one that may.
pub(crate) struct Ring {
    ring: IoUring,
    enabled: bool,
    flights: Vec<Option<Flight>>,
    free: Vec<usize>,
    /// Completions taken from the kernel: which flight, and its word.
    arrived: VecDeque<(usize, i32)>,
}

/// A transfer on its way.
#[derive(Debug)]
struct Flight {
    transfer: Transfer,
    /// Bytes that have arrived: the kernel may move fewer than it was asked for.
    moved: usize,
}

impl Ring {
    /// A ring whose completions wake, with a table for `files` files.
    ///
    /// # Errors
    /// When the kernel refuses: it is too old, or io_uring is forbidden here.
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

    /// Buffers of these lengths, which the kernel has mapped, if it lets itself be asked to: locked memory is limited.
    pub(crate) fn buffers(&self, lengths: &[usize]) -> Vec<Memory> {
        let mut buffers: Vec<_> = lengths.iter().map(|bytes| AlignedBuffer::new(*bytes)).collect();
        let areas: Vec<_> = buffers
            .iter_mut()
            .map(|buffer| {
                let area = buffer.as_mut_slice();
                libc::iovec { iov_base: area.as_mut_ptr().cast(), iov_len: area.len() }
            })
            .collect();
        // SAFETY: the areas are memory of ours. The kernel keeps their pages; a transfer names one only while the
        // flight owns its buffer.
        let registered = unsafe { self.ring.submitter().register_buffers(&areas) };
        if let Err(error) = &registered {
            tracing::warn!(%error, "the kernel does not map the disk's buffers in advance");
        }
        let memory = |(index, buffer)| {
            let index = u16::try_from(index).expect("there are few buffers");
            if registered.is_ok() { Memory::Registered(buffer, index) } else { Memory::Own(buffer) }
        };
        buffers.into_iter().enumerate().map(memory).collect()
    }

    /// Puts a file into the table, over what was there.
    pub(crate) fn open(&self, FileSlot(place): FileSlot, file: &File) -> io::Result<()> {
        self.put(place, file.as_raw_fd())
    }

    /// Takes a file out of the table. Transfers that the kernel was told of keep it.
    pub(crate) fn close(&self, FileSlot(place): FileSlot) -> io::Result<()> {
        self.put(place, -1)
    }

    fn put(&self, place: u32, file: RawFd) -> io::Result<()> {
        self.ring.submitter().register_files_update(place, &[file]).map(|_| ())
    }

    /// Whether one more transfer may be on its way.
    pub(crate) fn has_room(&self) -> bool {
        !self.free.is_empty()
    }

    /// Whether anything is on its way.
    pub(crate) fn is_idle(&self) -> bool {
        self.free.len() == self.flights.len()
    }

    /// Takes a transfer; the kernel hears of it in [`Ring::enter`]. There must be room.
    pub(crate) fn push(&mut self, transfer: Transfer) {
        assert!(transfer.bytes <= transfer.memory.len(), "it fits its memory");
        let index = self.free.pop().expect("whoever pushes asks for room");
        self.flights[index] = Some(Flight { transfer, moved: 0 });
        self.ask(index);
    }

    /// Asks the kernel for what is left of a flight.
    fn ask(&mut self, index: usize) {
        let flight = self.flights[index].as_mut().expect("a flight that is asked for is on its way");
        let entry = flight.entry().user_data(index as u64);
        // SAFETY: the flight owns the memory, and stays in the table until its completion came or the ring is gone,
        // which waits for it.
        let pushed = unsafe { self.ring.submission().push(&entry) };
        pushed.expect("the queue has a place for each flight, and each has one entry in it at most");
    }

    /// Tells the kernel of what was pushed, and takes what has completed.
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
            let (pushed, due) = (!queue.is_empty(), queue.taskrun() || queue.cq_overflow());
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

    /// Whether [`Ring::next_finished`] has anything to look at.
    pub(crate) fn has_arrived(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Whether the kernel may have left something for the next [`Ring::enter`]. It wakes when the first thing falls due, and for no
    /// later one: who sleeps on what is left, sleeps for ever. It may also say so in vain, until the next transfer is over.
    pub(crate) fn is_due(&mut self) -> bool {
        !self.is_idle() && self.ring.submission().taskrun()
    }

    /// The next transfer that is over, of those taken by [`Ring::enter`]. One of which only a part arrived goes on.
    pub(crate) fn next_finished(&mut self) -> Option<Finished> {
        while let Some((index, word)) = self.arrived.pop_front() {
            let flight = self.flights[index].as_mut().expect("what completes was on its way");
            let result = match usize::try_from(word) {
                Err(_) => Err(io::Error::from_raw_os_error(-word)),
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(moved) => {
                    flight.moved += moved;
                    if let Memory::Room(room) = &mut flight.transfer.memory {
                        room.filled = flight.moved;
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

/// Asks the kernel to let these bytes lie together, in huge pages: a device takes them in fewer pieces then. They stay where they are.
pub fn lay_together(bytes: &[u8]) {
    let start = bytes.as_ptr().map_addr(|address| address - address % HUGE_PAGE_BYTES).cast_mut();
    let length = (bytes.as_ptr_range().end.addr() - start.addr()).next_multiple_of(HUGE_PAGE_BYTES);
    // SAFETY: neither addresses nor contents change, whoever uses the memory around. If the kernel refuses, all is as before.
    unsafe { libc::madvise(start.cast(), length, libc::MADV_COLLAPSE) };
}

/// Asks the kernel for huge pages where nothing lies yet: there are fewer to make, and a device fills them in fewer pieces.
fn make_huge(room: &mut [MaybeUninit<u8>]) {
    let length = room.len() - room.len() % HUGE_PAGE_BYTES;
    // SAFETY: the room begins at a huge page, and neither addresses nor contents change. If the kernel refuses, all is as before.
    unsafe { libc::madvise(room.as_mut_ptr().cast(), length, libc::MADV_HUGEPAGE) };
}

impl Drop for Ring {
    /// The kernel may still write into what the flights own.
    fn drop(&mut self) {
        loop {
            while self.next_finished().is_some() {}
            if self.is_idle() {
                // The kernel takes a ring apart later; its files are free now.
                let _ = self.ring.submitter().unregister_files();
                return;
            }
            if let Err(error) = self.enter_for(1) {
                tracing::error!(%error, "cannot wait for the disk's transfers: their memory is given up");
                std::mem::forget(std::mem::take(&mut self.flights));
                return;
            }
        }
    }
}

impl Flight {
    fn entry(&mut self) -> squeue::Entry {
        let Self { transfer: Transfer { file, offset, bytes, memory, .. }, moved } = self;
        let (file, offset) = (Fixed(file.0), *offset + *moved as u64);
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
                // What one call does not take follows as after any transfer of which a part arrived.
                *areas = areas_behind(data, *moved).take(libc::UIO_MAXIOV as usize).collect();
                opcode::Writev::new(file, areas.as_ptr().cast(), areas.len() as u32).offset(offset).build()
            }
        }
    }
}

/// Where all but the first `skipped` bytes lie.
fn areas_behind(data: &Gather, mut skipped: usize) -> impl Iterator<Item = Area> {
    data.pieces().filter_map(move |piece| {
        let left = &piece[skipped.min(piece.len())..];
        skipped = skipped.saturating_sub(piece.len());
        (!left.is_empty()).then(|| Area { address: left.as_ptr().expose_provenance(), bytes: left.len() })
    })
}

impl Room {
    /// Room for so many bytes.
    pub fn new(bytes: usize) -> Self {
        let is_long = bytes >= HUGE_PAGE_BYTES;
        let align = if is_long { HUGE_PAGE_BYTES } else { BLOCK_BYTES };
        let memory: Vec<u8> = Vec::with_capacity(bytes + align);
        let start = memory.as_ptr().align_offset(align);
        let mut room = Self { memory, start, bytes, filled: 0 };
        if is_long {
            make_huge(room.spare());
        }
        room
    }

    fn spare(&mut self) -> &mut [MaybeUninit<u8>] {
        &mut self.memory.spare_capacity_mut()[self.start..self.start + self.bytes]
    }

    /// Reads all that it has room for, from this offset of the file on.
    ///
    /// # Errors
    /// The system's word, also when the file ends before.
    pub fn fill(&mut self, file: &File, offset: u64) -> io::Result<()> {
        while self.filled < self.bytes {
            let (from, left) = (offset + self.filled as u64, self.filled..self.bytes);
            match rustix::io::pread(file, &mut self.spare()[left], from) {
                Ok(([], _)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok((read, _)) => self.filled += read.len(),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// What was read, without copying it.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Room {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the kernel has read so much into the room, from its beginning, and nobody writes there any more.
        unsafe { slice::from_raw_parts(self.memory.as_ptr().add(self.start), self.filled) }
    }
}

impl Memory {
    /// Pieces of which each begins at a multiple of the block, to be written as a whole.
    pub(crate) fn gathered(data: Gather) -> Self {
        Self::Gathered(data, Vec::new())
    }

    /// Copies as much of `data` as it takes, if that is what it is for.
    pub(crate) fn fill(&mut self, data: &[u8]) {
        if let Self::Registered(buffer, _) | Self::Own(buffer) = self {
            let bytes = data.len().min(buffer.as_slice().len());
            buffer.as_mut_slice()[..bytes].copy_from_slice(&data[..bytes]);
        }
    }

    /// How many bytes it takes.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Registered(buffer, _) | Self::Own(buffer) => buffer.as_slice().len(),
            Self::Shared(bytes) => bytes.len(),
            Self::Gathered(data, _) => data.bytes(),
            Self::Room(room) => room.bytes,
        }
    }
}

/// Whether asking again is all that is needed.
fn is_transient(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN | libc::EBUSY))
}

/// What the processor maps as a whole.
pub(crate) const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Transfers that may be on their way at once.
const TRANSFERS_MAX: u32 = 64;
