//! Converts the input to UTF-8 as it is read.

use std::io::{Cursor, Read};

use anyhow::bail;
use clap::ValueEnum;
use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// The encoding of a file without a byte order mark.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Encoding {
    #[value(name = "utf-8")]
    Utf8,
    #[value(name = "utf-16le")]
    Utf16Le,
    #[value(name = "utf-16be")]
    Utf16Be,
    #[value(name = "windows-1252")]
    Windows1252,
}

pub(super) struct Decoded {
    /// UTF-8 without a byte order mark. Invalid UTF-8 passes unchanged, so that only its row is refused.
    pub input: Box<dyn Read>,
    /// True if the input was converted, so that U+FFFD stands for what was invalid.
    pub is_converted: bool,
}

pub(super) fn decode(mut input: Box<dyn Read>, given: Option<Encoding>) -> anyhow::Result<Decoded> {
    let mut head = Vec::new();
    input.by_ref().take(4).read_to_end(&mut head)?;
    match head[..] {
        [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
            bail!("this is a workbook or a ZIP archive; save the sheet as CSV")
        }
        [0x1f, 0x8b, ..] => bail!("this is compressed; pipe it through `gzip -dc` into `--file -`"),
        [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => bail!("this is UTF-32; save it as UTF-8"),
        [1..=0xff, 0, ..] if given.is_none() => bail!("{UNMARKED}; give --encoding utf-16le"),
        [0, 1..=0xff, ..] if given.is_none() => bail!("{UNMARKED}; give --encoding utf-16be"),
        _ => {}
    }
    let encoding = match (encoding_rs::Encoding::for_bom(&head), given) {
        (Some((marked, _)), _) => marked,
        (None, None | Some(Encoding::Utf8)) => UTF_8,
        (None, Some(Encoding::Utf16Le)) => UTF_16LE,
        (None, Some(Encoding::Utf16Be)) => UTF_16BE,
        (None, Some(Encoding::Windows1252)) => WINDOWS_1252,
    };
    let is_converted = encoding != UTF_8;
    let input = DecodeReaderBytesBuilder::new()
        .encoding(is_converted.then_some(encoding))
        .utf8_passthru(true)
        .strip_bom(true)
        .build_with_buffer(Cursor::new(head).chain(input), vec![0; BUFFER_BYTES])?;
    Ok(Decoded { input: Box::new(input), is_converted })
}

/// A batch ends where the input needs another read, so reads must be large.
pub(super) const BUFFER_BYTES: usize = 256 << 10;
const UNMARKED: &str = "this looks like UTF-16 without a byte order mark";
