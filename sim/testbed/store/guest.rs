//! The interface that a storage engine implements.

use std::error::Error;

use crate::files::{File, Fs};
use crate::random::Draw;

/// The result of a store's operation. `?` converts any error.
pub type StoreResult<T> = Result<T, Box<dyn Error>>;

/// A transactional key-value store on simulated files. Dropping the store closes it.
///
/// Its calls to the files must not depend on a clock, on the timing of threads or on hash-map order.
pub trait Store: Sized + 'static {
    /// Switches that each seed turns on or off. [`Boot::has`] reads them.
    const OPTIONS: &'static [&'static str] = &[];
    /// The kinds of faults that seeds draw from, and that `exhaust` tries.
    const FAULTS: &'static [&'static str] = &["crash", "kill", "eio", "enospc"];
    /// The size of the largest value that a seed draws, from 8 bytes to 16 MiB.
    const VALUE_BYTES_MAX: usize = 256 << 10;
    /// The most writes that a seed puts in one transaction. Use 1 for a store without transactions.
    const WRITES_MAX: usize = 8;

    /// Creates the store, or opens and recovers it.
    fn open(boot: &Boot) -> StoreResult<Self>;

    /// Applies all writes atomically. `Ok` promises that they are durable. After an error, they may
    /// have been applied or not. No two writes have the same key.
    fn commit(&mut self, writes: &[Write]) -> StoreResult<()>;

    /// Returns the value of a key.
    fn get(&mut self, key: &str) -> StoreResult<Option<Vec<u8>>>;

    /// Does maintenance that changes no value, such as a compaction or a checkpoint.
    fn compact(&mut self) -> StoreResult<()> {
        Ok(())
    }
}

/// One write of a transaction.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Write {
    /// The key, of 1 to 64 ASCII letters, digits, `-` and `_`.
    pub key: String,
    /// The new value, or `None` to delete the key.
    pub value: Option<Vec<u8>>,
}

/// The surroundings of a process that opens the store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Boot {
    /// The files, as the previous process and its crash left them.
    pub fs: Fs,
    /// Random numbers, which differ for each process.
    pub entropy: Draw,
    pub(super) options: Vec<String>,
}

impl Boot {
    /// Returns true if an option is on.
    pub fn has(&self, option: &str) -> bool {
        self.options.iter().any(|name| name == option)
    }

    /// Passes the file at `path` to `open`, for an engine that cannot survive a crash while it
    /// formats a file. A new file gets its name only after `open` has succeeded.
    pub fn open_atomically<T>(
        &self,
        path: &str,
        open: impl FnOnce(File) -> StoreResult<T>,
    ) -> StoreResult<T> {
        let store = if self.fs.exists(path)? {
            open(self.fs.open(path)?)?
        } else {
            let draft = format!("{path}.new");
            let file = self.fs.open_or_create(&draft)?;
            file.set_len(0)?;
            let store = open(file.clone())?;
            file.sync()?;
            self.fs.rename(&draft, path)?;
            store
        };
        // The name of an existing file may come from a process that was killed before this sync.
        self.fs.sync_dir(&format!("{path}/.."))?;
        Ok(store)
    }
}
