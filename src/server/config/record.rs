//! The settings of the flight recorder.

use std::path::PathBuf;

use super::{ConfigError, Settings, get, parse_size, path};

/// The validated `record` keys.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RecordSettings {
    /// The directory for the recording's files.
    pub directory: PathBuf,
    /// The size limit of the files of one start.
    pub bytes_max: u64,
}

impl RecordSettings {
    /// Validates the settings. Returns `None` if they ask for no recording.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or for a limit without a directory.
    pub fn resolve(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        let parse =
            |text: &str| Some(parse_size(text)? as u64).filter(|bytes| (1 << 20..=1 << 40).contains(bytes));
        let limit = settings.contains_key(LIMIT).then(|| get(settings, LIMIT, parse)).transpose()?;
        match (path(settings, DIRECTORY)?, limit) {
            (Some(directory), _) => Ok(Some(Self { directory, bytes_max: limit.unwrap_or(BYTES_DEFAULT) })),
            (None, Some(_)) => Err(ConfigError::Missing { key: DIRECTORY }),
            (None, None) => Ok(None),
        }
    }
}

const DIRECTORY: &str = "record";
const LIMIT: &str = "record_limit";
const BYTES_DEFAULT: u64 = 1 << 30;
