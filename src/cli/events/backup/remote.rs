//! Backups in object storage. Each passes through a temporary file, because a restore reads its backup twice.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use chronon_server::object_store::{ObjectError, ObjectStore, Upload, is_url};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::output::{progress, warn};

/// A backup that can be read at `path`, for as long as this exists.
pub(super) struct Local {
    pub path: PathBuf,
    _directory: Option<TempDir>,
}

impl Local {
    /// Downloads the backup if `name` is the URL of an object.
    pub(super) fn fetch(name: &Path) -> anyhow::Result<Self> {
        let Some(url) = url_of(name) else { return Ok(Self { path: name.to_owned(), _directory: None }) };
        let store = open(url)?;
        let local = Self::temporary()?;
        runtime()?.block_on(download(&store, &local.path))?;
        Ok(local)
    }

    fn temporary() -> anyhow::Result<Self> {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::Builder::new()
            .prefix("chronon-backup-")
            .permissions(std::fs::Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a temporary directory (variable TMPDIR)")?;
        Ok(Self { path: directory.path().join("backup"), _directory: Some(directory) })
    }
}

pub(super) fn url_of(name: &Path) -> Option<&str> {
    name.to_str().filter(|text| is_url(text))
}

/// Stores the file that `write` makes. It checks the access first, and the object appears only when it is complete.
pub(super) fn store<T>(url: &str, write: impl FnOnce(&Path) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let cannot = || format!("cannot write {url}");
    let store = open(url).with_context(cannot)?;
    let local = Local::temporary()?;
    let runtime = runtime()?;
    let upload = runtime.block_on(retried(|| store.begin_upload(store.path()))).with_context(cannot)?;
    let written = write(&local.path).and_then(|written| {
        runtime.block_on(upload_parts(&store, &upload, &local.path)).with_context(cannot)?;
        Ok(written)
    });
    if written.is_err()
        && let Err(error) = runtime.block_on(retried(|| store.abort_upload(&upload)))
    {
        warn(format_args!("the parts of an unfinished upload may remain in the bucket: {error}"));
    }
    written
}

fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

fn open(url: &str) -> anyhow::Result<ObjectStore> {
    let store = ObjectStore::open(url).map_err(|reason| anyhow!(reason))?;
    if store.path().is_empty() || url.trim_end().ends_with('/') {
        bail!("the URL must name an object, such as s3://BUCKET/chronon.backup");
    }
    Ok(store)
}

async fn upload_parts(store: &ObjectStore, upload: &Upload, path: &Path) -> anyhow::Result<()> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    let part_bytes = length.div_ceil(PARTS_MAX.into()).max(PART_BYTES);
    let progress = progress("MiB uploaded");
    let mut tags = Vec::new();
    for number in (1..=PARTS_MAX).take_while(|number| u64::from(number - 1) * part_bytes < length) {
        let mut part = Vec::new();
        (&mut file).take(part_bytes).read_to_end(&mut part)?;
        tags.push(retried(|| store.put_part(upload, number, part.clone().into())).await?);
        progress.inc(part.len() as u64 >> 20);
    }
    retried(|| store.finish_upload(upload, &tags)).await?;
    let stored = retried(|| store.length(store.path())).await?;
    anyhow::ensure!(stored == length, "object storage has kept {stored} of its {length} bytes");
    Ok(())
}

async fn download(store: &ObjectStore, path: &Path) -> anyhow::Result<()> {
    let length = retried(|| store.length(store.path())).await?;
    let cannot = || format!("cannot write {} (variable TMPDIR)", path.display());
    let mut file = File::create(path).with_context(cannot)?;
    let progress = progress("MiB downloaded");
    for start in (0..length.div_ceil(PART_BYTES)).map(|part| part * PART_BYTES) {
        let part = retried(|| store.get(store.path(), start..length.min(start + PART_BYTES))).await?;
        file.write_all(&part).with_context(cannot)?;
        progress.inc(part.len() as u64 >> 20);
    }
    Ok(())
}

/// Repeats a request that gets no answer, or one that asks for another attempt.
async fn retried<T, F: Future<Output = Result<T, ObjectError>>>(
    request: impl Fn() -> F,
) -> anyhow::Result<T> {
    let mut pauses = PAUSES_MS.into_iter().map(Duration::from_millis);
    loop {
        let why = match tokio::time::timeout(TIMEOUT, request()).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) if !error.is_transient() => {
                bail!("object storage has refused the request: {error}")
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it did not answer in time".to_owned(),
        };
        let Some(pause) = pauses.next() else { bail!("object storage has failed: {why}") };
        tokio::time::sleep(pause).await;
    }
}

const PART_BYTES: u64 = 16 << 20;
const PARTS_MAX: u16 = 10_000;
const PAUSES_MS: [u64; 4] = [100, 400, 1500, 5000];
const TIMEOUT: Duration = Duration::from_secs(120);
