//! The `--header` flag. Its values are secrets, so no error quotes one.

use std::convert::Infallible;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::str::FromStr;

use anyhow::{Context as _, ensure};

use chronon_wire::proto::ext::HttpHeader;

/// `NAME: VALUE` or `@FILE`. Parsing cannot fail, because a usage error would print the value.
#[derive(Clone)]
pub(crate) struct HeaderArg(String);

/// Returns the headers of all flags. The node validates their names and values.
pub(crate) fn read_headers(flags: &[HeaderArg]) -> anyhow::Result<Vec<HttpHeader>> {
    let mut headers = Vec::new();
    for HeaderArg(flag) in flags {
        let Some(path) = flag.strip_prefix('@') else {
            headers.push(parse(flag).context("--header must be 'NAME: VALUE', or @FILE")?);
            continue;
        };
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
        let bytes = read.with_context(|| format!("cannot read headers from {path}"))?;
        ensure!(bytes as u64 <= FILE_BYTES_MAX, "{path} has more than {FILE_BYTES_MAX} bytes of headers");
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
            headers
                .push(parse(line).with_context(|| format!("line {number} of {path} must be NAME: VALUE"))?);
        }
    }
    Ok(headers)
}

fn parse(line: &str) -> Option<HttpHeader> {
    let (name, value) = line.split_once(':')?;
    Some(HttpHeader { name: name.to_owned(), value: value.trim_matches([' ', '\t']).to_owned() })
}

impl FromStr for HeaderArg {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for HeaderArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HeaderArg(..)")
    }
}

const FILE_BYTES_MAX: u64 = 64 << 10;
