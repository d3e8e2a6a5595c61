//! The choice between text and JSON output: `-o FORMAT`, `--output FORMAT` or `--json`.

use clap::{Arg, ArgAction, ArgMatches, Command};

/// Adds the format options to the root command and to all commands below it.
pub fn add_options(root: Command) -> Command {
    let json = Arg::new(JSON).long("json").action(ArgAction::SetTrue).global(true);
    add_output(root).arg(json.help("Same as `--output json`").display_order(DISPLAY_ORDER + 1))
}

fn add_output(command: Command) -> Command {
    let output = Arg::new(OUTPUT).short('o').long("output").value_name("FORMAT").value_parser(FORMATS);
    let output = output.help("Output format; json prints one value per line [default: text]");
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
    }
    if chosen.contains(&"json") && chosen.contains(&"text") {
        return Err("both text and json output are selected; choose one".to_owned());
    }
    Ok(chosen.contains(&"json"))
}
const FORMATS: [&str; 2] = ["text", "json"];
const JSON: &str = "json";
const OUTPUT: &str = "output";
/// Places the format options after a command's own options in its help.
const DISPLAY_ORDER: usize = 100;
