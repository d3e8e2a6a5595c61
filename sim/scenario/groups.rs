//! The `[[group]]` and `[clients]` tables of a scenario.

use chronon_core::types::{Archiving, GroupId, GroupInit, NodeId, Protocol};
use chronon_testbed::dialect::{Form, Table, number, share, text, word};

use super::CLIENTS_DEFAULT;
use super::consensus::protocol;
use super::forms::{Scope, ascending, count, group_id, large_count, span, timer};
use crate::config::{Asks, CLIENTS_MAX, GROUPS_MAX, Setup};

#[derive(Clone)]
struct Group {
    id: Option<GroupId>,
    kind: String,
    protocol: Option<Protocol>,
    voters: Option<Vec<NodeId>>,
    sessions_max: u32,
    archive: Option<Archiving>,
}

/// Returns the groups that name their protocol. `kinds` are those that a file may have.
pub(super) fn keys(table: &mut Table<'_>, setup: &mut Setup, kinds: &[&str]) -> Vec<(GroupId, Protocol)> {
    let scope = Scope::of(setup);
    let cluster = setup.groups[0].cluster;
    let blank = Group {
        id: None,
        kind: String::new(),
        protocol: None,
        voters: None,
        sessions_max: 1024,
        archive: None,
    };
    let mut rows = rows_of(setup);
    let mut groups = Vec::new();
    let mut protocols = Vec::new();
    let keys = |table: &mut Table<'_>, row: &mut Group| {
        group_keys(table, row, &scope, kinds);
        let next = next_id(&groups);
        let init = GroupInit {
            cluster,
            group: row.id.unwrap_or(next),
            kind: row.kind.clone(),
            voters: row.voters.clone().unwrap_or_else(|| scope.nodes.clone()),
            sessions_max: row.sessions_max,
            archive: row.archive,
        };
        if table.is_sound() {
            if init.group < next || init.group.get() > GROUPS_MAX {
                table
                    .refuse("id", format!("list at most {GROUPS_MAX} groups, with ascending ids up to that"));
            } else if let Err(error) = init.validate() {
                table.refuse("kind", error.to_string());
            }
        }
        protocols.extend(row.protocol.map(|protocol| (init.group, protocol)));
        groups.push(init);
    };
    table
        .tables("group", "the consensus groups", &mut rows, blank, keys)
        .usually("one: `register`, or a custom application's last kind");
    if !table.is_reading() {
        return Vec::new();
    }
    if groups.is_empty() {
        let kind = kinds.iter().find(|kind| **kind == "register").or(kinds.last()).unwrap_or(&"register");
        groups.push(GroupInit { kind: (*kind).to_owned(), voters: scope.nodes, ..setup.groups[0].clone() });
    }
    setup.groups = groups;
    protocols
}

fn rows_of(setup: &Setup) -> Vec<Group> {
    let has_several_protocols = setup.common_consensus().is_none();
    let rows = setup.groups.iter().enumerate().map(|(index, init)| Group {
        id: (init.group != next_id(&setup.groups[..index])).then_some(init.group),
        kind: init.kind.clone(),
        protocol: has_several_protocols.then(|| setup.consensus.of(init.group)),
        voters: (init.voters != setup.nodes).then(|| init.voters.clone()),
        sessions_max: init.sessions_max,
        archive: init.archive,
    });
    rows.collect()
}

pub(super) fn next_id(groups: &[GroupInit]) -> GroupId {
    GroupId::new(groups.last().map_or(1, |init| init.group.get() + 1))
}

fn group_keys(table: &mut Table<'_>, group: &mut Group, scope: &Scope, kinds: &[&str]) {
    let kind: Form<'_, String> = if kinds.is_empty() {
        text()
    } else {
        word("kind", kinds.iter().map(|kind| ((*kind).to_owned(), *kind)))
    };
    table.required(
        "kind",
        kind,
        &mut group.kind,
        "the application; `chronon-sim list` shows the kinds as workloads",
    );
    table.key("id", group_id().optional(), &mut group.id, "the group id, from 1").usually("the next one");
    table
        .key("consensus", protocol().optional(), &mut group.protocol, "the group's consensus protocol")
        .usually("that of the file, or vsr");
    let voters = scope.node().list("[1, 2, 3]").optional();
    table.key("voters", voters, &mut group.voters, "the initial voters").usually("all nodes");
    table.key("sessions_max", count(u32::MAX), &mut group.sessions_max, "maximum client sessions");
    let meaning = "keeps old log entries after a snapshot has covered them";
    let blank = Archiving { chunk_bytes: 0, chunks_max: 0 };
    table.optional_table("archive", meaning, &mut group.archive, blank, |table, archive| {
        table.required(
            "chunk_bytes",
            count(u32::MAX),
            &mut archive.chunk_bytes,
            "size of a file of old entries",
        );
        table.required(
            "chunks_max",
            count(u32::MAX),
            &mut archive.chunks_max,
            "number of those that a node keeps",
        );
    });
}

pub(super) fn clients(table: &mut Table<'_>, setup: &mut Setup) {
    sessions(table, setup);
    let clients = &mut setup.clients;
    table
        .key(
            "requests_max",
            large_count().or(u64::MAX),
            &mut clients.requests_max,
            "requests per client and group",
        )
        .usually("no limit");
    table.key("think", span(), &mut clients.think_ns, "typical pause between a reply and the next request");
    table.key(
        "resend",
        timer(),
        &mut clients.resend_ns,
        "time before an unanswered request goes to another node",
    );
    table.key("give_up", span(), &mut clients.give_up_ns, "time after which a client abandons a request");
    table.key(
        "repeat",
        share(),
        &mut clients.repeat_ppm,
        "fraction of answered requests that are sent again",
    );
}

/// States the clients, and the groups that each of them uses.
fn sessions(table: &mut Table<'_>, setup: &mut Setup) {
    let mut groups = setup.groups.clone();
    groups.retain(|init| setup.broker.iter().all(|broker| !broker.groups.contains(&init.group)));
    let scope = Scope { groups: groups.iter().map(|init| init.group).collect(), ..Scope::of(setup) };
    let mut count = CLIENTS_DEFAULT;
    let mut rows = Vec::new();
    if setup.asking == Asks::everything(scope.clients.len() as u32, &groups) {
        count = scope.clients.len() as u32;
    } else {
        for sessions in setup.asking.chunk_by(|asks, next| asks.client == next.client) {
            rows.push((sessions[0].client, sessions.iter().map(|asks| asks.group).collect()));
        }
    }
    table.key(
        "count",
        number(1..=CLIENTS_MAX),
        &mut count,
        "number of clients; each sends requests to every group",
    );
    let mut last_client = 0;
    let keys = |table: &mut Table<'_>, (client, groups): &mut (u32, Vec<GroupId>)| {
        table.required("client", number(1..=CLIENTS_MAX), client, "the client id, from 1");
        let form = ascending(scope.group().list("[1, 2]")).or(scope.groups.clone());
        table.key("groups", form, groups, "the groups that this client sends requests to").usually("all");
        if table.is_sound() && std::mem::replace(&mut last_client, *client) >= *client {
            table.refuse("client", "list the clients in ascending order, without duplicates");
        }
    };
    table.tables("asking", "assigns groups to clients; replaces `count`", &mut rows, (0, Vec::new()), keys);
    if table.has("count") && table.has("asking") {
        table.refuse("count", "set either `count` or `asking`, not both");
    }
    if table.has("asking") {
        let sessions = rows
            .into_iter()
            .flat_map(|(client, groups)| groups.into_iter().map(move |group| Asks { client, group }));
        setup.asking = sessions.collect();
    } else if table.is_reading() {
        setup.asking = Asks::everything(count, &groups);
    }
}
