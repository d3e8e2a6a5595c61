//! Carries a node's time across a restart of its process, so that a restart cannot make a clock jump count.
//!
//! The file names a boot of the operating system, and the wall time at which that began. The boot clock then tells how
//! long the node was down. After another boot nothing does, and the wall clock has to be believed.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crate::platform::boot_id;

#[derive(Debug)]
pub(crate) struct ClockAnchor {
    file: PathBuf,
    /// `None` if the system does not name its boots.
    boot: Option<String>,
    /// The time since 1970 at which this boot began, as the file has it.
    pub booted_at: Option<Duration>,
}

impl ClockAnchor {
    pub(crate) fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let boot = boot_id();
        let text = crate::small_file::read(&file).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read {}, so the wall clock is believed", file.display());
            }
            String::new()
        });
        let millis = boot.as_ref().and_then(|boot| text.strip_prefix(boot)?.trim().parse().ok());
        Self { file, boot, booted_at: millis.map(Duration::from_millis) }
    }

    /// Records the start of this boot by the time that the node follows. The page cache lasts as long as the boot,
    /// so the file needs no sync.
    pub(crate) fn set(&mut self, booted_at: Duration) {
        let Some(boot) = &self.boot else { return };
        if self.booted_at.is_some_and(|stored| stored.abs_diff(booted_at) < PRECISION) {
            return;
        }
        self.booted_at = Some(booted_at);
        let next = self.file.with_extension("next");
        let text = format!("{boot} {}\n", booted_at.as_millis());
        if let Err(error) = fs::write(&next, text).and_then(|()| fs::rename(&next, &self.file)) {
            tracing::warn!(%error, "cannot write {}", self.file.display());
        }
    }
}

const FILE: &str = "clock-anchor";
/// It is well within the tolerance of the cluster clock.
const PRECISION: Duration = Duration::from_millis(100);
