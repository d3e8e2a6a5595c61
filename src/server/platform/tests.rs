//! Runs the same tests on each form of the platform calls.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use chronon_core::engine::BLOCK_BYTES;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::time::clock_gettime;

use crate::disk::aligned::AlignedBuffer;

/// More signals than any pipe holds by default.
const FLOOD: usize = 70_000;

fn is_readable(descriptor: &impl AsFd) -> bool {
    poll(&mut [PollFd::new(descriptor, PollFlags::IN)], Some(&Timespec::default())).unwrap() > 0
}

macro_rules! contract {
    ($form:ident) => {
        mod $form {
            use super::*;
            use crate::platform::$form::*;

            #[test]
            fn a_file_without_read_ahead_is_read_as_usual() {
                let path = std::env::current_exe().unwrap();
                let files = [File::open(&path).unwrap(), File::open(&path).unwrap()];
                disable_read_ahead(&files[0]).unwrap();
                let [random, usual] = files.map(|file| {
                    let mut bytes = [0; 64];
                    file.read_exact_at(&mut bytes, 4090).unwrap();
                    bytes
                });
                assert_eq!(random, usual);
            }

            #[test]
            fn any_number_of_signals_is_cleared_at_once() {
                let signal = Signal::new().unwrap();
                for count in [1, 512, FLOOD] {
                    assert!(!is_readable(&signal));
                    (0..count).for_each(|_| signal.raise());
                    assert!(is_readable(&signal));
                    signal.clear().unwrap();
                }
                assert!(!is_readable(&signal));
            }

            #[test]
            fn an_event_loop_sees_the_signal_after_a_flood() {
                let signal = Signal::new().unwrap();
                let mut queue = Poll::new().unwrap();
                let descriptor = signal.as_fd().as_raw_fd();
                queue.registry().register(&mut SourceFd(&descriptor), Token(0), Interest::READABLE).unwrap();
                let mut has_event = || {
                    let mut events = Events::with_capacity(1);
                    queue.poll(&mut events, Some(Duration::ZERO)).unwrap();
                    !events.is_empty()
                };
                for count in [1, FLOOD, 1] {
                    (0..count).for_each(|_| signal.raise());
                    assert!(has_event(), "no event after {count} signals");
                    signal.rearm().unwrap();
                    assert!(!has_event());
                }
            }

            #[test]
            fn a_precise_wait_lasts_its_timeout_and_loses_no_event() {
                let signal = Signal::new().unwrap();
                let mut queue = Poll::new().unwrap();
                let descriptor = signal.as_fd().as_raw_fd();
                queue.registry().register(&mut SourceFd(&descriptor), Token(0), Interest::READABLE).unwrap();
                let timeout = Duration::from_micros(300);
                let began = std::time::Instant::now();
                let mut has_event = || {
                    let mut events = Events::with_capacity(1);
                    let left = wait_precisely(queue.registry(), timeout);
                    queue.poll(&mut events, Some(left)).unwrap();
                    !events.is_empty()
                };
                assert!(!has_event() && began.elapsed() >= timeout);
                signal.raise();
                assert!(has_event());
            }

            #[test]
            fn a_flushed_write_is_read_back() {
                let folder = tempfile::tempdir().unwrap();
                let path = folder.path().join("segment");
                let mut block = AlignedBuffer::new(BLOCK_BYTES);
                block.as_mut_slice().fill(7);
                let mut options = OpenOptions::new();
                let file = open_direct(options.write(true).create(true), OFlags::DSYNC, &path).unwrap();
                assert!(rustix::fs::fcntl_getfl(&file).unwrap().contains(OFlags::DSYNC));
                file.write_all_at(block.as_slice(), 0).unwrap();
                flush_dsync_writes(&file).unwrap();
                let mut read = AlignedBuffer::new(BLOCK_BYTES);
                let file = open_direct(OpenOptions::new().read(true), OFlags::empty(), &path).unwrap();
                file.read_exact_at(read.as_mut_slice(), 0).unwrap();
                assert_eq!(read.as_slice(), block.as_slice());
            }

            #[test]
            fn a_connection_with_a_timeout_carries_data() {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                set_unacknowledged_timeout(&stream, Duration::from_secs(3)).unwrap();
                stream.write_all(b"x").unwrap();
                let mut received = [0];
                listener.accept().unwrap().0.read_exact(&mut received).unwrap();
                assert_eq!(&received, b"x");
            }

            #[test]
            fn page_advice_keeps_the_contents() {
                let mut memory = AlignedBuffer::new(4 << 20);
                memory.as_mut_slice().fill(7);
                collapse_pages(memory.as_slice().as_ptr(), memory.as_slice().len());
                request_huge_pages(Vec::with_capacity(BLOCK_BYTES).spare_capacity_mut());
                assert!(memory.as_slice().iter().all(|byte| *byte == 7));
            }

            #[test]
            fn the_clock_advances() {
                let before = clock_gettime(BOOT_CLOCK);
                std::thread::sleep(Duration::from_millis(2));
                assert!(clock_gettime(BOOT_CLOCK) > before);
                assert!(boot_id().is_none_or(|id| id.len() == 36 && boot_id() == Some(id)));
            }

            #[test]
            fn the_limit_on_open_files_stays_within_the_hard_limit() {
                assert_eq!(open_files_max(Some(1024)), Some(1024));
            }
        }
    };
}

#[cfg(target_os = "linux")]
contract!(linux);
contract!(portable);

#[test]
fn the_portable_flush_reports_a_failed_sync() {
    // A pipe cannot be synced.
    let (_reader, writer) = std::io::pipe().unwrap();
    assert!(super::portable::flush_dsync_writes(&File::from(OwnedFd::from(writer))).is_err());
}

#[test]
fn the_portable_limit_on_open_files_is_finite() {
    assert_eq!([None, Some(u64::MAX)].map(super::portable::open_files_max), [Some(10_240); 2]);
}
