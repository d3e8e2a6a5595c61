//! `chronon cluster backup`: writes topics to a file, and verifies one.

mod encryption;
mod input;
mod remote;
mod restore;
mod summary;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::json;

use super::{ANSWER_BYTES_MAX, ServerArgs, block_on, connect};
use crate::output::{self, Answer, counted, print_and_exit, progress, warn};
use chronon_broker::api::{self as api, LeftOutPartitions, TransactionRecord};
use chronon_broker::format::backup::{self, Format};
use chronon_client::events::{Coverage, Events, request_with};
use chronon_frontend::format::{Contents, Encoder, Head, Latest, is_event};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::cluster_service_client::ClusterServiceClient;
use chronon_wire::proto::ext::{BackupRecord, BackupRequest};
use encryption::{Encrypting, Key};
use input::decrypted;
use remote::{Object, Presence};
pub(crate) use restore::{RestoreArgs, restore};

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// The file to write, or an object such as s3://BUCKET/NAME. It appears only when complete. Only its owner
    /// can read a file, because it holds the endpoints' secrets.
    file: PathBuf,
    /// Write nothing: check the existing file without a cluster, and show what it holds.
    #[arg(long, conflicts_with_all = ["topics", "partial", "overwrite"])]
    verify: bool,
    /// Back up only this topic; may be repeated [default: all topics, and access control].
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Leave out the partitions that are down, instead of failing. The file names them, and the exit status is 5.
    #[arg(long)]
    partial: bool,
    /// Replace whatever has this name [default: only an earlier backup of the same cluster and topics].
    #[arg(long)]
    overwrite: bool,
    /// Encrypt the backup with the key in this file, which `openssl rand -hex 32` makes. With --verify,
    /// decrypt it.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

/// The contents of a backup that has been written.
struct Written {
    records: u64,
    events: u64,
    left_out: LeftOutPartitions,
    /// The reason for each prepared transaction that the backup only names.
    transactions_left_out: BTreeMap<String, String>,
}

/// Ends the process with [`INCOMPLETE`] if the backup has left something out.
pub(crate) fn backup(args: &BackupArgs, output: output::Format) -> anyhow::Result<Answer> {
    if args.verify {
        return verify(args);
    }
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let Written { records, events, left_out, transactions_left_out } = match remote::url_of(&args.file) {
        Some(url) => write_object(url, args, key.as_ref()),
        None => write_file(args, key.as_ref()),
    }
    .with_context(|| format!("cannot write {}", args.file.display()))?;
    let text = format!("{} in {}", counted(events, "event"), args.file.display());
    let answer = Answer::line(text, json!({ "file": args.file, "events": events, "records": records }));
    let answer = summary::with_left_out(answer, &left_out, &transactions_left_out);
    if !left_out.topics.is_empty() || !transactions_left_out.is_empty() {
        print_and_exit(output, &answer, INCOMPLETE);
    }
    Ok(answer)
}

fn write_object(url: &str, args: &BackupArgs, key: Option<&Key>) -> anyhow::Result<Written> {
    let object = Object::open(url)?;
    let presence = if args.overwrite { Presence::Absent } else { object.presence()? };
    let old = match presence {
        Presence::Present(length) if length > 0 => Some(read_old(object.reader(length), key)?),
        Presence::Present(_) | Presence::Absent | Presence::Hidden => None,
    };
    object.store(presence == Presence::Hidden, |path| write_successor(path, old.as_ref(), args, key))
}

fn write_file(args: &BackupArgs, key: Option<&Key>) -> anyhow::Result<Written> {
    let unfinished = args.file.with_added_extension("unfinished");
    let lock = File::options().write(true).create(true).truncate(false).mode(0o600).open(&unfinished)?;
    lock.try_lock().context("another backup is being written to this name")?;
    let written = replace_file(&unfinished, args, key).inspect_err(|_| {
        // An unfinished file is useless.
        let _may_not_be_there = fs::remove_file(&unfinished);
    })?;
    let file = std::path::absolute(&args.file)?;
    File::open(file.parent().unwrap_or(&file))?.sync_all()?;
    Ok(written)
}

fn replace_file(unfinished: &Path, args: &BackupArgs, key: Option<&Key>) -> anyhow::Result<Written> {
    let length = match fs::metadata(&args.file) {
        Err(error) if error.kind() == ErrorKind::NotFound => 0,
        metadata => {
            let metadata = metadata?;
            ensure!(metadata.is_file(), "it is a directory, a pipe or a device; give the name of a file");
            metadata.len()
        }
    };
    let old =
        if length == 0 || args.overwrite { None } else { Some(read_old(File::open(&args.file)?, key)?) };
    let written = write_successor(unfinished, old.as_ref(), args, key)?;
    fs::rename(unfinished, &args.file)?;
    Ok(written)
}

/// Reads the start of the backup that has the new one's name. It may be plain although the new one is not.
fn read_old(input: impl Read, key: Option<&Key>) -> anyhow::Result<Head> {
    let read = || anyhow::Ok(Head::read(input::plain_or_decrypted(input, key)?)?);
    read().map_err(|error| {
        anyhow::anyhow!("it exists, and cannot be compared with the new backup ({error:#}); {KEPT}")
    })
}

/// Writes a backup to `path`, and fails if it must not take the place of `old`.
fn write_successor(
    path: &Path,
    old: Option<&Head>,
    args: &BackupArgs,
    key: Option<&Key>,
) -> anyhow::Result<Written> {
    let written = write(path, args, key)?;
    if let Some(old) = old
        && let Some(reason) = old.reason_to_keep(&Head::read(decrypted(File::open(path)?, key)?)?)
    {
        bail!("it exists, and {reason}; {KEPT}");
    }
    Ok(written)
}

fn verify(args: &BackupArgs) -> anyhow::Result<Answer> {
    let server = &args.server;
    for (is_set, flag, variable) in [
        (!server.server.is_empty(), "--server", "CHRONON_SERVER"),
        (server.context.is_some(), "--context", "CHRONON_CONTEXT"),
    ] {
        if is_set && std::env::var_os(variable).is_none() {
            warn(format_args!("--verify asks no cluster, so {flag} has no effect"));
        }
    }
    let cannot = || format!("cannot verify {}", args.file.display());
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let read = || anyhow::Ok(Contents::read(decrypted(input::open(&args.file)?, key.as_ref())?)?);
    let contents = read().with_context(cannot)?;
    if let Some(warning) = &contents.warning {
        warn(format_args!("{warning}"));
    }
    Ok(summary::answer(&args.file, key.is_some(), &contents))
}

fn write(path: &Path, args: &BackupArgs, key: Option<&Key>) -> anyhow::Result<Written> {
    let cannot = || format!("cannot write {}", path.display());
    let mut file = BackupWriter::create(path, key).with_context(cannot)?;
    let progress = progress("events written");
    run_job(&args.server, async |cluster| {
        let wish = args.partial.then_some(Coverage::Partial);
        let start = |channel, request| async move {
            ClusterServiceClient::new(channel)
                .max_decoding_message_size(ANSWER_BYTES_MAX)
                .backup(request_with(wish, request))
                .await
        };
        let request = BackupRequest { topics: args.topics.clone(), format: Format::Second.number() };
        let to_error = |status: tonic::Status| anyhow::anyhow!("{}", status.message());
        let client =
            if args.partial { cluster.with_coverage(Coverage::Partial) } else { Events::clone(cluster) };
        // Only the start of the stream fails over: another node cannot continue a backup.
        let mut records = client.call(request, start).await?;
        let mut count = 0;
        let mut events = Latest::default();
        let mut left_out = LeftOutPartitions::default();
        let mut transactions_left_out = BTreeMap::new();
        while let Some(record) = records.message().await.map_err(to_error)? {
            file.record(&record).with_context(cannot)?;
            events.note(&record);
            count += 1;
            if let Some(What::Encoded(encoded)) = &record.what
                && !is_event(&record)
            {
                match backup::decode(encoded) {
                    Ok(api::BackupRecord::LeftOut(partitions)) => left_out = partitions,
                    Ok(api::BackupRecord::Transaction(TransactionRecord::LeftOut { id, reason })) => {
                        transactions_left_out.insert(id, reason);
                    }
                    // The record of a newer node goes into the file as it is.
                    Ok(_) | Err(_) => {}
                }
            }
            if let Some(What::End(_)) = record.what {
                file.end().with_context(cannot)?;
                return Ok(Written {
                    records: count,
                    events: events.count(),
                    left_out,
                    transactions_left_out,
                });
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

fn run_job<T>(server: &ServerArgs, job: impl AsyncFnOnce(&Events) -> anyhow::Result<T>) -> anyhow::Result<T> {
    block_on(async {
        let cluster = connect(server).await?;
        cluster.with_fresh_tokens(job(&cluster)).await
    })
}

/// A backup file that is being written.
struct BackupWriter {
    file: BufWriter<File>,
    encoder: Encoder,
    encrypting: Option<Encrypting>,
}

impl BackupWriter {
    fn create(path: &Path, key: Option<&Key>) -> std::io::Result<Self> {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let mut file = BufWriter::new(file);
        let encrypting = key.map(|key| Encrypting::start(key, &mut file)).transpose()?;
        Ok(Self { file, encoder: Encoder::default(), encrypting })
    }

    fn record(&mut self, record: &BackupRecord) -> anyhow::Result<()> {
        let bytes = self.encoder.encode(record)?;
        match &mut self.encrypting {
            Some(encrypting) => encrypting.write(&bytes, &mut self.file)?,
            None => self.file.write_all(&bytes)?,
        }
        Ok(())
    }

    /// Syncs the file after its last record.
    fn end(&mut self) -> std::io::Result<()> {
        if let Some(encrypting) = self.encrypting.take() {
            encrypting.finish(&mut self.file)?;
        }
        self.file.flush()?;
        self.file.get_ref().sync_all()
    }
}

/// The exit status of a backup or a restore that has left something out.
const INCOMPLETE: i32 = 5;
const KEPT: &str = "give another name, or --overwrite to replace it";
