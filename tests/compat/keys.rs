//! Checks the keys of configuration files and of scenario files.
//!
//! A probe is a file that contains only the key under test. The file is always rejected because it
//! is incomplete, but the error says "unknown" only if the key is unknown.

use std::fs;

use chronon_db::builtin::KINDS;
use chronon_sim::scenario::Scenario;

use crate::commands::options;
use crate::common::folder::Folder;
use crate::interfaces::Lines;
use crate::programs::{Programs, json_lines, stderr, text};

pub fn config_accepted(programs: &Programs, keys: &Lines) -> Lines {
    let folder = Folder::new("compat-config");
    known(keys, |key| {
        fs::write(folder.path().join("probe.toml"), format!("{key} = \"?\"")).unwrap();
        stderr(&programs.run("chronon serve --config probe.toml", &folder))
    })
}

/// Returns the accepted keys. A key is a path such as `fault[].crash.at`, in which `[]` marks an
/// array of tables.
pub fn scenario_accepted(_: &Programs, paths: &Lines) -> Lines {
    let folder = Folder::new("compat-scenario-keys");
    let file = folder.path().join("probe.toml");
    known(paths, |path| {
        let mut steps = path.rsplit('.');
        let leaf = format!("{} = 0", steps.next().unwrap());
        let probe = steps.fold(leaf, |inner, table| match table.strip_suffix("[]") {
            Some(array) => format!("{array} = [{{ {inner} }}]"),
            None => format!("{table} = {{ {inner} }}"),
        });
        fs::write(&file, probe).unwrap();
        Scenario::load(&file, &KINDS).expect_err("a probe is not a whole scenario")
    })
}

/// Keeps the keys that `error_for` does not call unknown. A made-up sibling of each is the control.
fn known(keys: &Lines, error_for: impl Fn(&str) -> String) -> Lines {
    let is_unknown = |key: &str| error_for(key).contains("unknown");
    let is_known = |key: &&String| {
        assert!(is_unknown(&format!("{key}_made_up")), "the probe cannot tell whether `{key}` is known");
        !is_unknown(key)
    };
    keys.iter().filter(is_known).cloned().collect()
}

/// Lists the flags of `serve` that are also configuration keys.
pub fn list_config(programs: &Programs, serve_help: &str) -> Lines {
    let key = |entry: &String| Some(entry.strip_prefix("--")?.split(' ').next()?.replace('-', "_"));
    config_accepted(programs, &options(serve_help).iter().filter_map(key).collect())
}

pub fn list_scenario(programs: &Programs) -> Lines {
    let listed = json_lines(&programs.command("chronon-sim --json list --keys").output().unwrap());
    let mut paths = Lines::new();
    let mut outer = String::new();
    for table in listed[0]["tables"].as_array().unwrap() {
        // An inline table, such as `crash = { }`, belongs to the section that was listed before it.
        let prefix = match text(&table["table"]) {
            "the file" => String::new(),
            title if let Some((name, shape)) = title.split_once(" = ") => {
                format!("{outer}{name}{}.", if shape.starts_with('[') { "[]" } else { "" })
            }
            title => {
                let array = if title.starts_with("[[") { "[]" } else { "" };
                outer = format!("{}{array}.", title.trim_matches(['[', ']']));
                outer.clone()
            }
        };
        paths.extend(
            table["keys"].as_array().unwrap().iter().map(|key| format!("{prefix}{}", text(&key["key"]))),
        );
    }
    paths
}
