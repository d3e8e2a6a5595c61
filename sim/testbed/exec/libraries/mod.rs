//! The `init` command, which writes a library for the stepped mode and an example node.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use serde_json::json;

#[derive(Debug, clap::Args)]
pub(super) struct InitArgs {
    /// The language of the files.
    language: Language,
    /// The directory to write them to.
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Language {
    Python,
    Javascript,
}

pub(super) fn run(args: &InitArgs, json: bool) -> Result<(), String> {
    let files = match args.language {
        Language::Python => {
            [("chronon_node.py", include_str!("chronon_node.py")), ("node.py", include_str!("node.py"))]
        }
        Language::Javascript => {
            [("chronon_node.mjs", include_str!("chronon_node.mjs")), ("node.mjs", include_str!("node.mjs"))]
        }
    };
    let files = files.map(|(name, text)| (args.directory.join(name), text));
    for (path, _) in &files {
        match path.symlink_metadata() {
            Ok(_) => return Err(format!("{} exists; remove it, or name another directory", path.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{}: {error}", path.display())),
        }
    }
    fs::create_dir_all(&args.directory).map_err(|error| format!("{}: {error}", args.directory.display()))?;
    for (path, text) in &files {
        fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        if json {
            println!("{}", json!({ "type": "file", "file": path.to_string_lossy() }));
        } else {
            println!("wrote {}", path.display());
        }
    }
    Ok(())
}
