//! Backups in object storage. A new one passes through a temporary file, because its size decides that of its parts.

use std::fs::{File, Permissions};
use std::io::{self, Cursor, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use chronon_server::object_store::{ObjectError, ObjectStore, Upload, is_url};
use tokio::runtime::Runtime;

use crate::output::{progress, warn};

/// The place of one backup in a bucket.
#[derive(Clone)]
pub(super) struct Object {
    store: ObjectStore,
    runtime: Rc<Runtime>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Presence {
    Absent,
    /// It has this many bytes.
    Present(u64),
    /// The credentials may not read it or, if it is missing, list its bucket.
    Hidden,
}

/// Downloads an object part by part, as far as it is read.
pub(super) struct Download {
    object: Object,
    length: u64,
    /// The end of `part` in the object.
    position: u64,
    part: Cursor<Vec<u8>>,
}

pub(super) fn url_of(name: &Path) -> Option<&str> {
    name.to_str().filter(|text| is_url(text))
}

impl Object {
    pub(super) fn open(url: &str) -> anyhow::Result<Self> {
        let store = ObjectStore::open(url).map_err(|reason| anyhow!(reason))?;
        if store.path().is_empty() || url.trim_end().ends_with('/') {
            bail!("the URL must name an object, such as s3://BUCKET/chronon.backup");
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { store, runtime: Rc::new(runtime) })
    }

    pub(super) fn presence(&self) -> anyhow::Result<Presence> {
        self.runtime.block_on(retried(|| async {
            match self.store.length(self.store.path()).await {
                Err(error) if error.is_missing() => Ok(Presence::Absent),
                Err(error) if error.is_forbidden() => Ok(Presence::Hidden),
                length => length.map(Presence::Present),
            }
        }))
    }

    pub(super) fn into_reader(self) -> anyhow::Result<Download> {
        let length = self.runtime.block_on(retried(|| self.store.length(self.store.path())))?;
        Ok(self.reader(length))
    }

    pub(super) fn reader(&self, length: u64) -> Download {
        Download { object: self.clone(), length, position: 0, part: Cursor::default() }
    }

    /// Stores the file that `write` makes. It checks the access first, and the object appears only when it is complete.
    pub(super) fn store<T>(
        &self,
        only_if_new: bool,
        write: impl FnOnce(&Path) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let Self { store, runtime } = self;
        let directory = tempfile::Builder::new()
            .prefix("chronon-backup-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a temporary directory (variable TMPDIR)")?;
        let path = directory.path().join("backup");
        let mut upload = runtime.block_on(retried(|| store.begin_upload(store.path())))?;
        upload.only_if_new = only_if_new;
        let written = write(&path).and_then(|written| {
            runtime.block_on(upload_parts(store, &upload, &path))?;
            Ok(written)
        });
        if written.is_err()
            && let Err(error) = runtime.block_on(retried(|| store.abort_upload(&upload)))
        {
            warn(format_args!("the parts of an unfinished upload may remain in the bucket: {error}"));
        }
        written
    }
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 && self.position < self.length {
            let Object { store, runtime } = &self.object;
            let range = self.position..self.length.min(self.position + PART_BYTES);
            let part = runtime.block_on(retried(|| store.get(store.path(), range.clone())));
            self.part = Cursor::new(part.map_err(io::Error::other)?.into());
            self.position = range.end;
        }
        self.part.read(into)
    }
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
