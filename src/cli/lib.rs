//! The `chronon` command line: parses arguments, runs one command, and prints text or JSON.
//!
//! Each command's module holds its arguments, help and examples. `args` has the options that
//! commands share, and `output` prints their answers.

mod chronosdb;
mod cluster;
mod demos;
mod effect;
mod entry;
mod events;
mod format;
mod group;
mod log;
mod logging;
mod output;
mod serve;
mod status;
mod times;
mod work;

use std::ffi::OsString;
use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId};
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use tracing::level_filters::LevelFilter;

use chronon_client::{ClientConfig, LastAnswered};
use chronon_server::net::peer_resolver::{NoPlace, Place};
use logging::start_logs;
pub use output::print_error;
use output::{exit_with_usage, print};

/// Chronon is a replicated event database: schedule events and cron jobs, and have them delivered
/// to consumers, workers and webhooks.
#[derive(Debug, Parser)]
#[command(name = "chronon", version, about, max_term_width = 110)]
struct Cli {
    /// The output format; json prints one value per line.
    #[arg(short, long, value_enum, default_value_t, global = true)]
    output: Format,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
enum Format {
    #[default]
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Format(format::FormatArgs),
    Serve(serve::ServeArgs),
    Publish(events::PublishArgs),
    Subscribe(events::SubscribeArgs),
    Replay(events::ReplayArgs),
    Topic(events::TopicArgs),
    Consumers(events::ConsumersArgs),
    Event(events::EventArgs),
    Schedule(events::ScheduleArgs),
    Endpoint(events::EndpointArgs),
    Dlq(events::DlqArgs),
    Kv(demos::kv::KvArgs),
    Bank(demos::bank::BankArgs),
    Post(demos::post::PostArgs),
    Effect(effect::EffectArgs),
    Status(status::StatusArgs),
    #[command(subcommand)]
    Group(group::GroupVerb),
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    #[command(subcommand)]
    Log(log::LogVerb),
    #[command(subcommand)]
    #[cfg(feature = "lab")]
    CrashTest(chronon_lab::crash_test::CrashTestVerb),
    #[command(subcommand)]
    #[cfg(feature = "lab")]
    Bench(chronon_lab::bench::BenchVerb),
    /// Print a tab-completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
}

/// An answer in both forms.
#[derive(Debug)]
struct Answer {
    text: String,
    json: serde_json::Value,
}

#[cfg(feature = "lab")]
impl From<chronon_lab::report::Report> for Answer {
    fn from(report: chronon_lab::report::Report) -> Self {
        Self { text: report.text, json: report.json }
    }
}

/// Whom to ask.
#[derive(Args, Clone, Debug)]
struct NodesArgs {
    /// Where nodes listen for requests.
    #[arg(
        long,
        global = true,
        env = "CHRONON_NODES",
        value_delimiter = ',',
        default_value = "127.0.0.1:9100",
        value_parser = found
    )]
    nodes: Vec<SocketAddr>,
    /// How long to wait for an answer, as in 10s; a bare number is seconds.
    #[arg(long, global = true, env = "CHRONON_TIMEOUT", default_value = "10", value_parser = times::up_to_an_hour(Duration::from_millis(1)))]
    timeout: Duration,
    /// Lasts over all that a verb asks.
    #[arg(skip)]
    last_answered: LastAnswered,
}

/// The address that a host and a port mean.
fn found(text: &str) -> Result<SocketAddr, String> {
    let place: Place = text.parse().map_err(|error: NoPlace| error.to_string())?;
    place.find().map_err(|error| format!("{place} is not found: {error}"))
}

impl NodesArgs {
    fn timeout(&self) -> Duration {
        self.timeout
    }

    fn client(&self) -> ClientConfig {
        ClientConfig {
            request_timeout: self.timeout(),
            last_answered: self.last_answered.clone(),
            ..ClientConfig::new(self.nodes.clone())
        }
    }
}

/// How new a state must be that is asked for.
#[derive(Args, Clone, Copy, Debug)]
struct FreshnessArgs {
    /// Take what the node has, which may be behind; without, the answer shows everything that was acknowledged before.
    #[arg(long)]
    stale: bool,
}

impl FreshnessArgs {
    fn freshness(self) -> Freshness {
        if self.stale { Freshness::Stale } else { Freshness::Linearizable }
    }
}

/// Runs the command that `arguments` name. The first argument is the program's name.
///
/// Wrong usage prints help and ends the process with status 2. `health` ends it with status 3 or 4
/// unless the cluster is healthy.
///
/// # Errors
/// The reason why the command failed, worded for [`print_error`].
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> anyhow::Result<()> {
    let Some(arguments) = chronosdb::serve_if_meant(arguments)? else { return Ok(()) };
    let matches =
        Cli::command().try_get_matches_from(arguments).unwrap_or_else(|error| exit_with_usage(error));
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let is_server = matches!(cli.verb, Verb::Serve(_));
    start_logs(if is_server { LevelFilter::INFO } else { LevelFilter::WARN })?;
    let answer = match cli.verb {
        Verb::Format(args) => format::run(&args)?,
        Verb::Serve(args) => {
            let Some((_, given)) = matches.subcommand() else { anyhow::bail!("no verb was given") };
            serve::run(serve::BUILTIN, &args, given, cli.output)?
        }
        Verb::Publish(args) => events::publish(&args)?,
        Verb::Subscribe(args) => events::subscribe(&args, cli.output)?,
        Verb::Replay(args) => events::replay(&args, cli.output)?,
        Verb::Topic(args) => events::topic(&args)?,
        Verb::Consumers(args) => events::consumers(&args)?,
        Verb::Event(args) => events::event(&args, cli.output)?,
        Verb::Schedule(args) => events::schedule(&args)?,
        Verb::Endpoint(args) => events::endpoint(&args)?,
        Verb::Dlq(args) => events::dlq(&args)?,
        Verb::Kv(args) => demos::kv::run(&args)?,
        Verb::Bank(args) => demos::bank::run(&args)?,
        Verb::Post(args) => demos::post::run(&args)?,
        Verb::Effect(args) => effect::run(args, &matches)?,
        Verb::Status(args) => {
            let (answer, is_reached) = status::run(&args)?;
            print(cli.output, &answer);
            anyhow::ensure!(is_reached, "no node has answered");
            return Ok(());
        }
        Verb::Group(verb) => group::run(&verb)?,
        Verb::Cluster(verb) => cluster::run(&verb)?,
        Verb::Log(verb) => {
            let (answer, is_sound) = log::run(&verb)?;
            print(cli.output, &answer);
            anyhow::ensure!(is_sound, "the data directory has lost something that was durable");
            return Ok(());
        }
        #[cfg(feature = "lab")]
        Verb::CrashTest(verb) => chronon_lab::crash_test::run(&verb)?.into(),
        #[cfg(feature = "lab")]
        Verb::Bench(verb) => chronon_lab::bench::run(&verb)?.into(),
        Verb::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "chronon", &mut script);
            std::io::stdout().write_all(&script).context("standard output takes nothing")?;
            return Ok(());
        }
    };
    print(cli.output, &answer);
    Ok(())
}

/// The groups of a program, each with its kind.
type Groups = &'static [(u32, &'static str)];

/// Runs `format` for a custom application. Call it from the application's `main`.
///
/// `program` is the command's name in help and errors, and `arguments` are those of
/// `chronon format`. `groups` are the default groups, each with its kind. The arguments may name
/// other groups, but only of these kinds.
///
/// # Errors
/// The data directory cannot be created. Wrong usage prints help and ends the process with status
/// 2.
pub fn format_own(
    program: &'static str,
    arguments: impl IntoIterator<Item = OsString>,
    groups: &'static [(u32, &'static str)],
) -> anyhow::Result<()> {
    let command = format::command_of(clap::Command::new(program), groups);
    let given = command.get_matches_from(std::iter::once(program.into()).chain(arguments));
    let args = format::FormatArgs::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    print(Format::Text, &format::run(&args)?);
    Ok(())
}

/// Runs `serve` for a custom application. Call it from the application's `main`.
///
/// `program` is the command's name in help and errors, and `arguments` are those of
/// `chronon serve`. `groups` are the groups of a `--dev` node, each with its kind. A data directory
/// with a group of any other kind is refused.
///
/// See `examples/seats.rs` for an example.
///
/// # Errors
/// The node cannot start, or has halted. Wrong usage prints help and ends the process with status
/// 2.
pub fn serve_own<A: ChrApplication>(
    program: &'static str,
    arguments: impl IntoIterator<Item = OsString>,
    application: A,
    groups: &'static [(u32, &'static str)],
) -> anyhow::Result<()> {
    let command = serve::ServeArgs::augment_args(clap::Command::new(program));
    let given = command.get_matches_from(std::iter::once(program.into()).chain(arguments));
    let args = serve::ServeArgs::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    start_logs(LevelFilter::INFO)?;
    let served = serve::Served { application, groups, invitation: "" };
    let answer = serve::run(served, &args, &given, Format::Text)?;
    print(Format::Text, &answer);
    Ok(())
}

/// A group by number.
fn parse_group(text: &str) -> Result<GroupId, String> {
    text.parse().map(GroupId::new).map_err(|_| "a group is a whole number from 0".to_owned())
}

/// A value for a person: text as it is, anything else in hex.
fn show(value: &Blob) -> String {
    match std::str::from_utf8(value.as_slice()) {
        Ok(text) => text.to_owned(),
        Err(_) => value.as_slice().iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}
