//! The text encodings that spreadsheets and Windows write.

use std::io::{self, BufReader, Bytes, Cursor, Read};

use anyhow::{bail, ensure};
use clap::ValueEnum;

/// An encoding that no byte-order mark reveals.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Encoding {
    #[value(name = "utf-8", alias = "utf8")]
    Utf8,
    #[value(name = "windows-1252", aliases = ["cp1252", "latin1", "iso-8859-1"])]
    Windows1252,
}

/// Converts UTF-16 to UTF-8. A broken character becomes an invalid byte, so that its row is refused.
struct Utf16 {
    input: Bytes<BufReader<Box<dyn Read>>>,
    unit: ByteOrder,
    /// The first half of a surrogate pair.
    high: Option<u16>,
}

/// Reads one unit of UTF-16.
type ByteOrder = fn([u8; 2]) -> u16;

/// Removes a byte-order mark, and converts UTF-16 to UTF-8.
pub(super) fn detect(mut input: Box<dyn Read>, given: Option<Encoding>) -> anyhow::Result<Box<dyn Read>> {
    let mut head = Vec::new();
    input.by_ref().take(4).read_to_end(&mut head)?;
    let (mark, unit): (usize, Option<ByteOrder>) = match head[..] {
        [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
            bail!("this is a workbook or a ZIP archive; save the sheet as CSV")
        }
        [0x1f, 0x8b, ..] => bail!("this is compressed; pipe it through `gzip -dc` into `--file -`"),
        [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => bail!("this is UTF-32; save it as UTF-8"),
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        [1..=0xff, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=0xff, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    ensure!(unit.is_none() || given.is_none(), "this is UTF-16; leave --encoding out");
    ensure!(mark == 0 || given != Some(Encoding::Windows1252), "this is UTF-8; leave --encoding out");
    let input: Box<dyn Read> = Box::new(Cursor::new(head.split_off(mark)).chain(input));
    Ok(match unit {
        Some(unit) => Box::new(Utf16 { input: BufReader::new(input).bytes(), unit, high: None }),
        None => input,
    })
}

impl Encoding {
    /// Decodes a line. The flag is false if invalid bytes were replaced.
    pub(super) fn decode(self, bytes: Vec<u8>) -> (String, bool) {
        match self {
            Self::Utf8 => match String::from_utf8(bytes) {
                Ok(text) => (text, true),
                Err(error) => (String::from_utf8_lossy(error.as_bytes()).into_owned(), false),
            },
            Self::Windows1252 => {
                let special = |byte: u8| WINDOWS_1252.chars().nth(usize::from(byte.checked_sub(0x80)?));
                (bytes.into_iter().map(|byte| special(byte).unwrap_or(char::from(byte))).collect(), true)
            }
        }
    }
}

impl Read for Utf16 {
    /// Needs a buffer of at least [`STEP_BYTES_MAX`] bytes.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut length = 0;
        while length + STEP_BYTES_MAX <= out.len() {
            let first = self.input.next().transpose()?;
            let (Some(first), Some(second)) = (first, self.input.next().transpose()?) else {
                if self.high.take().is_some() || first.is_some() {
                    out[length] = INVALID;
                    length += 1;
                }
                break;
            };
            let (unit, high) = ((self.unit)([first, second]), self.high.take());
            self.high = Some(unit).filter(|unit| (0xd800..0xdc00).contains(unit));
            for decoded in char::decode_utf16(high.into_iter().chain(self.high.is_none().then_some(unit))) {
                out[length] = INVALID;
                length += decoded.map_or(1, |char| char.encode_utf8(&mut out[length..]).len());
            }
        }
        Ok(length)
    }
}

/// The most UTF-8 that one unit of UTF-16 completes.
const STEP_BYTES_MAX: usize = 4;
const INVALID: u8 = 0xff;
/// The characters of the bytes 0x80 to 0x9F. All others are those of Unicode.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
