//! Encodes numbers for the HTML report as contiguous typed columns, which its scripts read without
//! copying.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use miniz_oxide::deflate::compress_to_vec_zlib;
use serde::Serialize;

/// A set of named columns.
#[derive(Default)]
pub struct Columns {
    wide: Vec<u8>,
    narrow: Vec<u8>,
    wide_names: Vec<Column>,
    narrow_names: Vec<Column>,
}

/// A column's name, its bytes per value (8 for a float, 4 for an integer) and its length.
#[derive(Serialize)]
pub struct Column(String, u8, usize);

impl Columns {
    /// Adds a column of times in nanoseconds. They are exact up to 100 days.
    pub fn times(&mut self, name: &str, times: impl Iterator<Item = u64>) {
        let before = self.wide.len();
        times.for_each(|time| self.wide.extend_from_slice(&(time as f64).to_le_bytes()));
        let count = (self.wide.len() - before) / 8;
        self.wide_names.push(Column(name.to_owned(), 8, count));
    }

    /// Adds a column of integers. Larger values saturate at `u32::MAX`.
    pub fn numbers(&mut self, name: &str, numbers: impl Iterator<Item = u64>) {
        let before = self.narrow.len();
        numbers.for_each(|number| self.narrow.extend_from_slice(&narrowed(number).to_le_bytes()));
        let count = (self.narrow.len() - before) / 4;
        self.narrow_names.push(Column(name.to_owned(), 4, count));
    }

    /// Returns the column descriptions in storage order, and the packed data. The 8-byte columns
    /// come first, so that every column is aligned.
    pub fn packed(self) -> (Vec<Column>, String) {
        let names = self.wide_names.into_iter().chain(self.narrow_names).collect();
        (names, packed(&[self.wide, self.narrow].concat()))
    }
}

/// The placeholder for a missing value.
pub const NONE: u32 = u32::MAX;

fn narrowed(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(NONE)
}

/// Encodes bytes with zlib and base64, which browsers can decode natively.
pub fn packed(bytes: &[u8]) -> String {
    STANDARD.encode(compress_to_vec_zlib(bytes, LEVEL))
}

/// The compression level. Higher levels take twice the time to save a few percent.
const LEVEL: u8 = 5;

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use miniz_oxide::inflate::decompress_to_vec_zlib;

    use super::Columns;

    #[test]
    fn columns_are_contiguous_with_the_widest_first() {
        let mut columns = Columns::default();
        columns.numbers("op", [7, 1 << 40].into_iter());
        columns.times("at", [5].into_iter());
        let (names, text) = columns.packed();
        assert_eq!(serde_json::json!(names), serde_json::json!([["at", 8, 1], ["op", 4, 2]]));
        let bytes = decompress_to_vec_zlib(&STANDARD.decode(text).expect("base64")).expect("zlib");
        let expected = [5f64.to_le_bytes().as_slice(), &7u32.to_le_bytes(), &u32::MAX.to_le_bytes()].concat();
        assert_eq!(bytes, expected);
    }
}
