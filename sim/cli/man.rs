//! `chronon-sim man`: writes one man page per command.

use std::path::{Path, PathBuf};
use std::{fs, io};

use chronon_core::collections::sorted::Order as _;
use clap::Command;
use clap_mangen::Man;

use crate::run::ALL_HELD;

/// Writes the pages of `root` and its subcommands into `dir`, and prints their paths.
pub(super) fn run(root: Command, dir: &Path, json: bool) -> Result<u8, String> {
    let files = write_all(root, dir)
        .map_err(|error| format!("cannot write man pages into {}: {error}", dir.display()))?;
    let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
    if json {
        println!("{}", serde_json::json!({ "type": "man", "files": files }));
    } else {
        println!("{}", files.join("\n"));
    }
    Ok(ALL_HELD)
}

fn write_all(root: Command, dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::create_dir_all(dir)?;
    let mut root = root.disable_help_subcommand(true);
    root.build();
    let mut files = Vec::new();
    let mut pending = vec![&root];
    while let Some(command) = pending.pop() {
        files.push(Man::new(command.clone()).generate_to(dir)?);
        pending.extend(command.get_subcommands().filter(|child| !child.is_hide_set()));
    }
    files.order();
    Ok(files)
}
