//! The `--header` flag. Its values are secrets, so no error quotes one.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use anyhow::Context as _;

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
        let text = chronon_text::read_text(path.as_ref(), FILE_BYTES_MAX)
            .with_context(|| format!("cannot read headers from {path}"))?;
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
