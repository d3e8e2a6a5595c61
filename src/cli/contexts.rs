//! The file of saved contexts: a TOML file that only its owner may read, because it holds tokens.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context as _;
use chronon_client::events::Token;
use chronon_server::net::peer_resolver::Place;
use toml::{Table, Value};

use crate::secret::write_private;

/// The content of the file.
#[derive(Debug, Default)]
pub(crate) struct Contexts {
    pub current: Option<String>,
    pub profiles: BTreeMap<String, Profile>,
}

/// The settings with which a command reaches one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub server: Vec<String>,
    /// The requests addresses. Without any, the context applies only to gRPC.
    pub nodes: Vec<Place>,
    pub tls_ca: Option<PathBuf>,
    pub tls_certificate: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub token: Option<Token>,
    pub token_file: Option<PathBuf>,
}

impl Contexts {
    /// Reads the file. A missing one has no contexts.
    pub(crate) fn load() -> anyhow::Result<Self> {
        let Some(path) = path() else { return Ok(Self::default()) };
        match chronon_text::read_text(&path, FILE_BYTES_MAX as u64) {
            // A service may have no home directory of its own.
            Err(_) if !path.exists() => Ok(Self::default()),
            read => read.map_err(Into::into).and_then(|text| Self::parse(&text)),
        }
        .with_context(|| format!("cannot read the contexts in {}", path.display()))
    }

    /// Replaces the file atomically.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        let path = writable_path()?;
        let text = self.to_table()?.to_string();
        anyhow::ensure!(text.len() <= FILE_BYTES_MAX, "the contexts would exceed 1 MiB; delete one first");
        write_private(&path, &text)
    }

    /// Writes a private file beside the contexts, and returns its path.
    pub(crate) fn keep_file(name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = writable_path()?.with_file_name(name);
        write_private(&path, text)?;
        Ok(path)
    }

    pub(crate) fn get(&self, name: &str) -> anyhow::Result<&Profile> {
        self.profiles
            .get(name)
            .with_context(|| format!("no such context: {name}; see `chronon context list`"))
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        // The full error would quote a line, which may hold a token.
        let table: Table =
            text.parse().map_err(|error: toml::de::Error| anyhow::anyhow!("{}", error.message()))?;
        let mut contexts = Self::default();
        for (key, value) in table {
            match (key.as_str(), value) {
                ("current", Value::String(name)) => contexts.current = Some(name),
                ("contexts", Value::Table(all)) => {
                    for (name, value) in all {
                        let profile = Profile::parse(value).with_context(|| format!("context {name}"))?;
                        contexts.profiles.insert(name, profile);
                    }
                }
                _ => anyhow::bail!("key `{key}` is unknown or has the wrong type"),
            }
        }
        Ok(contexts)
    }

    fn to_table(&self) -> anyhow::Result<Table> {
        let profiles =
            self.profiles.iter().map(|(name, profile)| Ok((name.clone(), profile.to_table()?.into())));
        let profiles: Table = profiles.collect::<anyhow::Result<_>>()?;
        let current = self.current.clone().map(|name| ("current".to_owned(), name.into()));
        Ok(current.into_iter().chain([("contexts".to_owned(), profiles.into())]).collect())
    }
}

impl Profile {
    pub(crate) fn has_tls_files(&self) -> bool {
        self.tls_ca.is_some() || self.tls_certificate.is_some()
    }

    fn parse(value: Value) -> anyhow::Result<Self> {
        let (Value::Table(table), mut profile) = (value, Self::default()) else {
            anyhow::bail!("it is not a table")
        };
        for (key, value) in table {
            match (key.as_str(), value.as_str()) {
                ("server", Some(list)) => profile.server = list.split(',').map(str::to_owned).collect(),
                ("nodes", Some(list)) => {
                    profile.nodes =
                        list.split(',').map(|address| address.trim().parse()).collect::<Result<_, _>>()?;
                }
                ("tls_ca", Some(file)) => profile.tls_ca = Some(file.into()),
                ("tls_certificate", Some(file)) => profile.tls_certificate = Some(file.into()),
                ("tls_key", Some(file)) => profile.tls_key = Some(file.into()),
                ("token_file", Some(file)) => profile.token_file = Some(file.into()),
                ("token", Some(secret)) => profile.token = Some(Token::new(secret)?),
                _ => anyhow::bail!("key `{key}` is unknown or not a string"),
            }
        }
        anyhow::ensure!(!profile.server.is_empty(), "key `server` is missing");
        Ok(profile)
    }

    fn to_table(&self) -> anyhow::Result<Table> {
        let mut table = Table::from_iter([("server".to_owned(), self.server.join(",").into())]);
        if !self.nodes.is_empty() {
            table.insert(
                "nodes".to_owned(),
                Vec::from_iter(self.nodes.iter().map(Place::to_string)).join(",").into(),
            );
        }
        for (key, file) in [
            ("tls_ca", &self.tls_ca),
            ("tls_certificate", &self.tls_certificate),
            ("tls_key", &self.tls_key),
            ("token_file", &self.token_file),
        ] {
            if let Some(file) = file {
                let text =
                    file.to_str().with_context(|| format!("the path {} is not UTF-8", file.display()))?;
                table.insert(key.to_owned(), text.into());
            }
        }
        table.extend(self.token.as_ref().map(|token| ("token".to_owned(), token.expose().into())));
        Ok(table)
    }
}

/// Returns the absolute path of the file.
fn writable_path() -> anyhow::Result<PathBuf> {
    let path =
        path().context("cannot save contexts without a home directory; set CHRONON_CONTEXTS to a file")?;
    Ok(std::path::absolute(path)?)
}

fn path() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let configuration = || variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    variable("CHRONON_CONTEXTS").or_else(|| Some(configuration()?.join("chronon/contexts.toml")))
}

const FILE_BYTES_MAX: usize = 1 << 20;
