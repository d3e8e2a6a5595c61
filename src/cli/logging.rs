//! Sets up logging to standard error. Each record is one line, and users' text in it is escaped.

use std::fmt;
use std::io::{self, IsTerminal as _};

use anyhow::Context as _;
use chronon_text::{escape_block, escape_line};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Starts the log at the level that `CHRONON_LOG` names, as text or, if `CHRONON_LOG_FORMAT` says
/// so, as JSON objects.
pub(super) fn start_logs(default: LevelFilter) -> anyhow::Result<()> {
    let level = match std::env::var("CHRONON_LOG") {
        Ok(text) => text.parse().ok().with_context(|| {
            format!("variable CHRONON_LOG: {text:?} is not allowed; it takes off, error, warn, info, debug or trace")
        })?,
        Err(_) => default,
    };
    let is_json = match std::env::var("CHRONON_LOG_FORMAT").as_deref() {
        Ok("json") => true,
        Ok("text") | Err(_) => false,
        Ok(other) => {
            anyhow::bail!("variable CHRONON_LOG_FORMAT: {other:?} is not allowed; it takes text or json")
        }
    };
    // This fails only on a second call in one process, as in tests. The first subscriber then
    // stays.
    let logs = tracing_subscriber::fmt().with_max_level(level);
    let _ = if is_json {
        logs.json().flatten_event(true).with_writer(|| EscapedJson(io::stderr())).try_init()
    } else {
        logs.with_ansi(io::stderr().is_terminal())
            .fmt_fields(EscapedFields)
            .with_writer(io::stderr)
            .try_init()
    };
    Ok(())
}

/// Formats the message and the fields of a text record as one escaped line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut plain = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut plain), fields)?;
        writer.write_str(&escape_line(&plain))
    }
}

/// Escapes the control characters that JSON allows raw. Each write is one complete record.
struct EscapedJson<W>(W);

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        self.0.write_all(escape_block(&String::from_utf8_lossy(record)).as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{EscapedFields, EscapedJson};

    const NAME: &str = "a\x1b[2J\r\nERROR \u{9b}\u{202e}";

    fn log() {
        tracing::warn!(topic = %NAME, "cannot post to {NAME}");
    }

    fn only_line(file: &tempfile::NamedTempFile) -> String {
        let line = std::fs::read_to_string(file).unwrap().trim_end().to_owned();
        assert!(!line.contains(|c: char| c.is_control() || c == '\u{202e}'), "{line:?}");
        line
    }

    #[test]
    fn a_text_record_is_one_escaped_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let logs = tracing_subscriber::fmt().with_ansi(false).fmt_fields(EscapedFields);
        tracing::subscriber::with_default(logs.with_writer(Arc::new(file.reopen().unwrap())).finish(), log);
        assert!(only_line(&file).ends_with(r"topic=a\u001b[2J\r\nERROR \u009b\u202e"));
    }

    #[test]
    fn a_json_record_decodes_to_the_exact_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let written = Arc::new(file.reopen().unwrap());
        let logs = tracing_subscriber::fmt().json().flatten_event(true);
        tracing::subscriber::with_default(
            logs.with_writer(move || EscapedJson(written.clone())).finish(),
            log,
        );
        assert_eq!(serde_json::from_str::<serde_json::Value>(&only_line(&file)).unwrap()["topic"], NAME);
    }
}
