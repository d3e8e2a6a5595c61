//! Tests of the help pages, their examples, and the spellings of options.

use std::ffi::OsString;

use chronon_db::events::TopicConfig;
use clap::{Command, CommandFactory as _, FromArgMatches as _};

use crate::{Cli, help};

/// Returns every command with its path, such as `chronon topic create`.
fn commands(path: &str, command: &Command) -> Vec<(String, Command)> {
    let children =
        command.get_subcommands().filter(|child| !["help", "journal-turn"].contains(&child.get_name()));
    let below = children.flat_map(|child| commands(&format!("{path} {}", child.get_name()), child));
    std::iter::once((path.to_owned(), command.clone())).chain(below).collect()
}

/// Returns every command as the binary has it, but independent of the terminal and the environment.
fn laid_out() -> Vec<(String, Command)> {
    fn fix(command: Command) -> Command {
        command.term_width(help::WIDTH_MAX).mut_args(|arg| arg.hide_env_values(true)).mut_subcommands(fix)
    }
    let mut root = fix(help::lay_out(Cli::command()));
    root.build();
    commands("chronon", &root)
}

fn parse(line: &str) -> Result<Cli, clap::Error> {
    let words = shlex::split(line).unwrap_or_else(|| panic!("bad quotes in `{line}`"));
    let words: Vec<OsString> = words
        .into_iter()
        .take_while(|word| !["|", "<", ">"].contains(&word.as_str()))
        .map(Into::into)
        .collect();
    let matches = Cli::command().try_get_matches_from(&words);
    Cli::from_arg_matches(&matches.map_err(|error| help::with_tip(error, &Cli::command(), &words))?)
}

#[test]
fn the_command_line_is_consistent() {
    help::lay_out(Cli::command()).debug_assert();
}

#[test]
fn every_command_has_examples_that_parse() {
    for (path, command) in commands("chronon", &Cli::command()) {
        let examples = help::examples(&command).join("\n").replace("\\\n", " ");
        let lines: Vec<&str> = examples.lines().filter(|line| !line.starts_with('#')).collect();
        let own = format!("{path} ");
        assert!(lines.iter().any(|line| format!("{line} ").starts_with(&own)), "`{path}` has no example");
        for line in lines {
            if let Err(error) = parse(line) {
                assert_eq!(error.kind(), clap::error::ErrorKind::DisplayHelp, "`{line}`: {error}");
            }
        }
    }
}

#[test]
fn every_help_page_fits_and_ends_with_its_examples() {
    for (path, mut command) in laid_out() {
        assert!(command.get_about().is_some(), "`{path}` has no summary");
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            assert!(arg.get_help().is_some(), "`{path}` does not describe {}", arg.get_id());
        }
        let examples = command.get_after_help().unwrap().to_string();
        assert!(examples.starts_with("Examples:\n"), "{path}");
        for page in [command.render_help().to_string(), command.render_long_help().to_string()] {
            // This also shows that no example was wrapped.
            assert!(page.trim_end().ends_with(&examples), "{page}");
            for line in page.lines() {
                assert!(line.chars().count() <= help::WIDTH_MAX, "`{path}`: {line}");
            }
        }
    }
}

#[test]
fn every_visible_subcommand_is_listed_once() {
    for (path, mut command) in laid_out() {
        let page = command.render_help().to_string();
        for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
            let rows = page.matches(&format!("\n  {}  ", child.get_name())).count();
            assert_eq!(rows, usize::from(!child.is_hide_set()), "`{path} {}`:\n{page}", child.get_name());
        }
    }
}

#[test]
fn topic_create_shows_the_defaults_of_the_cluster() {
    let (_, create) = laid_out().into_iter().find(|(path, _)| path == "chronon topic create").unwrap();
    let config = TopicConfig::default();
    let window = chronon_text::format_span(std::time::Duration::from_nanos(config.dedup_window.as_nanos()));
    let defaults = [
        ("pending", config.pending_max.to_string()),
        ("dedup_ids", config.dedup_ids_max.to_string()),
        ("dedup_window", window),
    ];
    for (id, default) in defaults {
        let arg = create.get_arguments().find(|arg| arg.get_id() == id).unwrap();
        assert!(arg.get_help().unwrap().to_string().ends_with(&format!("[default: {default}]")), "{id}");
    }
}

#[test]
fn a_confused_port_or_group_gets_a_tip() {
    for (line, tip) in [
        ("chronon topic list --nodes 127.0.0.1:9100", "use --server"),
        ("chronon cluster backup file --nodes=127.0.0.1:9100", "use --server"),
        ("chronon -o json status --server 127.0.0.1:9000", "use --nodes"),
        ("chronon status --nodes http://127.0.0.1:9000", "requests port"),
        ("chronon group list", "chronon consumers list"),
        ("chronon webhooks list", "chronon endpoint"),
        ("chronon effect list --consensus-group billing", "not the name of a consumer group"),
    ] {
        let error = parse(line).unwrap_err();
        assert!(error.exit_code() == 2 && error.to_string().contains(tip), "{line}: {error}");
    }
    assert!(!parse("chronon man dir --server x").unwrap_err().to_string().contains("--nodes"));
}
