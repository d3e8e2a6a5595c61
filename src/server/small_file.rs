//! Unstable: reads the files that are held in memory whole, such as a configuration.

use std::io;
use std::path::Path;

/// Reads a text of at most 1 MiB, also from a pipe or a device.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if it is longer or is no text, and any error of the file.
pub fn read(path: &Path) -> io::Result<String> {
    chronon_text::read_text(path, 1 << 20)
}
