//! The keys by which a fault of a scenario names links, or messages on them.

use chronon_core::collections::sorted::Order as _;
use chronon_testbed::dialect::{Table, flag, word};

use super::forms::{Scope, count, large_count};
use crate::env::net::{DropRule, Endpoint, MessageKind, RaftKind};
use crate::faults::plan::kind::FaultKind;

type Link = (Endpoint, Endpoint);

/// Either two sides, or a list of links.
#[derive(Default)]
struct Stated {
    from: Option<Vec<Endpoint>>,
    to: Option<Vec<Endpoint>>,
    is_one_way: bool,
    links: Option<Vec<Link>>,
}

/// The kind of message that a `drop` names.
#[derive(Clone, Copy, PartialEq)]
enum Dropped {
    Plain(MessageKind),
    Raft(RaftKind),
}

pub(super) fn keys(table: &mut Table<'_>, links: &mut Vec<Link>, scope: &Scope) {
    let mut stated = Stated::of(links);
    let meaning = "nodes, roles or clients on one side of the affected network links";
    table.key("from", scope.side().optional(), &mut stated.from, meaning).usually("see links");
    table.key("to", scope.side().optional(), &mut stated.to, "those on the other side").usually("all others");
    table.key("one_way", flag(), &mut stated.is_one_way, "affects only messages that `from` sends");
    let meaning = "the affected network links, each in one direction; replaces `from`";
    table
        .key("links", scope.link().list("[\"1>2\"]").optional(), &mut stated.links, meaning)
        .usually("see from");
    if table.is_sound() {
        match stated.into_links(scope) {
            Ok(read) => *links = read,
            Err(what) => table.refuse("from", what),
        }
    }
}

impl Stated {
    /// Returns two sides if they describe the links exactly.
    fn of(links: &[Link]) -> Self {
        let listed = Self { links: Some(links.to_vec()), ..Self::default() };
        let Some((first, _)) = links.first() else { return listed };
        let mut from = Vec::from_iter(links.iter().map(|(from, _)| *from));
        from.dedup();
        let to = Vec::from_iter(links.iter().filter(|(from, _)| from == first).map(|(_, to)| *to));
        // In both directions, `to` holds the first endpoint's peers, and all others are on its side.
        let is_one_way = !from.iter().any(|end| to.contains(end));
        from.retain(|end| !to.contains(end));
        if between(&from, &to, is_one_way) != links {
            return listed;
        }
        Self { from: Some(from), to: Some(to), is_one_way, links: None }
    }

    fn into_links(self, scope: &Scope) -> Result<Vec<Link>, &'static str> {
        match self {
            Self { from: Some(mut from), to, is_one_way, links: None } => {
                let nodes = scope.nodes.iter().copied().map(Endpoint::Node);
                let all = nodes.chain(scope.clients.iter().copied().map(Endpoint::Client));
                from = distinct(from);
                let to = distinct(to.unwrap_or_else(|| all.filter(|end| !from.contains(end)).collect()));
                if from.is_empty() {
                    Err("`from` is empty; name at least one node or client")
                } else if from.iter().any(|end| to.contains(end)) {
                    Err("an endpoint is in both `from` and `to`; remove it from one")
                } else {
                    Ok(between(&from, &to, is_one_way))
                }
            }
            Self { from: None, to: None, is_one_way: false, links: Some(links) } => Ok(distinct(links)),
            _ => Err("set either `from` (optionally with `to` and `one_way`) or `links` alone"),
        }
    }
}

fn between(from: &[Endpoint], to: &[Endpoint], is_one_way: bool) -> Vec<Link> {
    let mut links = Vec::from_iter(from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))));
    if !is_one_way {
        links.extend(links.clone().into_iter().map(|(from, to)| (to, from)));
    }
    distinct(links)
}

fn distinct<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.order();
    items.dedup();
    items
}

/// States the messages that a `drop` loses. Its `kind` decides between the two variants of that fault.
pub(super) fn dropped(table: &mut Table<'_>, fault: &mut FaultKind, scope: &Scope) {
    let (mut kind, mut rule, for_ns) = match *fault {
        FaultKind::Drop { rule, for_ns } => (rule.kind.map(Dropped::Plain), rule, for_ns),
        FaultKind::DropRaft { kind, rule, for_ns } => (Some(Dropped::Raft(kind)), rule, for_ns),
        _ => unreachable!("{fault} drops no messages"),
    };
    let plain = MessageKind::WORDS.map(|(kind, word)| (Dropped::Plain(kind), word));
    let raft = RaftKind::WORDS.iter().map(|(kind, word)| (Dropped::Raft(*kind), *word));
    let kinds = word("kind of message", plain.into_iter().chain(raft)).optional();
    table.key("kind", kinds, &mut kind, "the kind of message to drop; see `chronon-sim list`").usually("any");
    table.key("from", scope.end().optional(), &mut rule.from, "the sender").usually("any");
    table.key("to", scope.end().optional(), &mut rule.to, "the receiver").usually("any");
    let at_most = || count(u32::MAX).or(u32::MAX);
    let meaning = "drops each message only this many times; later resends get through";
    table.key("attempts", at_most(), &mut rule.attempts, meaning).usually("no limit");
    table.key("bytes_min", large_count(), &mut rule.bytes_min, "drops only messages of at least this size");
    table.key("count", at_most(), &mut rule.count, "maximum number of messages dropped").usually("no limit");
    *fault = match kind {
        Some(Dropped::Raft(kind)) => FaultKind::DropRaft { kind, rule, for_ns },
        Some(Dropped::Plain(kind)) => FaultKind::Drop { rule: DropRule { kind: Some(kind), ..rule }, for_ns },
        None => FaultKind::Drop { rule, for_ns },
    };
}
