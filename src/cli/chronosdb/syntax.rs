//! Parses Go's flag syntax (`-x=v`, `-x v`, `--x=v`, `-switch`) and ChronosDB's `CRONOS_`
//! variables.

use std::collections::BTreeMap;
use std::ffi::OsString;

use super::flags::{self, Flag, Kind};
use chronon_server::config::{Source, parse_switch};

#[derive(Debug)]
pub(super) enum Parsed {
    Help,
    Values(Values),
}

/// The flags and variables that were given.
#[derive(Debug, Default)]
pub(super) struct Values {
    /// The effective value of each flag, by name.
    pub flags: BTreeMap<&'static str, Value>,
    /// Variables that have no corresponding flag.
    pub other_variables: Vec<String>,
    /// A warning for each flag and variable that disagree.
    pub warnings: Vec<String>,
}

/// A value that has been checked against the type of its flag.
#[derive(Clone, Debug)]
pub(super) struct Value {
    pub flag: Flag,
    pub text: String,
    pub source: Source,
}

/// Reads the arguments after the program's name, and the `CRONOS_` variables.
pub(super) fn parse(
    arguments: impl Iterator<Item = OsString>,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<Parsed, String> {
    let arguments = arguments.map(utf8).collect::<Result<Vec<_>, _>>()?;
    let mut arguments = arguments.iter().map(String::as_str);
    let mut values = Values::default();
    while let Some(argument) = arguments.next() {
        let (name, inline) = match split(argument) {
            _ if argument == "--" && arguments.len() == 0 => break,
            Some(("h" | "help", _)) => return Ok(Parsed::Help),
            Some(parts) => parts,
            // Go would stop here, and ignore the flags that follow.
            None => {
                return Err(format!(
                    "unexpected argument {argument:?} among ChronosDB's flags; write a switch as -name=false, and \
                     Chronon's own flags after their command, as in `chronon serve --dev`"
                ));
            }
        };
        let unknown = || format!("ChronosDB has no flag {name:?}; `chronon -dev -help` lists its flags");
        let flag = flags::find(name).ok_or_else(unknown)?;
        let text = match inline {
            Some(text) => text,
            None if flag.kind == Kind::Switch => "true",
            // Go would consume a following flag as the value, and silently lose that flag.
            None => {
                let next = arguments.next().filter(|next| flag_of(next).is_none());
                next.ok_or_else(|| format!("-{name} needs a value, as in -{name}=VALUE"))?
            }
        };
        values.flags.insert(flag.name, Value::new(flag, text, Source::Flag(format!("-{name}")))?);
    }
    for (name, text) in variables.filter(|(_, text)| !text.is_empty()) {
        let name = utf8(name)?;
        let text = text.into_string().map_err(|_| format!("variable {name} is not valid UTF-8"))?;
        match flags::of_variable(&name) {
            Some(flag) => values.add_variable(Value::new(flag, &text, Source::Variable(name))?),
            None => values.other_variables.push(name),
        }
    }
    if values.flags.get("node-id").is_none_or(|id| id.text.is_empty()) {
        return Err(
            "ChronosDB's flags need -node-id or CRONOS_NODE_ID, as in -node-id=node-1; for a node to try \
                    things out, run `chronon serve --dev`"
                .to_owned(),
        );
    }
    Ok(Parsed::Values(values))
}

/// Returns the flag that an argument names.
pub(super) fn flag_of(argument: &str) -> Option<Flag> {
    flags::find(split(argument)?.0)
}

impl Values {
    /// Merges a variable. A flag overrides its variable, except where ChronosDB lets the variable
    /// turn on a protection.
    fn add_variable(&mut self, variable: Value) {
        let name = variable.flag.name;
        let Some(flag) = self.flags.get(name) else { return drop(self.flags.insert(name, variable)) };
        let is_switch = flag.flag.kind == Kind::Switch;
        if flag.text == variable.text || (is_switch && flag.is_on() == variable.is_on()) {
            return;
        }
        let variable_wins = PROTECTIONS.contains(&name) && variable.is_on();
        let (winner, loser) = if variable_wins { (&variable, flag) } else { (flag, &variable) };
        self.warnings.push(format!("{} has no effect: {} overrides it", loser.source, winner.source));
        if variable_wins {
            self.flags.insert(name, variable);
        }
    }
}

impl Value {
    fn new(flag: Flag, text: &str, source: Source) -> Result<Self, String> {
        let wanted = match flag.kind {
            Kind::Switch if parse_switch(text).is_none() => "true or false",
            Kind::Integer if integer(text).is_none() => "a whole number",
            Kind::Decimal if text.trim().parse::<f64>().is_err() => "a number",
            Kind::Duration if !is_duration(text) => "a duration such as 30s or 1m30s",
            _ => return Ok(Self { flag, text: text.to_owned(), source }),
        };
        Err(format!("{source}: {text:?} is not allowed; it takes {wanted}"))
    }

    /// Returns true for a switch that is on, an integer above 1, or any other non-empty text.
    pub(super) fn is_on(&self) -> bool {
        match self.flag.kind {
            Kind::Switch => parse_switch(&self.text) == Some(true),
            Kind::Integer => integer(&self.text).is_some_and(|number| number > 1),
            Kind::Decimal | Kind::Duration | Kind::Text => !self.text.is_empty(),
        }
    }
}

/// Reads an integer as Go does: `0x`, `0o`, `0b` and a leading `0` set the base, and `_` groups
/// digits.
pub(super) fn integer(text: &str) -> Option<i128> {
    let text = text.trim().to_ascii_lowercase().replace('_', "");
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(&text)),
    };
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ => (if digits.starts_with('0') { 8 } else { 10 }, digits),
    };
    u64::from_str_radix(digits, radix).ok().map(|number| sign * i128::from(number))
}

/// Checks the shape of a Go duration. No duration takes effect, so none is converted.
fn is_duration(text: &str) -> bool {
    let text = text.trim().trim_start_matches(['+', '-']);
    let is_number = |char: char| char.is_ascii_digit() || char == '.';
    let is_unit = |unit: &str| ["", "ns", "us", "µs", "μs", "ms", "s", "m", "h"].contains(&unit);
    text == "0"
        || (text.starts_with(is_number) && !text.ends_with(is_number) && text.split(is_number).all(is_unit))
}

/// Splits `-name=value` or `--name`.
fn split(argument: &str) -> Option<(&str, Option<&str>)> {
    let rest =
        argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')).filter(|rest| !rest.is_empty())?;
    Some(rest.split_once('=').map_or((rest, None), |(name, value)| (name, Some(value))))
}

fn utf8(text: OsString) -> Result<String, String> {
    text.into_string().map_err(|text| format!("{:?} is not valid UTF-8", text.to_string_lossy()))
}

const PROTECTIONS: [&str; 5] =
    ["tls-enabled", "replication-tls-enabled", "encryption-enabled", "cluster", "min-insync-replicas"];
