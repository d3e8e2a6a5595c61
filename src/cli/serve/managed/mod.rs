//! Self-managed nodes: `serve --init`, `--join` and `--seeds` set a data directory up, and it then supplies the
//! node's settings and certificates.
//!
//! A set-up writes the file of settings last. Until then the node serves nobody, and the same command resumes it.

mod certificate;
mod folder;
mod founding;
mod greeting;
mod hosts;
mod joining;
mod seeds;
mod settings;
mod upkeep;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use chronon_client::events::Token;
use chronon_core::types::Protocol;
use chronon_server::config::{ConfigError, Settings};
use chronon_server::net::peer_resolver::Place;
use chronon_server::small_file;
use clap::{ArgGroup, Args};

use crate::output::{Format, print};
use crate::secret::Secret;
use crate::tls::join_token::{JoinToken, read_anchor};
use folder::Folder;
use hosts::Hosts;
use settings::Machine;
pub(crate) use upkeep::Upkeep;

// A doc comment here would replace the description of `serve`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("origin").conflicts_with("dev"))]
pub(super) struct ManagedArgs {
    /// Found a cluster in an empty --data-dir, with TLS, access control and placement. Saves a context for the
    /// administrator, and writes a join token to managed/join.token.
    #[arg(long, group = "origin")]
    init: bool,
    /// Join such a cluster with an empty --data-dir and the token in this file. The node replaces any stopped one that
    /// had its address.
    #[arg(long, group = "origin", env = "CHRONON_JOIN_FILE", value_name = "FILE")]
    join_file: Option<PathBuf>,
    /// Like --join-file, with the token itself. Other users of this machine can see a flag, but not the variable.
    #[arg(long, group = "origin", env = "CHRONON_JOIN", hide_env_values = true, value_name = "TOKEN")]
    join: Option<Secret>,
    /// Join through these requests addresses, for machines that all run one command. The first founds the cluster,
    /// once all the others wait with empty disks.
    #[arg(long, group = "origin", requires = "secrets", value_name = "ADDRESS,...", value_delimiter = ',')]
    seeds: Vec<Place>,
    /// For --seeds, a directory with the cluster's ca.pem, ca.key and admin.token.
    #[arg(long, requires = "seeds", conflicts_with_all = ["init", "join", "join_file"], value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// The zone of such a node, as in eu-west-1a. A consensus group's replicas go to different zones.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
}

impl ManagedArgs {
    pub(super) fn sets_up(&self) -> bool {
        self.init || self.join.is_some() || self.join_file.is_some() || !self.seeds.is_empty()
    }

    /// Sets the data directory up if the flags ask for that, and completes the settings of a self-managed node.
    /// Returns `None` for any other node.
    pub(super) fn prepare(
        &self,
        settings: &mut Settings,
        config: Option<&Path>,
        protocol: Option<Protocol>,
        output: Format,
    ) -> anyhow::Result<Option<Upkeep>> {
        let data_dir = settings.get("data_dir").filter(|given| !given.text.is_empty());
        let folder = data_dir.map(|given| Folder::in_data_dir(Path::new(&given.text))).transpose()?;
        if !self.sets_up() && !folder.as_ref().is_some_and(Folder::exists) {
            anyhow::ensure!(
                self.zone.is_none() && !settings.contains_key("advertise"),
                "--advertise and --zone apply only to a node from --init, --join or --seeds"
            );
            return Ok(None);
        }
        let folder = folder.ok_or(ConfigError::Missing { key: "data_dir" })?;
        settings::check_unset(settings)?;
        let token = self.join_token(&folder)?;
        if let Some(token) = token.as_ref().filter(|_| folder.is_set_up()) {
            anyhow::ensure!(
                token.authority == read_anchor(&folder.authority_file())?,
                "{folder} holds a node of another cluster than the token's; start it without --join, or give an empty --data-dir"
            );
        }
        if !folder.is_set_up() {
            self.set_up(&folder, settings, config, token.as_ref(), protocol, output)?;
        } else if self.sets_up() {
            tracing::info!("the data directory is set up already, so the node starts as it is");
        }
        let identity = folder
            .identity()?
            .with_context(|| format!("{folder} has settings but no data; delete it, and join again"))?;
        let machine = settings::complete(&folder, &identity, settings, config)?;
        Upkeep::prepare(folder, &identity, Machine { zone: self.zone(), ..machine }, self.seeds.clone())
            .map(Some)
    }

    fn join_token(&self, folder: &Folder) -> anyhow::Result<Option<JoinToken>> {
        let text = match (&self.join, &self.join_file) {
            (Some(token), _) => token.expose().to_owned(),
            // The operator may delete the file once the node has joined.
            (None, Some(file)) if folder.is_set_up() && !file.exists() => return Ok(None),
            (None, Some(file)) => {
                small_file::read(file).with_context(|| format!("cannot read {}", file.display()))?
            }
            (None, None) => return Ok(None),
        };
        JoinToken::parse(&text).map(Some)
    }

    fn set_up(
        &self,
        folder: &Folder,
        settings: &Settings,
        config: Option<&Path>,
        token: Option<&JoinToken>,
        protocol: Option<Protocol>,
        output: Format,
    ) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.sets_up(),
            "the set-up of {folder} was interrupted; repeat it with --init or --join"
        );
        folder.check_unused()?;
        let hosts = match Hosts::given(settings)? {
            Some(hosts) => hosts,
            None => Hosts::detect(token.map_or(&[], |token| &token.addresses))?,
        };
        let machine = Machine { zone: self.zone(), ..Machine::resolve(hosts, settings)? };
        machine.check()?;
        folder.discard_partial_format().with_context(|| format!("cannot clean up {folder}"))?;
        let mut welcome = None;
        if let Some(token) = token {
            anyhow::ensure!(
                protocol.is_none(),
                "a joining node takes the cluster's protocol; omit --consensus"
            );
            joining::join(folder, &machine, token)?;
        } else if let Some(secrets) = &self.secrets {
            seeds::found_or_join(folder, &machine, &self.seeds, secrets, protocol)?;
        } else {
            if !folder.has_secrets() {
                anyhow::ensure!(
                    folder.identity()?.is_none(),
                    "{folder} was joining a cluster; repeat that with --join"
                );
                folder.store_secrets(&founding::new_authority()?, &Token::draw()?)?;
            }
            welcome = Some(founding::found(folder, &machine, protocol, |cluster, catalog| {
                greeting::greet(folder, &machine, cluster, catalog)
            })?);
        }
        settings::save(folder, &machine, settings, config)?;
        if let Some(welcome) = welcome {
            print(output, &welcome);
        }
        Ok(())
    }

    /// An empty zone, as from a label that a machine lacks, is none.
    fn zone(&self) -> Option<String> {
        self.zone.clone().filter(|zone| !zone.trim().is_empty())
    }
}
