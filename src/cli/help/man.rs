//! `chronon man`: writes one man page for each command.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use serde_json::json;

use crate::help;
use crate::output::{Answer, counted};

/// Write a man page for every command into a directory.
#[derive(Args, Debug)]
#[command(after_help = "chronon man ~/.local/share/man/man1")]
pub(crate) struct ManArgs {
    /// The directory, which is created if it does not exist. Older pages in it are overwritten.
    dir: PathBuf,
}

/// Writes the pages of `root`, whose help must not be laid out yet.
pub(crate) fn run(args: &ManArgs, root: Command) -> anyhow::Result<Answer> {
    fs::create_dir_all(&args.dir).with_context(|| format!("cannot create {}", args.dir.display()))?;
    let mut root = root.disable_help_subcommand(true);
    root.build();
    let mut pages = Vec::new();
    write_pages(&root, &args.dir, &mut pages)?;
    let text = format!("wrote {} to {}", counted(pages.len(), "man page"), args.dir.display());
    Ok(Answer::line(text, json!({ "dir": args.dir.display().to_string(), "pages": pages })))
}

fn write_pages(command: &Command, dir: &Path, pages: &mut Vec<String>) -> anyhow::Result<()> {
    // A page must not depend on the environment of the machine that builds it.
    let shown = command.clone().after_help(None::<&str>).mut_args(|arg| arg.hide_env_values(true));
    let man = Man::new(shown).source(concat!("chronon ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    let mut examples = Roff::new();
    examples.control("SH", ["EXAMPLES"]).control("nf", []);
    for line in help::examples(command) {
        examples.text([roman(line)]);
    }
    examples.control("fi", []).to_writer(&mut page)?;
    let path = dir.join(man.get_filename());
    fs::write(&path, page).with_context(|| format!("cannot write {}", path.display()))?;
    pages.push(man.get_filename());
    let mut visible = command.get_subcommands().filter(|child| !child.is_hide_set());
    visible.try_for_each(|child| write_pages(child, dir, pages))
}
