//! The choice between text and JSON output: `-o FORMAT`, `--output FORMAT` or `--json`.
//!
//! `shrink` also accepts `-o FILE`, as a hidden alias of `--out FILE`. So `-o` cannot be a global
//! argument: each command gets its own, and in `shrink` only the value tells the two meanings
//! apart.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};

/// Adds the format options to the root command and to all commands below it.
pub fn add_options(root: Command) -> Command {
    let json = Arg::new(JSON).long("json").action(ArgAction::SetTrue).global(true);
    add_output(root).arg(json.help("Same as `--output json`").display_order(DISPLAY_ORDER + 1))
}

fn add_output(command: Command) -> Command {
    let output = Arg::new(OUTPUT).long("output").value_name("FORMAT").value_parser(FORMATS);
    let output = output.help("Output format; json prints one value per line [default: text]");
    let is_short_taken = command.get_arguments().any(|arg| arg.get_id() == FILE_OR_FORMAT);
    let output = if is_short_taken { output } else { output.short('o') };
    command.arg(output.display_order(DISPLAY_ORDER)).mut_subcommands(add_output)
}

/// Returns true if the command line selects JSON output.
///
/// # Errors
/// If it selects both formats.
pub fn is_json(root: &ArgMatches) -> Result<bool, String> {
    let mut chosen = Vec::from_iter(root.get_flag(JSON).then_some("json"));
    for matches in std::iter::successors(Some(root), |matches| Some(matches.subcommand()?.1)) {
        chosen.extend(matches.get_one::<String>(OUTPUT).map(String::as_str));
        if matches.ids().any(|id| id == FILE_OR_FORMAT) {
            let values = matches.get_many::<PathBuf>(FILE_OR_FORMAT).into_iter().flatten();
            chosen.extend(values.filter_map(|value| named_by(value)));
        }
    }
    if chosen.contains(&"json") && chosen.contains(&"text") {
        return Err("both text and json output are selected; choose one".to_owned());
    }
    Ok(chosen.contains(&"json"))
}

/// Returns the format that a value of `shrink -o` names, or `None` if the value is a file name.
pub fn named_by(value: &Path) -> Option<&'static str> {
    FORMATS.into_iter().find(|format| value.as_os_str() == *format)
}

/// The id of the `-o` argument of `shrink`.
pub const FILE_OR_FORMAT: &str = "file_or_format";
const FORMATS: [&str; 2] = ["text", "json"];
const JSON: &str = "json";
const OUTPUT: &str = "output";
/// Places the format options after a command's own options in its help.
const DISPLAY_ORDER: usize = 100;
