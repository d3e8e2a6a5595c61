//! `chronon identity`: sets, lists and deletes identities with their rights and quotas.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::ask;
use crate::events::ServerArgs;
use crate::output::{Answer, table};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;
use chronon_wire::proto::ext::right::Action;

/// Manage identities: the users and programs that have rights and quotas.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon identity set shop --publish 'orders*' --requests 1000\n\
    chronon identity list")]
pub(crate) struct IdentityArgs {
    #[command(subcommand)]
    verb: IdentityVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum IdentityVerb {
    /// Create an identity, or replace all its rights and quotas; its tokens stay valid.
    #[command(after_help = "\
        chronon identity set billing --consume 'orders*' --groups 'billing*' --publish invoices\n\
        chronon identity set ada@example.com --read '*' --jwt")]
    Set {
        /// The identity's name.
        name: String,
        #[command(flatten)]
        rights: Box<RightsArgs>,
    },
    /// List the identities with their rights and quotas.
    #[command(after_help = "chronon identity list")]
    List,
    /// Delete an identity, and revoke its tokens.
    #[command(after_help = "chronon identity delete billing")]
    Delete {
        /// The identity's name.
        name: String,
    },
}

/// The rights and quotas of an identity.
#[derive(Args, Debug)]
pub(super) struct RightsArgs {
    /// Allow everything, including the administration of the cluster and its access control.
    #[arg(long, conflicts_with_all = ["publish", "consume", "read", "schedule", "manage", "monitor"], help_heading = RIGHTS)]
    admin: bool,
    /// Allow publishing, cancelling and rescheduling events.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', help_heading = RIGHTS)]
    publish: Vec<String>,
    /// Allow creating and joining consumer groups.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', help_heading = RIGHTS)]
    consume: Vec<String>,
    /// Allow listing and replaying events and dead letters; '*' also shows the cluster's status.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', help_heading = RIGHTS)]
    read: Vec<String>,
    /// Allow declaring, changing, running and deleting recurring schedules.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', help_heading = RIGHTS)]
    schedule: Vec<String>,
    /// Allow all of the above, and changing topics, consumer groups and endpoints.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', help_heading = RIGHTS)]
    manage: Vec<String>,
    /// Allow reading /metrics and /status, which name every topic.
    #[arg(long, help_heading = RIGHTS)]
    monitor: bool,
    /// Limit --consume, --read and --manage to these consumer groups.
    #[arg(long, value_name = "GROUPS", value_delimiter = ',', help_heading = RIGHTS)]
    groups: Vec<String>,
    /// Also authenticate it by a client certificate with its name in the `chronon:` URI or the common name.
    #[arg(long, help_heading = RIGHTS)]
    certificate: bool,
    /// Also authenticate it by a JWT with its name as the subject; see `chronon auth jwt`.
    #[arg(long, help_heading = RIGHTS)]
    jwt: bool,
    /// Calls a second.
    #[arg(long, value_name = "N", value_parser = positive(), help_heading = QUOTAS)]
    requests: Option<u64>,
    /// Bytes of published events a second, including those of its schedules.
    #[arg(long, value_name = "N", value_parser = positive(), help_heading = QUOTAS)]
    bytes: Option<u64>,
    /// Open connections.
    #[arg(long, value_name = "N", value_parser = positive(), help_heading = QUOTAS)]
    connections: Option<u64>,
    /// Scheduled and unsettled events in its topics, at which it can publish no more.
    #[arg(long, value_name = "N", value_parser = positive(), help_heading = QUOTAS)]
    pending: Option<u64>,
    /// Partitions [default: a quarter of the cluster's room].
    #[arg(long, value_name = "N", value_parser = positive(), conflicts_with = "admin", help_heading = ALLOTMENT)]
    partitions: Option<u64>,
    /// Dedicated consensus groups [default: none].
    #[arg(long, value_name = "N", value_parser = positive(), conflicts_with = "admin", help_heading = ALLOTMENT)]
    dedicated_groups: Option<u64>,
}

impl RightsArgs {
    pub(super) fn identity(&self, name: &str) -> anyhow::Result<ext::Identity> {
        let of_groups =
            [(Action::Consume, &self.consume), (Action::Read, &self.read), (Action::Manage, &self.manage)];
        anyhow::ensure!(
            self.groups.is_empty() || of_groups.iter().any(|(_, topics)| !topics.is_empty()),
            "--groups limits --consume, --read and --manage; give one of them"
        );
        // The cluster would take an empty pattern for all consumer groups.
        anyhow::ensure!(
            self.groups.iter().all(|groups| !groups.trim().is_empty()),
            "--groups must not be empty"
        );
        let all = ["*".to_owned()];
        let groups = if self.groups.is_empty() { &all[..] } else { &self.groups };
        let mut rights = Vec::new();
        let of_topics = [(Action::Publish, &self.publish), (Action::Schedule, &self.schedule)];
        for (action, topics) in of_topics.into_iter().chain(of_groups) {
            for groups in if matches!(action, Action::Publish | Action::Schedule) { &all } else { groups } {
                let right = |topics: &String| ext::Right {
                    action: action.into(),
                    topics: topics.trim().to_owned(),
                    consumer_groups: groups.trim().to_owned(),
                };
                rights.extend(topics.iter().map(right));
            }
        }
        if self.monitor {
            rights.push(ext::Right {
                action: Action::Monitor.into(),
                topics: "*".to_owned(),
                consumer_groups: "*".to_owned(),
            });
        }
        let quota = ext::Quota {
            requests_per_s: self.requests.unwrap_or_default(),
            bytes_per_s: self.bytes.unwrap_or_default(),
            connections: self.connections.unwrap_or_default(),
            pending_events: self.pending.unwrap_or_default(),
            partitions: self.partitions.unwrap_or_default(),
            dedicated_groups: self.dedicated_groups.unwrap_or_default(),
        };
        Ok(ext::Identity {
            name: name.to_owned(),
            admin: self.admin,
            rights,
            quota: Some(quota),
            accepts_certificate: self.certificate,
            accepts_jwt: self.jwt,
        })
    }
}

pub(crate) fn identity(IdentityArgs { verb, server }: &IdentityArgs) -> anyhow::Result<Answer> {
    match verb {
        IdentityVerb::Set { name, rights } => {
            let identity = rights.identity(name)?;
            ask(server, identity.clone(), rpc!(AccessServiceClient::set_identity))?;
            Ok(Answer::line(line(&identity), json(&identity)))
        }
        IdentityVerb::List => list(server),
        IdentityVerb::Delete { name } => {
            let request = ext::DeleteIdentityRequest { name: name.clone() };
            ask(server, request, rpc!(AccessServiceClient::delete_identity))?;
            Ok(Answer::line(format!("deleted identity {name} and its tokens"), json!({ "name": name })))
        }
    }
}

pub(super) fn all(server: &ServerArgs) -> anyhow::Result<Vec<ext::Identity>> {
    let mut all = Vec::new();
    let mut page = Some(String::new());
    while let Some(request) = page.map(|page| ext::ListIdentitiesRequest { page }) {
        let listed = ask(server, request, rpc!(AccessServiceClient::list_identities))?;
        all.extend(listed.identities);
        page = Some(listed.next_page).filter(|next| !next.is_empty());
    }
    Ok(all)
}

fn list(server: &ServerArgs) -> anyhow::Result<Answer> {
    let all = all(server)?;
    let rows = all
        .iter()
        .map(|identity| [identity.name.clone(), rights(identity), quotas(identity), credentials(identity)]);
    Ok(Answer {
        text: table(["identity", "rights", "quotas", "credentials"], rows),
        json: all.iter().map(json).collect(),
    })
}

/// Describes an identity in one line, which is not escaped.
pub(super) fn line(identity: &ext::Identity) -> String {
    format!("{}; rights: {}; quotas: {}", identity.name, rights(identity), quotas(identity))
}

pub(super) fn json(identity: &ext::Identity) -> Value {
    let right = |right: &ext::Right| json!({ "action": action(right), "topics": right.topics, "groups": right.consumer_groups });
    let quota = identity.quota.unwrap_or_default();
    json!({
        "name": identity.name,
        "admin": identity.admin,
        "rights": identity.rights.iter().map(right).collect::<Value>(),
        "quota": {
            "requests_per_s": quota.requests_per_s,
            "bytes_per_s": quota.bytes_per_s,
            "connections": quota.connections,
            "pending_events": quota.pending_events,
            "partitions": quota.partitions,
            "dedicated_groups": quota.dedicated_groups,
        },
        "accepts_certificate": identity.accepts_certificate,
        "accepts_jwt": identity.accepts_jwt,
    })
}

fn rights(identity: &ext::Identity) -> String {
    let rights = identity.rights.iter().map(|right| match right.consumer_groups.as_str() {
        "*" => format!("{} {}", action(right), right.topics),
        groups => format!("{} {} (groups {groups})", action(right), right.topics),
    });
    listed(identity.admin.then(|| "administrator".to_owned()).into_iter().chain(rights))
}

fn quotas(identity: &ext::Identity) -> String {
    let ext::Quota { requests_per_s, bytes_per_s, connections, pending_events, partitions, dedicated_groups } =
        identity.quota.unwrap_or_default();
    let all = [
        (requests_per_s, "requests/s"),
        (bytes_per_s, "bytes/s"),
        (connections, "connections"),
        (pending_events, "pending"),
        (partitions, "partitions"),
        (dedicated_groups, "dedicated groups"),
    ];
    listed(all.into_iter().filter(|(max, _)| *max > 0).map(|(max, what)| format!("{max} {what}")))
}

fn credentials(identity: &ext::Identity) -> String {
    let all = [(true, "token"), (identity.accepts_certificate, "certificate"), (identity.accepts_jwt, "JWT")];
    listed(all.into_iter().filter(|(is_accepted, _)| *is_accepted).map(|(_, kind)| kind.to_owned()))
}

fn action(right: &ext::Right) -> String {
    right.action().as_str_name().to_lowercase()
}

fn listed(items: impl Iterator<Item = String>) -> String {
    items.reduce(|list, item| format!("{list}, {item}")).unwrap_or_else(|| "none".to_owned())
}

fn positive() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(1..)
}

const RIGHTS: &str = "Rights (TOPICS and GROUPS are names, or prefixes and *, separated by commas)";
const QUOTAS: &str = "Quotas, on each node (default: no limit)";
const ALLOTMENT: &str = "Quotas of the topics that it may create, in the whole cluster";
