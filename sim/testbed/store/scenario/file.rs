//! Reads and writes a store's scenario files, which are TOML.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use super::{
    Action, KEYS_MAX, Profile, Scenario, Step, TRANSACTION_BYTES_MAX, Transaction, VALUE_BYTES_MAX,
    VALUE_BYTES_MIN,
};
use crate::files::fault::{Aim, Fault, FaultKind, Loss};
use crate::process::{one_of, within};
use crate::store::invariant;
use crate::units::parse_seed;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    /// A string, because TOML's integers have only 63 bits.
    seed: Option<String>,
    steps: Vec<Spanned<StepKeys>>,
    #[serde(default)]
    options: Vec<String>,
    #[serde(default)]
    ignore: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StepKeys {
    #[serde(rename = "do")]
    action: String,
    put: Option<BTreeMap<String, usize>>,
    delete: Option<Vec<String>>,
    fault: Option<String>,
    at: Option<String>,
    lose: Option<Vec<String>>,
}

impl Scenario {
    /// Returns the text of a scenario file that describes the same run.
    pub fn to_toml(&self) -> String {
        let mut text = format!("seed = \"{}\"\n", self.seed);
        for (key, names) in [("options", &self.options), ("ignore", &self.ignored)] {
            if !names.is_empty() {
                text += &format!("{key} = {}\n", strings(names));
            }
        }
        text += "steps = [\n";
        for step in &self.steps {
            text += &format!("  {{ {} }},\n", members_of(step).join(", "));
        }
        text + "]\n"
    }

    pub(in crate::store) fn parse(profile: &Profile, text: &str) -> Result<Self, String> {
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("a scenario may have at most {FILE_BYTES_MAX} bytes"));
        }
        let file: File = toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;
        file.options.iter().try_for_each(|name| one_of("option", name, &profile.all_options()))?;
        file.ignore.iter().try_for_each(|name| one_of("invariant", name, &invariant::NAMES))?;
        within("the number of steps", file.steps.len(), 0..=STEPS_MAX)?;
        let mut steps = Vec::new();
        for keys in &file.steps {
            steps.push(keys.get_ref().step().map_err(|error| {
                let line = text.bytes().take(keys.span().start).filter(|byte| *byte == b'\n').count() + 1;
                format!("line {line}: {error}")
            })?);
        }
        let seed = file.seed.as_deref().map_or(Ok(0), parse_seed)?;
        let scenario = Self { seed, options: file.options, ignored: file.ignore, steps };
        within("the number of keys", scenario.keys().len(), 0..=KEYS_MAX)?;
        Ok(scenario)
    }
}

impl StepKeys {
    fn step(&self) -> Result<Step, String> {
        let actions =
            [Action::Open, Action::Commit(self.transaction()?), Action::Read, Action::Compact, Action::Close];
        one_of("operation", &self.action, &actions.each_ref().map(Action::word))?;
        let action =
            actions.into_iter().find(|action| action.word() == self.action).expect("the word is known");
        if !matches!(action, Action::Commit(_)) && (self.put.is_some() || self.delete.is_some()) {
            return Err(format!("`{action}` takes no `put` or `delete`; write do = \"commit\""));
        }
        Ok(Step { action, fault: self.fault()? })
    }

    fn transaction(&self) -> Result<Transaction, String> {
        let mut transaction = Transaction::new();
        for (key, size) in self.put.iter().flatten() {
            within(&format!("the size of `{key}`"), *size, VALUE_BYTES_MIN..=VALUE_BYTES_MAX)?;
            transaction.insert(key.clone(), Some(*size));
        }
        for key in self.delete.iter().flatten() {
            if transaction.insert(key.clone(), None).is_some() {
                return Err(format!("the commit has the key `{key}` twice; remove one"));
            }
        }
        for key in transaction.keys() {
            within("the length of a key", key.len(), 1..=KEY_BYTES_MAX)?;
            if !key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
                return Err(format!("the key `{key}` is invalid; use ASCII letters, digits, `-` and `_`"));
            }
        }
        within("the size of the commit", transaction.values().flatten().sum(), 0..=TRANSACTION_BYTES_MAX)?;
        Ok(transaction)
    }

    fn fault(&self) -> Result<Option<Fault>, String> {
        let Some(word) = &self.fault else {
            if self.at.is_some() || self.lose.is_some() {
                return Err("`at` and `lose` need a fault; add fault = \"crash\"".to_owned());
            }
            return Ok(None);
        };
        let kind: FaultKind = word.parse()?;
        let aim = self.at.as_deref().map_or(Ok(Aim::End), str::parse)?;
        if aim == Aim::End && !kind.ends_process() {
            return Err(format!("`{word}` needs a call that fails, as in at = \"write 1\""));
        }
        let losses = match (kind, &self.lose) {
            (FaultKind::Crash, None) => vec![Loss::ALL],
            (FaultKind::Crash, Some(texts)) => {
                texts.iter().map(|text| text.parse()).collect::<Result<_, _>>()?
            }
            (_, None) => Vec::new(),
            (_, Some(_)) => return Err(format!("`{word}` takes no `lose`; remove it")),
        };
        let shares = losses.iter().filter(|loss| matches!(loss, Loss::Share(..)));
        within("the number of classes in `lose`", shares.count(), 0..=SHARES_MAX)?;
        Ok(Some(Fault { kind, aim, losses }))
    }
}

fn members_of(step: &Step) -> Vec<String> {
    let mut members = vec![format!("do = \"{}\"", step.action.word())];
    if let Action::Commit(transaction) = &step.action {
        let mut puts = Vec::new();
        let mut deletes = Vec::new();
        for (key, size) in transaction {
            match size {
                Some(size) => puts.push(format!("{key} = {size}")),
                None => deletes.push(key),
            }
        }
        if !puts.is_empty() {
            members.push(format!("put = {{ {} }}", puts.join(", ")));
        }
        if !deletes.is_empty() {
            members.push(format!("delete = {}", strings(&deletes)));
        }
    }
    if let Some(fault) = &step.fault {
        members.push(format!("fault = \"{}\", at = \"{}\"", fault.kind.word(), fault.aim));
        if fault.kind == FaultKind::Crash {
            members.push(format!("lose = {}", strings(&fault.losses)));
        }
    }
    members
}

fn strings(items: &[impl ToString]) -> toml::Value {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().into()
}

pub(in crate::store) const FILE_BYTES_MAX: u64 = 4 << 20;
const STEPS_MAX: usize = 2000;
const KEY_BYTES_MAX: usize = 64;
const SHARES_MAX: usize = 5;
