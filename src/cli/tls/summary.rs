//! The output of the `tls` commands: the files that were written, and the settings that use them.

use std::path::PathBuf;
use std::time::SystemTime;

use chronon_text::format_time_seconds;
use chronon_wire::tls::Identity;
use serde_json::{Map, Value, json};

use super::files::{AUTHORITY, Directory};
use crate::output::{Answer, rows, table};

/// A certificate that was written.
pub(super) struct Written {
    /// The name of its files.
    pub name: String,
    pub holder: Identity,
    pub hosts: Vec<String>,
    pub expires: SystemTime,
}

/// Lists the certificates between `opening` and `closing`.
pub(super) fn answer(
    directory: &Directory,
    written: &[Written],
    opening: &str,
    closing: &[String],
) -> Answer {
    let row = |it: &Written| {
        let files = format!("{0}.pem, {0}.key", it.name);
        [files, it.holder.to_string(), format_time_seconds(it.expires), it.hosts.join(" ")]
    };
    let list = table(["files", "holder", "expires", "hosts"], written.iter().map(row));
    let entry = |it: &Written| {
        let settings = settings(directory, it).into_iter();
        let settings: Map<_, _> = settings.map(|(key, path)| (key.to_owned(), text(path).into())).collect();
        json!({
            "name": it.name, "identity": it.holder.uri(), "hosts": it.hosts,
            "expires": format_time_seconds(it.expires), "settings": settings,
            "certificate": text(directory.certificate(&it.name)), "key": text(directory.key(&it.name)),
        })
    };
    Answer {
        text: format!("{}\n\n{list}\n\n{}", rows([opening]), rows(closing)),
        json: json!({
            "authority": text(directory.certificate(AUTHORITY)),
            "certificates": Value::from_iter(written.iter().map(entry)),
        }),
    }
}

/// Returns the lines that tell a holder how to use its certificate.
pub(super) fn instructions(directory: &Directory, written: &Written) -> Vec<String> {
    let Written { name, holder, .. } = written;
    let settings = settings(directory, written).into_iter().map(|(key, path)| (key, text(path)));
    if matches!(holder, Identity::Node(_)) {
        let opening =
            format!("Give {holder} {name}.pem, {name}.key and ca.pem, and set these configuration keys:");
        let keys = settings.map(|(key, path)| format!("  {key} = {}", toml::Value::from(path)));
        return std::iter::once(opening).chain(keys).collect();
    }
    let opening = format!("To run commands as {holder}:");
    let variables = settings.map(|(key, path)| format!("  export {key}='{}'", path.replace('\'', r"'\''")));
    std::iter::once(opening).chain(variables).collect()
}

/// Returns a node's configuration keys, or a client's variables.
fn settings(directory: &Directory, written: &Written) -> Vec<(&'static str, PathBuf)> {
    let keys: &[&str] = match written.holder {
        Identity::Node(_) => &[
            "node_certificate",
            "node_key",
            "node_ca",
            "grpc_certificate",
            "grpc_key",
            "grpc_client_ca",
            "http_certificate",
            "http_key",
        ],
        _ => &["CHRONON_TLS_CERTIFICATE", "CHRONON_TLS_KEY", "CHRONON_TLS_CA"],
    };
    let name = &written.name;
    let files = [directory.certificate(name), directory.key(name), directory.certificate(AUTHORITY)];
    keys.iter().copied().zip(files.into_iter().cycle()).collect()
}

fn text(path: PathBuf) -> String {
    path.display().to_string()
}
