//! Lays out the help pages, and adds tips to usage errors.
//!
//! A command lists its examples in its `after_help` attribute, one per line, and [`lay_out`] gives
//! them their heading. clap cannot group subcommands, so a command in [`HEADINGS`] gets a template.

pub(super) mod man;

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Formats the help of `command` and of all its subcommands.
pub(crate) fn lay_out(mut command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let examples = examples(&command);
    if !examples.is_empty() {
        command = command.after_help(format!("{header}Examples:{header:#}\n  {}", examples.join("\n  ")));
    }
    if let Some((_, sections)) = HEADINGS.iter().find(|(name, _)| *name == command.get_name()) {
        let lists: String = sections
            .iter()
            .map(|(heading, names)| format!("{header}{heading}:{header:#}\n{}\n\n", list(&command, names)))
            .collect();
        command = command.help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{lists}\
             {header}Options:{header:#}\n{{options}}{{after-help}}"
        ));
    }
    command.mut_subcommands(lay_out)
}

/// Returns the example lines of a command that [`lay_out`] has not formatted.
pub(crate) fn examples(command: &Command) -> Vec<String> {
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    // A line that continues a command is indented.
    text.replace("\\\n", "\\\n  ").lines().map(str::to_owned).collect()
}

/// Renders the named subcommands as clap would, aligned with those of the other sections.
fn list(parent: &Command, names: &[&str]) -> String {
    let width = parent.get_subcommands().map(|child| child.get_name().len()).max().unwrap_or_default();
    let children = names.iter().filter_map(|name| parent.find_subcommand(name)).zip(0..);
    let rows = children.map(|(child, order)| {
        let about = child.get_about().cloned().unwrap_or_default();
        Command::new(format!("{:width$}", child.get_name())).about(about).display_order(order)
    });
    let section = Command::new("section").disable_help_subcommand(true).max_term_width(WIDTH_MAX);
    let rendered = section.subcommands(rows).help_template("{subcommands}").render_help();
    rendered.ansi().to_string().trim_end().to_owned()
}

/// Adds a tip to a usage error that comes from confusing the two ports or the two kinds of group.
pub(crate) fn with_tip(mut error: clap::Error, root: &Command, arguments: &[OsString]) -> clap::Error {
    let mut path = vec![root];
    for word in arguments.iter().skip(1) {
        path.extend(path[path.len() - 1].find_subcommand(word));
    }
    let takes =
        |id: &str| path.iter().flat_map(|command| command.get_arguments()).any(|arg| arg.get_id() == id);
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let flag = context(ContextKind::InvalidArg);
    let subcommand = context(ContextKind::InvalidSubcommand);
    let tip = match error.kind() {
        ErrorKind::UnknownArgument if flag == "--nodes" && takes("server") => {
            "this command connects to a node's gRPC port (9000 by default): use --server HOST:PORT"
        }
        ErrorKind::UnknownArgument if flag == "--server" && takes("nodes") => {
            "this command connects to a node's requests port (9100 by default): use --nodes HOST:PORT"
        }
        ErrorKind::InvalidSubcommand => match (path[path.len() - 1].get_name(), subcommand.as_str()) {
            ("group", _) | ("chronon", "groups" | "consumer-group" | "consumer-groups") => {
                "`chronon consumers` manages consumer groups, as in `chronon consumers list`; `chronon \
                 status` lists consensus groups"
            }
            ("chronon", "webhooks") => {
                "`chronon webhook` schedules one post, and `chronon endpoint` manages the webhooks of a topic"
            }
            ("chronon", "cron") => {
                "`chronon publish --cron` creates a recurring schedule, and `chronon schedule` manages it"
            }
            _ => return error,
        },
        _ => return error,
    };
    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// The width at which help wraps, unless the terminal is narrower.
pub(crate) const WIDTH_MAX: usize = 100;

/// A heading, and the subcommands under it.
type Section = (&'static str, &'static [&'static str]);

/// The commands that list their subcommands under headings.
const HEADINGS: [(&str, &[Section]); 3] = [
    (
        "chronon",
        &[
            ("Events", &["publish", "subscribe", "schedule", "event", "replay", "topic", "consumers", "dlq"]),
            ("Webhooks and workers", &["webhook", "endpoint", "effect"]),
            ("Other systems", &["source"]),
            ("Cluster", &["serve", "format", "health", "status", "cluster", "tls", "group"]),
            ("Access control", &["auth", "token", "identity", "context"]),
            ("Tools", &["dev", "log", "completions", "man"]),
            ("Demos and laboratory", &["kv", "bank", "post", "bench", "crash-test"]),
        ],
    ),
    (
        "schedule",
        &[
            ("Scheduled events", &["list", "show", "reschedule", "run-now", "cancel"]),
            (
                "Recurring schedules",
                &["recurring", "runs", "pause", "resume", "trigger", "backfill", "delete"],
            ),
        ],
    ),
    (
        "effect",
        &[
            ("Events of a topic", &["claim", "renew", "complete", "fail", "list"]),
            ("Side effects of an application", &["work", "show", "redrive", "discard"]),
        ],
    ),
];
