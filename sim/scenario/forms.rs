//! The forms of the values that several tables have, and of those that name a part of the run.

use chronon_core::types::{GroupId, Nanos, NodeId};
use chronon_testbed::dialect::{self, Form, Item, number};
use serde_json::{Value, json};

use crate::config::{GROUPS_MAX, Setup};
use crate::env::net::Endpoint;
use crate::faults::roles::{Role, end_text};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// One year, so that sums of a few durations cannot overflow.
pub(super) const SPAN_NS_MAX: u64 = 8760 * 3600 * SECOND;

pub(super) fn span<'a>() -> Form<'a, u64> {
    dialect::span(0..=SPAN_NS_MAX)
}

/// The duration of a fault, which would have no effect in no time.
pub(super) fn lasting<'a>() -> Form<'a, u64> {
    dialect::span(1..=SPAN_NS_MAX)
}

/// The period of a timer. With less than a millisecond a run would practically never end.
pub(super) fn timer<'a>() -> Form<'a, u64> {
    dialect::span(MILLISECOND..=SPAN_NS_MAX)
}

pub(super) fn nanos(span: Form<'_, u64>) -> Form<'_, Nanos> {
    span.map(|ns| Ok(Nanos::from_nanos(ns)), |nanos| nanos.as_nanos())
}

pub(super) fn time(span: Form<'_, u64>) -> Form<'_, WorldTime> {
    span.map(|ns| Ok(WorldTime::from_nanos(ns)), |time| time.as_nanos())
}

/// A limit of at least one.
pub(super) fn limit<'a>() -> Form<'a, u32> {
    number(1..=u32::MAX)
}

pub(super) fn count<'a>(most: u32) -> Form<'a, u32> {
    number(0..=most)
}

pub(super) fn large_count<'a>() -> Form<'a, u64> {
    number(0..=u64::MAX)
}

pub(super) fn group_id<'a>() -> Form<'a, GroupId> {
    number(1..=GROUPS_MAX).map(|id| Ok(GroupId::new(id)), |group| group.get())
}

pub(super) fn node_id<'a>(most: u64) -> Form<'a, NodeId> {
    number(1..=most).map(|id| Ok(NodeId::new(id)), |node| node.get())
}

pub(super) fn ascending<'a, T: Clone + Ord + 'a>(list: Form<'a, Vec<T>>) -> Form<'a, Vec<T>> {
    list.checked(|ids| {
        let is_ascending = ids.is_sorted_by(|id, next| id < next);
        (!is_ascending).then(|| "list them in ascending order, without duplicates".to_owned())
    })
}

/// The nodes, groups, clients and times that a table may name.
pub(super) struct Scope {
    pub nodes: Vec<NodeId>,
    pub groups: Vec<GroupId>,
    pub clients: Vec<u32>,
    pub length_ns: u64,
}

impl Scope {
    pub(super) fn of(setup: &Setup) -> Self {
        Self {
            nodes: setup.nodes.clone(),
            groups: setup.groups.iter().map(|init| init.group).collect(),
            clients: setup.client_ids(),
            length_ns: setup.faults_ns,
        }
    }

    /// A time in the fault phase.
    pub(super) fn moment(&self) -> Form<'_, WorldTime> {
        time(dialect::moment(self.length_ns))
    }

    /// A time in the fault phase, or its end.
    pub(super) fn moment_or_end(&self) -> Form<'_, WorldTime> {
        time(dialect::span(0..=self.length_ns))
    }

    pub(super) fn node(&self) -> Form<'_, NodeId> {
        number(i128::MIN..=i128::MAX).map(|id| self.node_with(id), |node| node.get().into())
    }

    pub(super) fn group(&self) -> Form<'_, GroupId> {
        group_id().checked(|group| self.check_group(*group).err())
    }

    /// A node, or the id that stands for a role.
    pub(super) fn target(&self) -> Form<'_, NodeId> {
        let read = |item: &Item| match item {
            Item::Integer(id) => self.node_with(*id),
            Item::Text(text) if let Some(role) = Role::parse(text) => self.holder_of(role),
            _ => Err(
                "expected a node id, \"primary\" or \"backup\", or a role in a group such as \"primary:2\""
                    .to_owned(),
            ),
        };
        Form::new("1 or \"primary\"", id_or(ROLE), read, |node| quoted_end(Endpoint::Node(*node)))
    }

    /// A node, a role or a client.
    pub(super) fn end(&self) -> Form<'_, Endpoint> {
        let only = |ends: Vec<Endpoint>| match ends[..] {
            [end] => Ok(end),
            _ => Err("expected a single node or client".to_owned()),
        };
        self.end_or_clients().map(only, |end| vec![*end])
    }

    /// A list of nodes, roles and clients.
    pub(super) fn side(&self) -> Form<'_, Vec<Endpoint>> {
        let lists = self.end_or_clients().list("[1, \"c2\", \"clients\"]");
        lists.map(
            |lists| Ok(lists.concat()),
            |ends: &Vec<Endpoint>| ends.iter().map(|end| vec![*end]).collect(),
        )
    }

    /// One direction of a link, such as `"1>c2"`.
    pub(super) fn link(&self) -> Form<'_, (Endpoint, Endpoint)> {
        let read = |text: String| {
            let wrong = || format!("`{text}` is not a link; write one such as \"1>2\" or \"c3>1\"");
            let end = |text: &str| {
                let item = text.parse().map_or_else(|_| Item::Text(text.to_owned()), Item::Integer);
                <[Endpoint; 1]>::try_from(self.ends_of(&item)?).map(|[end]| end).map_err(|_| wrong())
            };
            let (from, to) = text.split_once('>').ok_or_else(wrong)?;
            let link = (end(from)?, end(to)?);
            if link.0 == link.1 { Err("a link needs two different endpoints".to_owned()) } else { Ok(link) }
        };
        dialect::text().map(read, |(from, to)| format!("{}>{}", end_text(*from), end_text(*to)))
    }

    fn end_or_clients(&self) -> Form<'_, Vec<Endpoint>> {
        let schema = id_or(&format!("{ROLE}|c[0-9]+|clients"));
        Form::new("1 or \"c2\"", schema, |item| self.ends_of(item), |ends| quoted_end(ends[0]))
    }

    fn ends_of(&self, item: &Item) -> Result<Vec<Endpoint>, String> {
        let end = match item {
            Item::Integer(id) => Endpoint::Node(self.node_with(*id)?),
            Item::Text(text) if text == "clients" => {
                return Ok(self.clients.iter().copied().map(Endpoint::Client).collect());
            }
            Item::Text(text) if let Some(role) = Role::parse(text) => Endpoint::Node(self.holder_of(role)?),
            Item::Text(text) if let Some(Ok(client)) = text.strip_prefix('c').map(str::parse) => {
                if !self.clients.contains(&client) {
                    return Err(format!(
                        "there is no client {client}; the clients are {}",
                        listed(&self.clients)
                    ));
                }
                Endpoint::Client(client)
            }
            _ => {
                return Err(
                    "expected a node id, \"primary\", \"backup\", a client such as \"c2\", or \"clients\""
                        .to_owned(),
                );
            }
        };
        Ok(vec![end])
    }

    fn node_with(&self, id: i128) -> Result<NodeId, String> {
        let node = self.nodes.iter().copied().find(|node| i128::from(node.get()) == id);
        node.ok_or_else(|| format!("there is no node {id}; the nodes are {}", listed(&self.nodes)))
    }

    fn holder_of(&self, role: Role) -> Result<NodeId, String> {
        role.group.map_or(Ok(()), |group| self.check_group(group))?;
        Ok(role.id())
    }

    fn check_group(&self, group: GroupId) -> Result<(), String> {
        if self.groups.contains(&group) {
            return Ok(());
        }
        Err(format!("there is no group {group}; the groups are {}", listed(&self.groups)))
    }
}

fn quoted_end(end: Endpoint) -> String {
    match end {
        Endpoint::Node(node) if Role::of(node).is_none() => node.to_string(),
        _ => format!("\"{}\"", end_text(end)),
    }
}

fn id_or(pattern: &str) -> Value {
    json!({ "anyOf": [{ "type": "integer", "minimum": 1 }, { "type": "string", "pattern": format!("^({pattern})$") }] })
}

fn listed(ids: &[impl ToString]) -> String {
    Vec::from_iter(ids.iter().map(ToString::to_string)).join(", ")
}

const ROLE: &str = "(primary|leader|backup|follower)(:[0-9]+)?";
