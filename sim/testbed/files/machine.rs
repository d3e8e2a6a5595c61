//! A file system, the one live process that may use it, and the injection of faults into its calls.
//!
//! A fault that ends the process does not unwind. It fixes the disk, and fails all later calls of
//! that process, so the guest returns by its own error paths.

use std::io::{self, ErrorKind};

use super::call::{Call, Target};
use super::event::{Damage, Event};
use super::fault::{Aim, Fault, FaultKind};
use super::model::{FileSystem, SECTOR_BYTES};
use crate::random::Key;

#[derive(Default)]
pub(crate) struct Machine {
    pub(super) files: FileSystem,
    /// The number of the live process.
    pub(super) process: u64,
    /// True once a step has exceeded the disk's real capacity.
    pub(crate) has_overflowed: bool,
    step: Option<Injector>,
}

/// The behaviour of the disk under faults.
#[derive(Clone, Copy)]
pub(crate) struct Hardware {
    pub(crate) key: Key,
    /// True if a crash can keep a part of a sector.
    pub(crate) tears_sectors: bool,
    /// True if the data of a failed sync is never written.
    pub(crate) has_lossy_sync: bool,
}

/// Records the calls of one step of a scenario, and injects its fault.
struct Injector {
    hardware: Hardware,
    /// The fault, until it strikes.
    fault: Option<Fault>,
    /// The number of calls that the fault's aim has counted.
    counted: u64,
    is_full: bool,
    events: Vec<Event>,
    events_max: usize,
}

impl Machine {
    /// Starts to record. After `events_max` events the process ends.
    pub(crate) fn begin_step(&mut self, hardware: Hardware, fault: Option<Fault>, events_max: usize) {
        assert!(self.step.is_none(), "steps do not overlap");
        self.step =
            Some(Injector { hardware, fault, counted: 0, is_full: false, events: Vec::new(), events_max });
    }

    /// Returns the step's events. A crash or a kill whose call never came strikes now, if `may_strike`.
    pub(crate) fn end_step(&mut self, may_strike: bool) -> Vec<Event> {
        let mut injector = self.step.take().expect("a step has begun");
        if let Some(fault) = injector.fault.take().filter(|fault| may_strike && fault.kind.ends_process()) {
            injector.strike(&fault, "after the step".to_owned(), &mut self.files);
            self.kill();
        }
        injector.events
    }

    pub(super) fn call<T>(
        &mut self,
        process: u64,
        call: &Call<'_>,
        action: impl FnOnce(&mut FileSystem) -> io::Result<T>,
    ) -> io::Result<T> {
        if process != self.process {
            return Err(ended());
        }
        let Some(injector) = &mut self.step else { return action(&mut self.files) };
        let arguments = &call.arguments[..call.arguments.floor_char_boundary(ARGUMENTS_BYTES_MAX)];
        let fault = injector.take_due_fault(call);
        if let Some(fault) = &fault {
            injector.strike(fault, format!("at `{} {arguments}`", call.kind.word()), &mut self.files);
        }
        let struck = fault.map(|fault| fault.kind);
        if struck.is_some_and(FaultKind::ends_process) || injector.events.len() >= injector.events_max {
            self.kill();
            return Err(ended());
        }
        let result = if struck == Some(FaultKind::Eio) {
            injector.fail(call, &mut self.files, os_error(EIO, ErrorKind::Other))
        } else if injector.is_full && call.kind.needs_space() {
            injector.fail(call, &mut self.files, os_error(ENOSPC, ErrorKind::StorageFull))
        } else {
            let result = action(&mut self.files);
            self.has_overflowed |= result.as_ref().is_err_and(|error| error.kind() == ErrorKind::StorageFull);
            result
        };
        injector.events.push(Event::Call {
            kind: call.kind,
            arguments: arguments.to_owned(),
            error: result.as_ref().err().map(io::Error::to_string),
            is_dirty: !self.files.unsynced().is_empty(),
        });
        result
    }

    pub(super) fn kill(&mut self) {
        self.files.kill();
        self.process += 1;
    }
}

impl Injector {
    fn take_due_fault(&mut self, call: &Call<'_>) -> Option<Fault> {
        let number = match self.fault.as_ref()?.aim {
            Aim::Call(number) => number,
            Aim::CallOf(kind, number) if kind == call.kind => number,
            Aim::CallOf(..) | Aim::End => return None,
        };
        self.counted += 1;
        // A full disk shows only at a call that needs space.
        self.fault.take_if(|fault| {
            self.counted >= number && (fault.kind != FaultKind::Enospc || call.kind.needs_space())
        })
    }

    fn strike(&mut self, fault: &Fault, moment: String, files: &mut FileSystem) {
        let mut damage = Damage::default();
        match fault.kind {
            FaultKind::Crash => {
                let fates = fault.fates(files.unsynced(), self.hardware.key, self.hardware.tears_sectors);
                damage = Damage::inflict(files, fates);
            }
            FaultKind::Enospc => self.is_full = true,
            FaultKind::Kill | FaultKind::Eio => {}
        }
        self.events.push(Event::Fault { kind: fault.kind, moment, damage });
    }

    /// Applies the partial effect of a call that fails, and returns `error`.
    fn fail<T>(&self, call: &Call<'_>, files: &mut FileSystem, error: io::Error) -> io::Result<T> {
        match call.target {
            Target::Write { inode, offset, data } if !data.is_empty() => {
                let stop = offset.saturating_add(self.hardware.key.draw(&[offset]).below(data.len() as u64));
                let boundary = stop - stop % SECTOR_BYTES as u64;
                files.write(inode, offset, &data[..boundary.saturating_sub(offset) as usize])?;
            }
            Target::Sync(inode) if self.hardware.has_lossy_sync => files.mark_clean(inode, |_| true),
            Target::Write { .. } | Target::Sync(_) | Target::None => {}
        }
        Err(error)
    }
}

fn ended() -> io::Error {
    io::Error::other("the simulated process has ended")
}

fn os_error(unix_code: i32, kind: ErrorKind) -> io::Error {
    if cfg!(unix) { io::Error::from_raw_os_error(unix_code) } else { kind.into() }
}

const EIO: i32 = 5;
const ENOSPC: i32 = 28;
const ARGUMENTS_BYTES_MAX: usize = 200;
