//! Simulates power cuts with a dedicated XFS filesystem on a loop device.
//!
//! ```text
//! make     formats FOLDER/image and mounts it on FOLDER/top
//! cut      shuts the filesystem down: unsynced writes, files and renames are lost, new ones fail
//! restore  mounts it again, which replays its log as after a reboot
//! drop     unmounts it; this also happens if the process is killed
//! ```
//!
//! Synced data has reached the image, an ordinary file that survives every cut. This therefore does
//! not simulate a drive that loses its own write cache.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// A mounted filesystem.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    top: PathBuf,
    /// A helper process that unmounts the filesystem when its standard input closes, on drop or
    /// when this process dies.
    unmounter: Child,
}

/// A failure to create, cut or restore a [`LoopDisk`].
#[derive(Debug, thiserror::Error)]
pub enum LoopDiskError {
    /// These prerequisites are missing.
    #[error("cannot simulate power cuts, because these are missing: {}", .0.join(", "))]
    Lacking(Vec<String>),
    /// An external program failed.
    #[error("`{command}` failed: {words}")]
    Command {
        /// The command line.
        command: String,
        /// The program's error output.
        words: String,
    },
    /// An operating system call failed.
    #[error("cannot {what} {}: {cause}", .path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The path that it was applied to.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The filesystem is still readable after a cut.
    #[error("{}: the filesystem is still readable after the simulated power cut, so the cut did not take \
         effect and the test would prove nothing", .0.display())]
    NotCut(PathBuf),
}

impl LoopDisk {
    /// Creates and mounts a filesystem in `folder`, which must not exist.
    ///
    /// # Errors
    /// [`LoopDiskError`]; nothing is left behind. Missing prerequisites are reported before
    /// anything is created.
    pub fn make(folder: &Path) -> Result<Self, LoopDiskError> {
        let lacking = lacking();
        if !lacking.is_empty() {
            return Err(LoopDiskError::Lacking(lacking));
        }
        fs::create_dir(folder).map_err(io("create", folder))?;
        let made = Self::make_in(folder);
        if made.is_err() {
            // Best effort: the first error is the one to report.
            let _ = fs::remove_dir_all(folder);
        }
        made
    }

    fn make_in(folder: &Path) -> Result<Self, LoopDiskError> {
        let image = folder.join("image");
        let top = folder.join("top");
        fs::create_dir(&top).map_err(io("create", &top))?;
        let file = File::create_new(&image).map_err(io("create", &image))?;
        file.set_len(IMAGE_BYTES).map_err(io("resize", &image))?;
        run(Command::new("mkfs.xfs").arg("-q").arg(&image))?;
        let unmounter = Command::new("sh")
            .args(["-c", "read -r _; umount --lazy \"$0\""])
            .arg(&top)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A separate process group keeps Ctrl-C from killing the helper along with the test.
            .process_group(0)
            .spawn()
            .map_err(io("start the unmount helper for", &top))?;
        let disk = Self { image, top, unmounter };
        disk.mount()?;
        Ok(disk)
    }

    /// Returns the path of the image file.
    pub fn image(&self) -> &Path {
        &self.image
    }

    /// Returns the mount point.
    pub fn top(&self) -> &Path {
        &self.top
    }

    /// Cuts the power.
    ///
    /// # Errors
    /// [`LoopDiskError`], in particular if the filesystem stays readable.
    pub fn cut(&self) -> Result<(), LoopDiskError> {
        run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&self.top))?;
        // A test whose power cuts do nothing would prove nothing.
        if fs::read_dir(&self.top).is_ok() {
            return Err(LoopDiskError::NotCut(self.top.clone()));
        }
        Ok(())
    }

    /// Remounts the filesystem after a cut. Every process that used it must have exited.
    ///
    /// # Errors
    /// [`LoopDiskError`], in particular if the filesystem stays busy.
    pub fn restore(&self) -> Result<(), LoopDiskError> {
        let start = Instant::now();
        // A killed process's io_uring operations keep files open until the kernel finishes them.
        while let Err(error) = run(Command::new("umount").arg(&self.top)) {
            if start.elapsed() > UNMOUNT_WAIT_MAX {
                return Err(error);
            }
            thread::sleep(UNMOUNT_RETRY_EVERY);
        }
        self.mount()
    }

    fn mount(&self) -> Result<(), LoopDiskError> {
        run(Command::new("mount").args(["-t", "xfs", "-o", "loop"]).args([&self.image, &self.top]))
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        drop(self.unmounter.stdin.take());
        // Best effort: the helper exits on its own, and `drop` cannot report an error.
        let _ = self.unmounter.wait();
    }
}

/// Returns the missing prerequisites.
fn lacking() -> Vec<String> {
    if !crate::platform::HAS_LOOP_DEVICES {
        return vec!["Linux".to_owned()];
    }
    let not_root = (!rustix::process::geteuid().is_root()).then(|| "root privileges".to_owned());
    let is_missing = |program: &str| {
        let tried = Command::new(program).arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status();
        tried.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    let programs = PROGRAMS.into_iter().filter(|(program, _)| is_missing(program));
    not_root
        .into_iter()
        .chain(programs.map(|(program, from)| format!("{program} (package {from})")))
        .collect()
}

fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LoopDiskError {
    let path = path.to_owned();
    move |cause| LoopDiskError::Io { what, path, cause }
}

fn run(command: &mut Command) -> Result<(), LoopDiskError> {
    let output = command.stdin(Stdio::null()).output();
    let words = match output {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; "),
        Err(error) => error.to_string(),
    };
    let arguments = command.get_args().map(|argument| argument.to_string_lossy());
    let command = [command.get_program().to_string_lossy()].into_iter().chain(arguments);
    Err(LoopDiskError::Command { command: command.collect::<Vec<_>>().join(" "), words })
}

/// The required programs, each with its package.
const PROGRAMS: [(&str, &str); 4] =
    [("mkfs.xfs", "xfsprogs"), ("xfs_io", "xfsprogs"), ("mount", "mount"), ("umount", "mount")];
/// Space for a full journal and its snapshots; `mkfs.xfs` needs at least 300 MiB. The file is
/// sparse.
const IMAGE_BYTES: u64 = 700 << 20;
/// The longest time that a killed process may keep the filesystem busy.
const UNMOUNT_WAIT_MAX: Duration = Duration::from_secs(20);
const UNMOUNT_RETRY_EVERY: Duration = Duration::from_millis(10);
