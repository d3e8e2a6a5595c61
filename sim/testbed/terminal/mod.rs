//! Unstable: what all commands share. Output, its format, progress and Ctrl-C.

#[macro_use]
pub mod print;

pub mod format;
pub mod interrupt;
pub mod progress;

/// Returns the number of threads, by default one per core.
pub fn jobs(asked: Option<u16>) -> usize {
    asked.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from)
}
