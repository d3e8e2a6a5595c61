//! `chronon cluster restore`: verifies a backup, and then sends its records to a cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek as _};
use std::path::PathBuf;

use anyhow::Context as _;
use chronon_frontend::format::{
    Decoder, Latest, Restoring, enables_access, is_event, loss_warning, topic_of,
};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::cluster_service_client::ClusterServiceClient;
use chronon_wire::proto::ext::{BackupRecord, RestoreResponse};
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::encryption::Key;
use super::input::{self, Copying, decrypted};
use super::{INCOMPLETE, run_job};
use crate::events::{ServerArgs, access, lists};
use crate::output::{Answer, Format, counted, print, print_and_exit, progress, warn};

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// A file, a pipe or an s3:// object written by `chronon cluster backup`. After an interruption, give the same one again.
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

/// The findings of the first pass over a backup.
#[derive(Default)]
struct Survey {
    latest: Latest,
    topics: BTreeSet<String>,
    enables_access: bool,
    /// It tells of the data that the file's format has dropped.
    loss: Option<String>,
}

/// Ends the process with [`INCOMPLETE`] if the restore has left something out.
pub(crate) fn restore(args: &RestoreArgs, output: Format) -> anyhow::Result<Answer> {
    let cannot = || format!("cannot restore {}", args.file.display());
    let key = args.key_file.as_deref().map(Key::read).transpose()?;
    let (survey, file) = verify(args, key.as_ref()).with_context(cannot)?;
    let (welcome, server) = match protect(args, &survey).with_context(cannot)? {
        Some((welcome, server)) => (Some(welcome), server),
        None => (None, args.server.clone()),
    };
    // The token is shown only once, and an interrupted restore needs it. JSON has room for only one answer.
    if let (Some(welcome), Format::Text) = (&welcome, output) {
        print(output, welcome);
    }
    let mut restoring = Restoring::new(survey.latest, args.paused);
    if args.without_access {
        restoring.leave_out_access();
    }
    let sent = send(&server, file, key, restoring).with_context(cannot);
    if let (Err(_), Some(welcome), Format::Json) = (&sent, &welcome, output) {
        print(output, welcome);
    }
    let (restored, is_incomplete) = sent?;
    if let Some(loss) = &survey.loss {
        warn(format_args!("{loss}"));
    }
    let is_incomplete = is_incomplete || survey.loss.is_some();
    let mut answer = describe(restored);
    answer.json["incomplete"] = is_incomplete.into();
    if let Some(welcome) = welcome {
        answer.json["token"] = welcome.json["token"].clone();
    }
    if is_incomplete {
        print_and_exit(output, &answer, INCOMPLETE);
    }
    Ok(answer)
}

/// Reads the whole backup, and returns a file with it for the second pass.
fn verify(args: &RestoreArgs, key: Option<&Key>) -> anyhow::Result<(Survey, File)> {
    let mut survey = Survey::default();
    let note = |record: BackupRecord| {
        survey.latest.note(&record);
        survey.topics.extend(topic_of(&record).map(str::to_owned));
        survey.enables_access |= enables_access(&record);
        if let Some(What::End(end)) = &record.what {
            survey.loss = loss_warning(end);
        }
    };
    let mut file;
    if args.file.is_file() {
        file = File::open(&args.file)?;
        read(&file, key, note)?;
    } else {
        file = tempfile::tempfile().context("cannot create a temporary file (variable TMPDIR)")?;
        read(Copying { input: input::open(&args.file)?, copy: &file }, key, note)?;
    }
    file.rewind()?;
    Ok((survey, file))
}

/// Turns access control on before the first event arrives, if the backup had it.
fn protect(args: &RestoreArgs, survey: &Survey) -> anyhow::Result<Option<(Answer, ServerArgs)>> {
    if !survey.enables_access || args.without_access || access::is_enabled(&args.server)? {
        return Ok(None);
    }
    // A restore into the wrong cluster is refused, and must not lock its clients out first.
    let present = run_job(&args.server, async |cluster| lists::topics(cluster).await)?;
    if present.iter().any(|topic| survey.topics.contains(topic)) {
        return Ok(None);
    }
    access::enable(&args.server).map(Some)
}

/// Returns the cluster's counts, and true if it has left something out.
fn send(
    server: &ServerArgs,
    file: File,
    key: Option<Key>,
    mut restoring: Restoring,
) -> anyhow::Result<(RestoreResponse, bool)> {
    run_job(server, async |cluster| {
        let channel = cluster.channel().await?;
        let (sender, records) = mpsc::channel(RECORDS_AHEAD);
        let reading = tokio::task::spawn_blocking(move || {
            let progress = progress("events restored");
            read(file, key.as_ref(), |record| {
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
        let is_incomplete = answer.metadata().contains_key("chronon-incomplete");
        Ok((answer.into_inner(), is_incomplete))
    })
}

fn describe(RestoreResponse { topics, events, expired, names }: RestoreResponse) -> Answer {
    let late = if expired == 0 { String::new() } else { format!("; {expired} had expired") };
    Answer {
        text: format!(
            "{}, {}{late}; {} of earlier events restored for deduplication",
            counted(topics, "topic"),
            counted(events, "event"),
            counted(names, "message id")
        ),
        json: json!({ "topics": topics, "events": events, "expired": expired, "names": names }),
    }
}

/// Passes each record of a backup to `take`, then verifies the checksum.
fn read(input: impl Read, key: Option<&Key>, mut take: impl FnMut(BackupRecord)) -> anyhow::Result<()> {
    let mut decoder = Decoder::open(decrypted(input, key)?)?;
    while let Some(record) = decoder.next_message()? {
        take(record);
    }
    Ok(())
}

/// The number of records that may be read ahead of the upload.
const RECORDS_AHEAD: usize = 64;
