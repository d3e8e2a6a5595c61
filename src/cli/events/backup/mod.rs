//! `chronon cluster backup` and `restore`: write topics to a file, and read them back.
//!
//! ```text
//! "chronon backup 1\n"   (length, record) ...   0   blake3 of everything before
//! ```
//!
//! A record is a `BackupRecord`; lengths are u32, little endian. A restore verifies the entire file
//! before it sends anything to the cluster.

mod encryption;

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use chronon_core::types::Hasher;
use clap::Args;
use prost::Message as _;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{ANSWER_BYTES_MAX, ServerArgs, block_on, connect};
use crate::output::Answer;
use crate::output::{counted, progress};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::cluster_service_client::ClusterServiceClient;
use chronon_wire::proto::ext::{
    BackedUpEvent, BackupEnd, BackupRecord, BackupRequest, PauseTopicRequest, RestoreResponse,
};
use encryption::{Decrypting, Encrypting, Key};

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// The file to write. It appears only when complete, and only its owner can read it, because it
    /// holds the endpoints' secrets.
    file: PathBuf,
    /// Back up only this topic; may be repeated [default: all topics].
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Encrypt the backup with the key in this file, which `openssl rand -hex 32` makes.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// A file written by `chronon cluster backup`.
    file: PathBuf,
    /// Pause the restored topics until `chronon topic resume`. Use this while the original cluster
    /// may still deliver the same events.
    #[arg(long)]
    paused: bool,
    /// The key of an encrypted backup.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) fn backup(args: &BackupArgs) -> anyhow::Result<Answer> {
    let partial = args.file.with_added_extension("partial");
    let (records, events) = write(&partial, args).inspect_err(|_| {
        // A partial backup is useless.
        let _may_not_be_there = std::fs::remove_file(&partial);
    })?;
    std::fs::rename(&partial, &args.file)
        .with_context(|| format!("cannot rename {} to {}", partial.display(), args.file.display()))?;
    let text = format!("{} in {}", counted(events, "event"), args.file.display());
    Ok(Answer::line(text, json!({ "file": args.file, "events": events, "records": records })))
}

fn write(path: &Path, args: &BackupArgs) -> anyhow::Result<(u64, u64)> {
    let cannot = || format!("cannot write {}", path.display());
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let mut file = BackupWriter::create(path, key.as_ref()).with_context(cannot)?;
    let progress = progress("events written");
    block_on(async {
        let cluster = connect(&args.server).await?;
        let start = |channel, request| async move {
            ClusterServiceClient::new(channel)
                .max_decoding_message_size(ANSWER_BYTES_MAX)
                .backup(request)
                .await
        };
        let request = BackupRequest { topics: args.topics.clone() };
        let to_error = |status: tonic::Status| anyhow::anyhow!("{}", status.message());
        // Only the start of the stream fails over: another node cannot continue a backup.
        let mut records = cluster.call(request, start).await?;
        let (mut count, mut events) = (0, Latest::default());
        while let Some(record) = records.message().await.map_err(to_error)? {
            file.record(&record.encode_to_vec()).with_context(cannot)?;
            events.note(&record);
            count += 1;
            if let Some(What::End(_)) = record.what {
                file.end().with_context(cannot)?;
                return Ok((count, events.count()));
            }
            progress.set_position(events.count());
        }
        bail!(
            "the cluster ended the backup early, after {}; no backup file was written, so run the command \
             again",
            counted(count, "record")
        )
    })
}

pub(crate) fn restore(args: &RestoreArgs) -> anyhow::Result<Answer> {
    let cannot = || format!("cannot restore {}", args.file.display());
    let mut latest = Latest::default();
    let note = |record: BackupRecord| {
        latest.note(&record);
        Ok(())
    };
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    read(&args.file, key.as_ref(), note).with_context(cannot)?;
    let (path, paused) = (args.file.clone(), args.paused);
    let RestoreResponse { topics, events, expired, names } = block_on(async {
        let channel = connect(&args.server).await?.channel().await?;
        let (sender, records) = mpsc::channel(RECORDS_AHEAD);
        let reading = tokio::task::spawn_blocking(move || {
            let progress = progress("events restored");
            let (mut number, mut added) = (0, 0);
            read(&path, key.as_ref(), |record| {
                let pause = match &record.what {
                    Some(What::Topic(topic)) if paused => Some(topic.topic.clone()),
                    _ => None,
                };
                if let Some(What::Event(_)) = record.what {
                    number += 1;
                    if !latest.is_latest(&record, number) {
                        added -= 1;
                        return Ok(());
                    }
                    progress.inc(1);
                }
                let record = match record.what {
                    Some(What::End(end)) => {
                        let records = end.records.saturating_add_signed(added);
                        What::End(BackupEnd { records }).into()
                    }
                    _ => record,
                };
                // The send fails only if the call has ended, and then the call returns the error.
                let _is_taken = sender.blocking_send(record);
                if let Some(topic) = pause {
                    added += 1;
                    let _is_taken =
                        sender.blocking_send(What::PausedTopic(PauseTopicRequest { topic }).into());
                }
                Ok(())
            })
        });
        let answer = ClusterServiceClient::new(channel).restore(ReceiverStream::new(records)).await;
        let answer = answer.map_err(|status| anyhow::anyhow!("{}", status.message()))?;
        reading.await??;
        Ok(answer.into_inner())
    })
    .with_context(cannot)?;
    let late = if expired == 0 { String::new() } else { format!("; {expired} had expired") };
    Ok(Answer {
        text: format!(
            "{}, {}{late}; {} of earlier events restored for deduplication",
            counted(topics, "topic"),
            counted(events, "event"),
            counted(names, "message id")
        ),
        json: json!({ "topics": topics, "events": events, "expired": expired, "names": names }),
    })
}

/// Tracks the latest record of each event. An event that falls due during the backup is written
/// again with its new state. Event records are numbered from 1.
#[derive(Default)]
struct Latest {
    number: u64,
    /// The number of the latest record, by partition and offset.
    of: HashMap<(i32, i64), u64>,
}

impl Latest {
    fn note(&mut self, record: &BackupRecord) {
        if let Some(What::Event(event)) = &record.what {
            self.number += 1;
            self.of.insert(position(event), self.number);
        }
    }

    fn is_latest(&self, record: &BackupRecord, number: u64) -> bool {
        !matches!(&record.what, Some(What::Event(event)) if self.of.get(&position(event)) != Some(&number))
    }

    fn count(&self) -> u64 {
        self.of.len() as u64
    }
}

fn position(backed_up: &BackedUpEvent) -> (i32, i64) {
    backed_up.event.as_ref().map_or((0, 0), |event| (event.partition_id, event.offset))
}

/// A backup file that is being written.
struct BackupWriter {
    file: BufWriter<File>,
    hasher: Hasher,
    encrypting: Option<Encrypting>,
}

impl BackupWriter {
    fn create(path: &Path, key: Option<&Key>) -> std::io::Result<Self> {
        use std::os::unix::fs::OpenOptionsExt as _;
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let mut file = BufWriter::new(file);
        let encrypting = key.map(|key| Encrypting::start(key, &mut file)).transpose()?;
        let mut written = Self { file, hasher: Hasher::default(), encrypting };
        written.put(MAGIC)?;
        Ok(written)
    }

    fn record(&mut self, record: &[u8]) -> std::io::Result<()> {
        self.put(&u32::try_from(record.len()).unwrap_or(u32::MAX).to_le_bytes())?;
        self.put(record)
    }

    /// Writes the end marker and the checksum, and syncs the file.
    fn end(&mut self) -> std::io::Result<()> {
        self.put(&0_u32.to_le_bytes())?;
        let checksum = self.hasher.finish();
        self.put(checksum.as_bytes())?;
        if let Some(encrypting) = self.encrypting.take() {
            encrypting.finish(&mut self.file)?;
        }
        self.file.flush()?;
        self.file.get_ref().sync_all()
    }

    fn put(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.hasher.update(bytes);
        match &mut self.encrypting {
            Some(encrypting) => encrypting.write(bytes, &mut self.file),
            None => self.file.write_all(bytes),
        }
    }
}

/// Opens a backup file, and decrypts it if there is a key.
fn open(path: &Path, key: Option<&Key>) -> anyhow::Result<Box<dyn Read>> {
    let mut file = BufReader::new(File::open(path)?);
    match (file.fill_buf()?.starts_with(encryption::MAGIC), key) {
        (false, None) => Ok(Box::new(file)),
        (false, Some(_)) => {
            bail!("the file is not an encrypted backup; to restore a plain one, omit --key-file")
        }
        (true, None) => bail!("the backup is encrypted; give its key with --key-file"),
        (true, Some(key)) => {
            file.consume(encryption::MAGIC.len());
            Ok(Box::new(Decrypting::start(key, file).context(TRUNCATED)?))
        }
    }
}

/// Passes each record of a backup file to `take`, then verifies the checksum.
fn read(
    path: &Path,
    key: Option<&Key>,
    mut take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut file = open(path, key)?;
    let mut hasher = Hasher::default();
    let mut next = |bytes: &mut [u8]| {
        match file.read_exact(bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => bail!(TRUNCATED),
            read => read?,
        }
        hasher.update(bytes);
        anyhow::Ok(hasher.finish())
    };
    let mut magic = [0; MAGIC.len()];
    match next(&mut magic) {
        Ok(_) if magic == *MAGIC => {}
        Err(error) if error.is::<std::io::Error>() => return Err(error),
        _ => bail!("the file is not a Chronon backup, or has an unsupported version"),
    }
    loop {
        let mut length = [0; 4];
        let before = next(&mut length)?;
        let length = u32::from_le_bytes(length) as usize;
        if length == 0 {
            let mut hash = [0; 32];
            next(&mut hash)?;
            ensure!(
                hash == *before.as_bytes(),
                "the file is corrupt: its checksum does not match; use another copy of the backup"
            );
            return Ok(());
        }
        ensure!(
            length <= ANSWER_BYTES_MAX,
            "the file is corrupt: a record claims to have {length} bytes; use another copy of the backup"
        );
        let mut record = vec![0; length];
        next(&mut record)?;
        let record = BackupRecord::decode(&record[..]);
        take(
            record
                .context("the file is corrupt: a record cannot be decoded; use another copy of the backup")?,
        )?;
    }
}

const MAGIC: &[u8; 17] = b"chronon backup 1\n";
const TRUNCATED: &str = "the file is truncated; use a complete copy of the backup";
/// The number of records that may be read ahead of the upload.
const RECORDS_AHEAD: usize = 64;

#[cfg(test)]
mod tests {
    use super::{BackedUpEvent, BackupRecord, Latest, What};
    use chronon_wire::proto::cronos_db::Event;

    #[test]
    fn the_last_record_of_an_event_counts() {
        let event_at = |partition_id, offset| {
            let event = Some(Event { partition_id, offset, ..Event::default() });
            BackupRecord::from(What::Event(BackedUpEvent { event, ..BackedUpEvent::default() }))
        };
        let records = [event_at(1, 7), event_at(1, 8), event_at(2, 7), event_at(1, 7)];
        let mut latest = Latest::default();
        records.iter().for_each(|record| latest.note(record));
        let kept: Vec<bool> =
            (1..).zip(&records).map(|(number, record)| latest.is_latest(record, number)).collect();
        assert_eq!((kept, latest.count()), (vec![false, true, true, true], 3));
    }
}
