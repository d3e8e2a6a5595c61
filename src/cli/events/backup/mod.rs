//! `chronon cluster backup` and `restore`: write topics to a file, verify it, and read them back.

mod encryption;
mod remote;
mod summary;

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{ANSWER_BYTES_MAX, ServerArgs, block_on, connect};
use crate::output::Answer;
use crate::output::{counted, progress, warn};
use chronon_broker::api::internal::LeftOutPartitions;
use chronon_broker::format::backup;
use chronon_client::events::internal::request_with;
use chronon_client::events::{Coverage, Events};
use chronon_frontend::format::{
    Contents, Decoder, Encoder, FileError, Latest, Restoring, is_event, loss_warning,
};
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::cluster_service_client::ClusterServiceClient;
use chronon_wire::internal::ext::{BackupRecord, BackupRequest, RestoreResponse};
use encryption::{Decrypting, Encrypting, Key};
use remote::Local;

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// The file to write, or an object such as s3://BUCKET/NAME. It appears only when complete. Only its owner
    /// can read a file, because it holds the endpoints' secrets.
    file: PathBuf,
    /// Write nothing: check the existing file without a cluster, and show what it holds.
    #[arg(long, conflicts_with_all = ["topics", "backup_format", "partial"])]
    verify: bool,
    /// Back up only this topic; may be repeated [default: all topics, and access control].
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Leave out the partitions that are down, instead of failing. The file names them.
    #[arg(long)]
    partial: bool,
    /// The backup format. Versions before 0.3.0 write and restore only format 1, which lacks
    /// access control, prepared transactions, dedicated groups, delivery keys, job options, the limits of
    /// consumer groups and the positions of schedules.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=2))]
    backup_format: u32,
    /// Encrypt the backup with the key in this file, which `openssl rand -hex 32` makes. With --verify,
    /// decrypt it.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// A file or an s3:// object written by `chronon cluster backup`. After an interruption, give the same one again.
    file: PathBuf,
    /// Pause the restored topics until `chronon topic resume`. Use this while the original cluster
    /// may still deliver the same events.
    #[arg(long)]
    paused: bool,
    /// Leave out identities, tokens and the issuer of JWTs, and do not turn access control on.
    #[arg(long)]
    without_access: bool,
    /// The key of an encrypted backup.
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
}

pub(crate) fn backup(args: &BackupArgs) -> anyhow::Result<Answer> {
    if args.verify {
        return verify(args);
    }
    if args.partial && args.backup_format == 1 {
        bail!("format 1 cannot say that a backup is partial; omit --partial or --backup-format");
    }
    let Written { records, events, left_out } = match remote::url_of(&args.file) {
        Some(url) => remote::store(url, |path| write(path, args))?,
        None => write_and_rename(args)?,
    };
    let text = format!("{} in {}", counted(events, "event"), args.file.display());
    let answer = Answer::line(text, json!({ "file": args.file, "events": events, "records": records }));
    Ok(summary::with_left_out(answer, &left_out))
}

fn write_and_rename(args: &BackupArgs) -> anyhow::Result<Written> {
    let unfinished = args.file.with_added_extension("partial");
    let written = write(&unfinished, args).inspect_err(|_| {
        // An unfinished file is useless.
        let _may_not_be_there = std::fs::remove_file(&unfinished);
    })?;
    std::fs::rename(&unfinished, &args.file)
        .with_context(|| format!("cannot rename {} to {}", unfinished.display(), args.file.display()))?;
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
    let local = Local::fetch(&args.file).with_context(cannot)?;
    let file = open(&local.path, key.as_ref()).with_context(cannot)?;
    let contents = Contents::read(file).with_context(cannot)?;
    if let Some(warning) = &contents.warning {
        warn(format_args!("{warning}"));
    }
    Ok(summary::answer(&args.file, key.is_some(), &contents))
}

fn write(path: &Path, args: &BackupArgs) -> anyhow::Result<Written> {
    let cannot = || format!("cannot write {}", path.display());
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let mut file = BackupWriter::create(path, key.as_ref()).with_context(cannot)?;
    let progress = progress("events written");
    run_job(&args.server, async |cluster| {
        let wish = args.partial.then_some(Coverage::Partial);
        let start = |channel, request| async move {
            ClusterServiceClient::new(channel)
                .max_decoding_message_size(ANSWER_BYTES_MAX)
                .backup(request_with(wish, request))
                .await
        };
        let request = BackupRequest { topics: args.topics.clone(), format: args.backup_format };
        let to_error = |status: tonic::Status| anyhow::anyhow!("{}", status.message());
        // Only the start of the stream fails over: another node cannot continue a backup.
        let mut records = cluster.call(request, start).await?;
        let mut count = 0;
        let mut events = Latest::default();
        let mut left_out = LeftOutPartitions::default();
        while let Some(record) = records.message().await.map_err(to_error)? {
            if count == 0 && args.backup_format > 1 && !matches!(record.what, Some(What::Header(_))) {
                eprintln!("warning: the node runs an earlier version, so the backup has format 1");
            }
            file.record(&record).with_context(cannot)?;
            events.note(&record);
            count += 1;
            warn_of_losses(&record);
            if let Some(What::Encoded(encoded)) = &record.what
                && let Some(partitions) = backup::left_out(encoded)?
            {
                left_out = partitions;
            }
            if let Some(What::End(_)) = record.what {
                file.end().with_context(cannot)?;
                return Ok(Written { records: count, events: events.count(), left_out });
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
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let local = Local::fetch(&args.file).with_context(cannot)?;
    read(&local.path, key.as_ref(), |record| {
        warn_of_losses(&record);
        latest.note(&record);
    })
    .with_context(cannot)?;
    let path = local.path.clone();
    let mut restoring = Restoring::new(latest, args.paused);
    if args.without_access {
        restoring.leave_out_access();
    }
    let RestoreResponse { topics, events, expired, names } = run_job(&args.server, async |cluster| {
        let channel = cluster.channel().await?;
        let (sender, records) = mpsc::channel(RECORDS_AHEAD);
        let reading = tokio::task::spawn_blocking(move || {
            let progress = progress("events restored");
            read(&path, key.as_ref(), |record| {
                for record in restoring.records(record) {
                    progress.inc(is_event(&record).into());
                    // The send fails only if the call has ended, and then the call returns the error.
                    let _is_taken = sender.blocking_send(record);
                }
            })
        });
        let answer = ClusterServiceClient::new(channel).restore(ReceiverStream::new(records)).await;
        let answer = answer.map_err(|status| anyhow::anyhow!("{}", status.message()))?;
        reading.await??;
        if let Some(warning) = answer.metadata().get("warning") {
            for line in warning.to_str()?.split("; also, ") {
                warn(format_args!("{line}"));
            }
        }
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

/// Warns if the record ends a backup whose format has dropped job options or limits.
fn warn_of_losses(record: &BackupRecord) {
    if let Some(What::End(end)) = &record.what
        && let Some(warning) = loss_warning(end)
    {
        warn(format_args!("{warning}"));
    }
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
        use std::os::unix::fs::OpenOptionsExt as _;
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

/// Opens a backup file, and decrypts it if there is a key.
fn open(path: &Path, key: Option<&Key>) -> anyhow::Result<Box<dyn Read>> {
    let mut file = BufReader::new(File::open(path)?);
    match (file.fill_buf()?.starts_with(encryption::MAGIC), key) {
        (false, None) => Ok(Box::new(file)),
        (false, Some(_)) => {
            bail!("the file is not an encrypted backup; for a plain one, omit --key-file")
        }
        (true, None) => bail!("the backup is encrypted; give its key with --key-file"),
        (true, Some(key)) => {
            file.consume(encryption::MAGIC.len());
            Ok(Box::new(Decrypting::start(key, file).context(FileError::Truncated)?))
        }
    }
}

/// Passes each record of a backup file to `take`, then verifies the checksum.
fn read(path: &Path, key: Option<&Key>, mut take: impl FnMut(BackupRecord)) -> anyhow::Result<()> {
    let mut decoder = Decoder::open(open(path, key)?)?;
    while let Some(record) = decoder.next_message()? {
        take(record);
    }
    Ok(())
}

/// The number of records that may be read ahead of the upload.
const RECORDS_AHEAD: usize = 64;
