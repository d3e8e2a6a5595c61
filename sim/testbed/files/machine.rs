//! A file system and the one live process that may use it.

use std::io;

use super::call::Call;
use super::model::FileSystem;

#[derive(Default)]
pub(super) struct Machine {
    pub(super) files: FileSystem,
    /// The number of the live process.
    pub(super) process: u64,
}

impl Machine {
    pub(super) fn call<T>(
        &mut self,
        process: u64,
        _: &Call<'_>,
        action: impl FnOnce(&mut FileSystem) -> io::Result<T>,
    ) -> io::Result<T> {
        if process != self.process {
            return Err(io::Error::other("the simulated process has ended"));
        }
        action(&mut self.files)
    }

    pub(super) fn kill(&mut self) {
        self.files.kill();
        self.process += 1;
    }
}
