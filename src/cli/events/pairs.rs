//! Parses repeatable `KEY=VALUE` flags, and detects conflicting values.

use std::collections::BTreeMap;

pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Collects `--filter` flags. Two values for one key are refused, since no event has both.
pub(super) fn filter<T: FromIterator<(String, String)>>(pairs: &[(String, String)]) -> anyhow::Result<T> {
    conditions("--filter", pairs)
}

/// Like [`filter`], for a flag of another name.
pub(super) fn conditions<T: FromIterator<(String, String)>>(
    flag: &str,
    pairs: &[(String, String)],
) -> anyhow::Result<T> {
    if let Some(key) = contradicted(pairs) {
        anyhow::bail!(
            "{flag} has several values for {key:?}, but an event must match every filter; give each key once"
        );
    }
    Ok(pairs.iter().cloned().collect())
}

/// Refuses `--meta` flags that give one key two values.
pub(super) fn check_meta(pairs: &[(String, String)]) -> anyhow::Result<()> {
    if let Some(key) = contradicted(pairs) {
        anyhow::bail!("--meta has several values for {key:?}, but an event has only one; give each key once");
    }
    Ok(())
}

fn contradicted(pairs: &[(String, String)]) -> Option<&str> {
    let mut values = BTreeMap::new();
    let found = pairs.iter().find(|(key, value)| values.insert(key, value).is_some_and(|old| old != value));
    found.map(|(key, _)| key.as_str())
}
