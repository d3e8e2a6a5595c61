//! Unstable: reads the files that are held in memory whole, such as a configuration.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

/// Reads a text of at most 1 MiB, also from a pipe or a device.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if it is longer or not UTF-8, and any error of the file.
pub fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "it exceeds the limit of 1 MiB; check that it is the right file",
        ));
    }
    String::from_utf8(bytes)
        .map_err(|error| io::Error::new(ErrorKind::InvalidData, format!("it is not UTF-8: {error}")))
}

const BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    #[test]
    fn an_endless_file_is_refused() {
        let error = super::read("/dev/zero".as_ref()).unwrap_err();
        assert!(error.to_string().contains("1 MiB"), "{error}");
    }
}
