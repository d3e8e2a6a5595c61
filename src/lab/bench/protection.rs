//! `chronon bench protection`: measures the cost of TLS and tokens, and the effect of a tenant that
//! floods the cluster at ten times its quota.
//!
//! Every measurement has a new cluster, because a cluster slows down as it fills. The three kinds take
//! turns, so that a change in the machine's speed affects them alike.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use chronon_client::Connector;
use chronon_client::events::{ConnectOptions, Events, Token};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::tls;
use clap::Args;
use serde_json::json;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::transport::Channel;

use super::publish::{TOPIC, event, in_batches};
use super::{Folder, READY_WAIT};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use crate::report::Report;

/// Measure the cost of TLS and tokens, and of a tenant that floods three local nodes.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench protection --seconds 3s --rounds 5")]
pub struct ProtectionArgs {
    /// Time for each measurement, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 3, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The number of times that each of the three measurements is made.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The flooding tenant's quota at each node, in batches a second.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
    quota: u32,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(super) consensus: ConsensusArgs,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Kind {
    Plain,
    Protected,
    Flooded,
}

/// The results of the flooding tenant's calls.
#[derive(Default)]
struct Flood {
    accepted: AtomicU64,
    refused: AtomicU64,
}

/// A running cluster, and the means to call it.
struct Target<'a> {
    cluster: LocalCluster,
    folder: &'a Path,
    is_protected: bool,
}

pub fn run(args: &ProtectionArgs) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut rounds = Vec::new();
    let flood = Arc::new(Flood::default());
    for round in 1..=args.rounds {
        eprintln!("measuring round {round} of {} ...", args.rounds);
        let rate = |kind| runtime.block_on(measure(args, kind, &flood));
        rounds.push([rate(Kind::Plain)?, rate(Kind::Protected)?, rate(Kind::Flooded)?]);
    }
    let median = |of: fn(&[f64; 3]) -> f64| {
        let mut values: Vec<f64> = rounds.iter().map(of).collect();
        values.sort_by(f64::total_cmp);
        (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0
    };
    let protected = median(|rates| rates[1] / rates[0]);
    let flooded = median(|rates| rates[2] / rates[1]);
    let [accepted, refused] = [&flood.accepted, &flood.refused].map(|count| count.load(Ordering::Relaxed));
    let rows = rounds
        .iter()
        .map(|[plain, protected, flooded]| format!("{plain:>9.0}{protected:>11.0}{flooded:>9.0}\n"));
    let text = format!(
        "Events a second on three local nodes, in batches of {BATCH} with {BATCHES} in flight.\n    \
         plain  protected  flooded\n{}\
         with TLS on every link and a token: {protected:.2} of plain (median)\n\
         beside a tenant at ten times its quota: {flooded:.2} of protected (median)\n\
         that tenant had {accepted} batches accepted and {refused} refused",
        rows.collect::<String>()
    );
    let rates = rounds.iter().map(
        |[plain, protected, flooded]| json!({ "plain": plain, "protected": protected, "flooded": flooded }),
    );
    let json = json!({
        "rounds": Vec::from_iter(rates),
        "protected_ratio": protected,
        "flooded_ratio": flooded,
        "flood": { "accepted": accepted, "refused": refused },
    });
    Ok(Report { text, json })
}

/// Returns the events a second that a tenant without a quota publishes on a new cluster.
async fn measure(args: &ProtectionArgs, kind: Kind, flood: &Arc<Flood>) -> anyhow::Result<f64> {
    let folder = Folder::create(&args.dir)?;
    let target = Target::start(args, &folder.0, kind != Kind::Plain)?;
    target.run(&format!("topic create {TOPIC}"))?;
    target.run(&format!("topic create {FLOODED}"))?;
    let mut token = None;
    let mut flooding = JoinSet::new();
    if kind != Kind::Plain {
        token = Some(target.run(&format!("token create steady --publish {TOPIC}"))?);
        let limited =
            target.run(&format!("token create noisy --publish {FLOODED} --requests {}", args.quota))?;
        target.run("auth enable")?;
        tokio::time::sleep(ENABLING_WAIT).await;
        for channel in target.channels(Some(&limited)).await?.into_iter().filter(|_| kind == Kind::Flooded) {
            flooding.spawn(send_flood(channel, 10 * args.quota, Arc::clone(flood)));
        }
    }
    let channels = target.channels(token.as_deref()).await?;
    let figure =
        in_batches(&channels, TOPIC, (BATCH, BATCHES), Duration::from_secs(args.seconds), &Arc::default())
            .await?;
    if let Some(ended) = flooding.try_join_next() {
        ended?.context("the flooding tenant has failed")?;
    }
    Ok(figure.per_second)
}

/// Sends batches at a fixed rate, whatever the answers are. It ends only with an error.
async fn send_flood(channel: Channel, per_second: u32, flood: Arc<Flood>) -> anyhow::Result<()> {
    static NUMBERS: AtomicU64 = AtomicU64::new(0);
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / per_second);
    let mut calls = JoinSet::new();
    loop {
        ticks.tick().await;
        let first = NUMBERS.fetch_add(BATCH.into(), Ordering::Relaxed);
        let events = (first..first + u64::from(BATCH))
            .map(|number| pb::Event { topic: FLOODED.to_owned(), ..event(number) });
        let request = pb::PublishBatchRequest { events: events.collect(), allow_duplicate: false };
        let mut client = EventServiceClient::new(channel.clone());
        calls.spawn(async move { client.publish_batch(request).await });
        while let Some(answer) = calls.try_join_next() {
            match answer? {
                Ok(_) => flood.accepted.fetch_add(1, Ordering::Relaxed),
                Err(status) if status.code() == Code::ResourceExhausted => {
                    flood.refused.fetch_add(1, Ordering::Relaxed)
                }
                Err(status) => return Err(status.into()),
            };
        }
    }
}

impl<'a> Target<'a> {
    fn start(args: &ProtectionArgs, folder: &'a Path, is_protected: bool) -> anyhow::Result<Self> {
        let mut target =
            Self { cluster: args.consensus.cluster(folder, 3)?.for_events(), folder, is_protected };
        if is_protected {
            target.run("tls init")?;
            let authority = folder.join(AUTHORITY);
            for index in 0..target.cluster.size() {
                let [certificate, key] =
                    ["pem", "key"].map(|kind| folder.join(format!("tls/node-{}.{kind}", index + 1)));
                let files = [
                    ("node-ca", &authority),
                    ("node-certificate", &certificate),
                    ("node-key", &key),
                    ("grpc-certificate", &certificate),
                    ("grpc-key", &key),
                ];
                target
                    .cluster
                    .add_serve_flags(index, files.map(|(flag, file)| format!("--{flag}={}", file.display())));
                target.cluster.set_connector(Connector::tls(&authority, Some((&certificate, &key)))?);
            }
        }
        target.cluster.format_all()?;
        target.cluster.start_all()?;
        target.cluster.wait_ready(READY_WAIT)?;
        Ok(target)
    }

    /// Runs a command of this program, and returns the last line of its output.
    fn run(&self, words: &str) -> anyhow::Result<String> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(words.split(' ')).current_dir(self.folder).env_clear();
        command.env("CHRONON_SERVER", self.cluster.grpc_address(0).to_string());
        let output = command.envs(self.is_protected.then_some(("CHRONON_TLS_CA", AUTHORITY))).output()?;
        anyhow::ensure!(
            output.status.success(),
            "`chronon {words}` failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?.lines().last().unwrap_or_default().to_owned())
    }

    /// Connects to each node.
    async fn channels(&self, token: Option<&str>) -> anyhow::Result<Vec<Channel>> {
        let mut options = ConnectOptions::default();
        let mut channels = Vec::new();
        options.token = token.map(Token::new).transpose()?;
        if self.is_protected {
            options.tls = Some(tls::client(tls::authorities(&self.folder.join(AUTHORITY))?, None)?);
        }
        let scheme = if self.is_protected { "https" } else { "http" };
        for index in 0..self.cluster.size() {
            let url = format!("{scheme}://{}", self.cluster.grpc_address(index));
            channels.push(Events::connect_with([url], options.clone(), READY_WAIT).await?.channel().await?);
        }
        Ok(channels)
    }
}

const BATCH: u32 = 100;
const BATCHES: u32 = 16;
const FLOODED: &str = "flooded";
const AUTHORITY: &str = "tls/ca.pem";
/// Longer than any node takes to learn that access control is on.
const ENABLING_WAIT: Duration = Duration::from_secs(1);
