//! Gives a binary the commit that it is built from, for `--version`.
//!
//! This is a macro because a build script would rebuild every target of its package after each
//! commit. The expansion includes the git files that a commit changes, so Cargo rebuilds only the
//! crate that calls the macro.

mod source;

use std::env;
use std::path::PathBuf;

use proc_macro::TokenStream;

/// Expands to the commit of the calling package as a `&'static str`. The first source that exists
/// is used:
///
/// 1. The variable `CHRONON_COMMIT`, for builds without the history, such as a container image.
/// 2. The `.cargo_vcs_info.json` file of a package.
/// 3. The git checkout that tracks the package.
///
/// The last two give 12 hex digits, followed by `-dirty` if there were uncommitted changes. Without
/// a source, the result is `unknown`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let source::Commit { name, watched } = source::find(&package, env::var(VARIABLE).ok().as_deref());
    // The unused constants do not reach the binary, but rustc reports their inputs to Cargo.
    let mut code = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    for path in watched.iter().filter_map(|path| path.to_str()) {
        code += &format!("const _: &[u8] = include_bytes!({path:?});");
    }
    format!("{{ {code} {name:?} }}").parse().expect("escaped strings are valid literals")
}

const VARIABLE: &str = "CHRONON_COMMIT";
