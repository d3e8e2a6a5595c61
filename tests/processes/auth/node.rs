//! Real nodes with access control, and the clients that call them.

use std::process::{Command, Output};
use std::time::Duration;

use chronon::client::events::{ConnectOptions, Events, Token};
use chronon_lab::local_cluster::LocalCluster;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::tls::setup::{connector, protect};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster on which access control is enabled.
pub(super) struct Secured {
    pub cluster: LocalCluster,
    /// The administrator's token.
    pub admin: String,
    /// The node that commands and clients use.
    pub node: usize,
    pub folder: Folder,
}

impl Secured {
    pub(super) fn start(name: &str, size: u16) -> Self {
        let mut secured = Self::unsecured(name, size);
        secured.enable();
        secured
    }

    /// Starts a cluster on which access control is still off.
    pub(super) fn unsecured(name: &str, size: u16) -> Self {
        let folder = Folder::new(name);
        Self { cluster: started(nodes(&folder, size).for_events()), admin: String::new(), node: 0, folder }
    }

    /// Like [`Self::start`], with TLS on the peer and requests ports.
    pub(super) fn with_node_tls(name: &str, size: u16) -> Self {
        let folder = Folder::new(name);
        let mut cluster = protect(nodes(&folder, size).for_events(), &folder, &["node"]);
        cluster.set_connector(connector(&folder, "tls/node-1"));
        let mut secured = Self { cluster: started(cluster), admin: String::new(), node: 0, folder };
        secured.enable();
        secured
    }

    /// Runs a command on the requests port, with the certificate of `holder` if there is one.
    pub(super) fn on_requests_port(&self, token: &str, holder: Option<&str>, words: &str) -> Output {
        let own = holder.map(|name| format!(" --tls-certificate tls/{name}.pem --tls-key tls/{name}.key"));
        let address = self.cluster.addresses()[self.node];
        let words = format!("{words} --nodes {address} --tls-ca tls/ca.pem{}", own.unwrap_or_default());
        self.command(token, &words).output().unwrap()
    }

    pub(super) fn enable(&mut self) {
        self.admin = last_line(self.run("", "auth enable"));
    }

    pub(super) fn server(&self) -> String {
        format!("http://{}", self.cluster.grpc_address(self.node))
    }

    /// Returns a command that has no server yet, and none of the user's contexts.
    pub(super) fn command(&self, token: &str, words: &str) -> Command {
        let mut command = Command::new(CHRONON);
        command.args(words.split(' ')).current_dir(self.folder.path());
        command
            .env("CHRONON_TOKEN", token)
            .env("CHRONON_CONTEXTS", "contexts.toml")
            .env("CHRONON_TIMEOUT", "30");
        command
    }

    pub(super) fn run(&self, token: &str, words: &str) -> Output {
        self.command(token, words).env("CHRONON_SERVER", self.server()).output().unwrap()
    }

    pub(super) fn json(&self, token: &str, words: &str) -> Value {
        serde_json::from_str(&last_line(self.run(token, &format!("{words} --json")))).unwrap()
    }

    /// Runs a command as the administrator.
    pub(super) fn admin(&self, words: &str) -> Value {
        self.json(&self.admin, words)
    }

    pub(super) fn create_topics(&self, names: &[&str]) {
        names.iter().for_each(|name| drop(self.admin(&format!("topic create {name} --partitions 1"))));
    }

    /// Runs `token create`, and returns the token's secret and id.
    pub(super) fn token(&self, words: &str) -> (String, String) {
        let created = self.admin(&format!("token create {words}"));
        (created["token"].as_str().unwrap().to_owned(), created["id"].as_str().unwrap().to_owned())
    }

    /// Connects a client. An empty token means none.
    pub(super) async fn client(&self, token: &str) -> Events {
        let mut options = ConnectOptions::default();
        options.token = (!token.is_empty()).then(|| Token::new(token).unwrap());
        Events::connect_with([self.server()], options, PATIENCE).await.unwrap()
    }
}

/// Returns the last line of a successful command's output.
#[track_caller]
pub(super) fn last_line(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().last().unwrap().to_owned()
}

/// Checks that a command has failed with an error that contains `text`.
#[track_caller]
pub(super) fn assert_refused(output: Output, text: &str) {
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(text), "{output:?}");
}
