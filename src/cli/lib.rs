//! The `chronon` command line: parses arguments, runs one command, and prints text or JSON.
//!
//! Each command's module holds its arguments, help and examples. `args` has the options that
//! commands share, and `output` prints their answers.

mod args;
mod chronosdb;
mod cluster;
mod contexts;
mod demos;
mod effect;
mod entry;
mod events;
mod format;
mod group;
mod help;
mod log;
mod logging;
mod output;
mod ports;
mod secret;
mod serve;
mod signals;
mod status;
mod times;
mod tls;
mod work;

use std::ffi::OsString;
use std::io::Write as _;

use anyhow::Context as _;
use chronon_core::kernel::ChrApplication;
use clap::{ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use tracing::level_filters::LevelFilter;

use logging::start_logs;
pub use output::print_error;
use output::{Format, exit_with_usage, print, print_and_exit};

/// Chronon is a replicated event database: schedule events and cron jobs, and have them delivered
/// to consumers, workers and webhooks.
#[derive(Debug, Parser)]
#[command(name = "chronon", version, max_term_width = help::WIDTH_MAX)]
#[command(after_help = "\
    # Start a node for trying things out\n\
    chronon serve --dev\n\
    # Schedule an event, and wait for it\n\
    chronon publish reminders \"call Ada\" --in 10s\n\
    chronon subscribe reminders --group phone --count 1\n\
    # Post an event to a webhook every night\n\
    chronon endpoint set reports mailer http://127.0.0.1:8000/hook\n\
    chronon publish reports run --id nightly --cron \"30 2 * * *\"\n\
    # Show the options and examples of a command\n\
    chronon publish --help")]
struct Cli {
    /// The output format; json prints one value per line.
    #[arg(
        short,
        long,
        value_enum,
        value_name = "FORMAT",
        default_value_t,
        global = true,
        display_order = 900
    )]
    output: Format,
    /// The same as `--output json`.
    #[arg(long, global = true, conflicts_with = "output", display_order = 901)]
    json: bool,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Format(format::FormatArgs),
    Serve(Box<serve::ServeArgs>),
    Publish(events::PublishArgs),
    Subscribe(events::SubscribeArgs),
    Replay(events::ReplayArgs),
    Topic(events::TopicArgs),
    Consumers(events::ConsumersArgs),
    Event(events::EventArgs),
    Schedule(events::ScheduleArgs),
    Endpoint(events::EndpointArgs),
    Webhook(events::WebhookArgs),
    Dev(events::DevArgs),
    Dlq(events::DlqArgs),
    #[command(subcommand)]
    Source(events::SourceVerb),
    Kv(demos::kv::KvArgs),
    Bank(demos::bank::BankArgs),
    Post(demos::post::PostArgs),
    Effect(effect::EffectArgs),
    Status(status::StatusArgs),
    Health(status::health::HealthArgs),
    #[command(subcommand)]
    Group(group::GroupVerb),
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    #[command(subcommand)]
    Tls(tls::TlsVerb),
    #[command(subcommand)]
    Auth(events::AuthVerb),
    Token(events::TokenArgs),
    Identity(events::IdentityArgs),
    #[command(subcommand)]
    Context(events::ContextVerb),
    #[command(subcommand)]
    Log(log::LogVerb),
    #[command(subcommand)]
    #[cfg(feature = "lab")]
    CrashTest(chronon_lab::crash_test::CrashTestVerb),
    #[command(subcommand)]
    #[cfg(feature = "lab")]
    Bench(chronon_lab::bench::BenchCommand),
    /// Print a tab-completion script for a shell.
    #[command(after_help = "\
        chronon completions bash > ~/.local/share/bash-completion/completions/chronon")]
    Completions {
        /// The shell.
        shell: Shell,
    },
    Man(help::man::ManArgs),
}

/// Runs the command that `arguments` name. The first argument is the program's name, and
/// `--version` prints `version` after it.
///
/// Wrong usage prints help and ends the process with status 2. `health` ends it with status 3 or 4
/// unless the cluster is healthy.
///
/// # Errors
/// The reason why the command failed, worded for [`print_error`].
pub fn run(version: &str, arguments: impl IntoIterator<Item = OsString>) -> anyhow::Result<()> {
    let Some(arguments) = chronosdb::serve_if_meant(version, arguments)? else { return Ok(()) };
    let matches = help::lay_out(Cli::command().version(version.to_owned()))
        .try_get_matches_from(&arguments)
        .unwrap_or_else(|error| exit_with_usage(help::with_tip(error, &Cli::command(), &arguments)));
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let is_server = matches!(cli.verb, Verb::Serve(_));
    start_logs(if is_server { LevelFilter::INFO } else { LevelFilter::WARN })?;
    let output = if cli.json { Format::Json } else { cli.output };
    dispatch(cli.verb, &matches, output, version).map_err(|error| ports::explain(error, &matches))
}

fn dispatch(verb: Verb, matches: &ArgMatches, output: Format, version: &str) -> anyhow::Result<()> {
    let given = args::innermost(matches);
    let answer = match verb {
        Verb::Format(args) => format::run(&args)?,
        Verb::Serve(args) => serve::run(serve::builtin(version), &args, given, output)?,
        Verb::Publish(args) => events::publish(&args, output)?,
        Verb::Subscribe(args) => events::subscribe(&args, output)?,
        Verb::Replay(args) => events::replay(&args, output)?,
        Verb::Topic(args) => events::topic(&args)?,
        Verb::Consumers(args) => events::consumers(&args)?,
        Verb::Event(args) => events::event(&args, output)?,
        Verb::Schedule(args) => events::schedule(&args)?,
        Verb::Endpoint(args) => events::endpoint(&args)?,
        Verb::Webhook(args) => events::webhook(&args)?,
        Verb::Dev(args) => events::dev(&args)?,
        Verb::Dlq(args) => events::dlq(&args)?,
        Verb::Source(verb) => events::source(&verb, output)?,
        Verb::Kv(args) => demos::kv::run(&args)?,
        Verb::Bank(args) => demos::bank::run(&args)?,
        Verb::Post(args) => demos::post::run(&args)?,
        Verb::Effect(args) => effect::run(&args, given)?,
        Verb::Status(args) => {
            let (answer, is_reached) = status::run(&args);
            print(output, &answer);
            anyhow::ensure!(is_reached, "no node answered; check --nodes, and that a node is running");
            return Ok(());
        }
        Verb::Health(args) => {
            let (answer, status) = status::health::run(&args);
            if status != 0 {
                print_and_exit(output, &answer, status);
            }
            answer
        }
        Verb::Man(args) => help::man::run(&args, Cli::command())?,
        Verb::Group(verb) => group::run(&verb)?,
        Verb::Cluster(verb) => cluster::run(&verb, output)?,
        Verb::Tls(verb) => tls::run(&verb)?,
        Verb::Auth(verb) => events::auth(&verb)?,
        Verb::Token(args) => events::token(&args)?,
        Verb::Identity(args) => events::identity(&args)?,
        Verb::Context(verb) => events::context(&verb)?,
        Verb::Log(verb) => {
            let (answer, is_sound) = log::run(&verb)?;
            print(output, &answer);
            anyhow::ensure!(is_sound, "the data directory has lost durable data");
            return Ok(());
        }
        #[cfg(feature = "lab")]
        Verb::CrashTest(verb) => chronon_lab::crash_test::run(&verb)?.into(),
        #[cfg(feature = "lab")]
        Verb::Bench(verb) => verb.run()?.into(),
        Verb::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "chronon", &mut script);
            std::io::stdout().write_all(&script).context("cannot write to standard output")?;
            return Ok(());
        }
    };
    print(output, &answer);
    Ok(())
}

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
    let command = without_examples(format::command_of(clap::Command::new(program), groups));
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
    let command = without_examples(serve::ServeArgs::augment_args(clap::Command::new(program)));
    let given = command.get_matches_from(std::iter::once(program.into()).chain(arguments));
    let args = serve::ServeArgs::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    start_logs(LevelFilter::INFO)?;
    let start = Box::new(|parts| chronon_server::any_runtime::start(application, parts));
    let build = env!("CARGO_PKG_VERSION").to_owned();
    let custom_name = Some(program.to_owned());
    let program = chronon_server::recorder::Program { build, custom_name };
    let served = serve::Served { start, groups, banner: "", program };
    let answer = serve::run(served, &args, &given, Format::Text)?;
    print(Format::Text, &answer);
    Ok(())
}

/// Prepares a command for a custom application, to which the examples of `chronon` do not apply.
fn without_examples(command: clap::Command) -> clap::Command {
    command.after_help(None::<&str>).max_term_width(help::WIDTH_MAX)
}

#[cfg(test)]
mod tests;
