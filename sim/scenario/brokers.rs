//! The `[broker]` table of a scenario.

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{Archiving, GroupId, GroupInit, VOTERS_MAX};
use chronon_testbed::dialect::{Form, Table, flag, share, text, word};

use super::forms::{Scope, count, group_id, node_id, span};
use super::groups::next_id;
use crate::broker::generator::KINDS;
use crate::config::{
    BrokerSetup, CalmTrial, Cron, GROUPS_MAX, GeneratorSetup, KafkaUser, NodeStep, Setup, SimZone,
    TimedPublish,
};
use crate::time::WorldTime;

pub(super) fn keys(table: &mut Table<'_>, setup: &mut BrokerSetup, scope: &Scope) {
    let meaning = "the brokers' `catalog` group and `events` groups, which clients do not use";
    table.key("groups", group_id().list("[2, 3]"), &mut setup.groups, meaning).usually("two that are added");
    setup.groups.order();
    let meaning = "seed of the brokers' limits, buffers and timeouts; 0 is the shipped defaults";
    table.key("tuning", count(u32::MAX), &mut setup.tuning, meaning);
    table.key(
        "page_rows",
        count(1000),
        &mut setup.page_rows,
        "most rows in a page of a node's answers; 0: its own limits",
    );
    for (name, is_on, meaning) in [
        (
            "ideal_log",
            &mut setup.has_ideal_log,
            "checks only the brokers, which is faster; no [[fault]] is allowed",
        ),
        (
            "tight_limits",
            &mut setup.tight_limits,
            "gives some restarted brokers limits of 1 to 3 under faults",
        ),
        ("history", &mut setup.history, "moves settled events to an object store, which fails at times"),
    ] {
        table.key(name, flag(), is_on, meaning);
    }
    publishers(table, setup, scope);
    consumers(table, setup);
    other_users(table, setup);
    trouble(table, setup, scope);
    table.key("schema_3_at", span().optional(), &mut None, "has no effect; all groups begin at schema 3");
    if !table.is_sound() {
        return;
    }
    if setup.remove_node && !setup.removes_one_of(scope.nodes.len()) {
        table.refuse("remove_node", "`remove_node` needs a cluster of three or more nodes");
    }
    if setup.remove_node && !setup.node_changes.is_empty() {
        table.refuse(
            "remove_node",
            "with `node_changes`, use a change with `remove` in place of `remove_node`",
        );
    }
    if setup.fast == 0 && setup.stuck + setup.vanishing > 0 {
        table.refuse(
            "fast",
            "stuck and vanishing subscribers join the group of the fast ones; set `fast` to 1 or more",
        );
    }
}

fn publishers(table: &mut Table<'_>, setup: &mut BrokerSetup, scope: &Scope) {
    let meaning = "partitions of the main topics; 0 gives each one, or one in each group";
    table.key("partitions", count(1000), &mut setup.partitions, meaning);
    table.key("splits", count(100), &mut setup.splits, "calls that split partitions of the main topics");
    table.key(
        "publish_every",
        span(),
        &mut setup.publish_every_ns,
        "mean time between random publishes, unless 0s",
    );
    let meaning = "events at a limit or one byte beyond it; 14 try every limit";
    table.key("edge_events", count(1000), &mut setup.edge_events, meaning);
    let blank = TimedPublish { at: WorldTime::ZERO, delay_ns: 0 };
    table.tables(
        "publish",
        "events that are published at fixed times",
        &mut setup.publishes,
        blank,
        |table, publish| {
            table.required(
                "at",
                scope.moment_or_end(),
                &mut publish.at,
                "time of the first attempt to publish the event",
            );
            table.key("delay", span(), &mut publish.delay_ns, "time from `at` until the event is due");
        },
    );
    setup.publishes.order_by_key(|publish| publish.at);
    let blank = Cron::parse("* * * * * *", SimZone::Utc).expect("the rule is valid");
    table.tables(
        "schedules",
        "recurring schedules, whose topic has one subscriber",
        &mut setup.schedules,
        blank,
        schedule,
    );
}

fn schedule(table: &mut Table<'_>, cron: &mut Cron) {
    let mut rule = cron.text().to_owned();
    let mut zone = cron.zone();
    table.required(
        "cron",
        text(),
        &mut rule,
        "`SECOND MINUTE HOUR * * *`, with `*`, `*/STEP` or a list in each field",
    );
    let meaning = "UTC, or Sim/Forward or Sim/Back, which change by an hour at 12:00:20";
    table.key("zone", word("zone", SimZone::WORDS), &mut zone, meaning);
    match Cron::parse(&rule, zone) {
        Ok(read) => *cron = read,
        Err(what) => table.refuse("cron", what),
    }
}

fn consumers(table: &mut Table<'_>, setup: &mut BrokerSetup) {
    for (name, users, meaning) in [
        ("fast", &mut setup.fast, "subscribers that acknowledge at once"),
        ("slow", &mut setup.slow, "subscribers that need 150 ms for each event, in a group of their own"),
        ("stuck", &mut setup.stuck, "subscribers that never read, in the group of the fast ones"),
        (
            "vanishing",
            &mut setup.vanishing,
            "subscribers that disconnect without settling, in the same group",
        ),
        ("workers", &mut setup.workers, "workers that claim events and dead-letter some"),
    ] {
        table.key(name, count(100), users, meaning);
    }
    table.key("filter", flag(), &mut setup.filter, "adds a subscriber whose consumer group has a filter");
    table.key(
        "forward",
        flag(),
        &mut setup.forward,
        "forwards all events to a second topic, with one subscriber",
    );
    table.key("webhook", flag(), &mut setup.webhook, "posts all events to a webhook");
    table.key(
        "webhook_fail",
        share(),
        &mut setup.webhook_fail_ppm,
        "fraction of posts that time out or get an error",
    );
}

fn other_users(table: &mut Table<'_>, setup: &mut BrokerSetup) {
    table.key(
        "operator_every",
        span(),
        &mut setup.operator_every_ns,
        "mean time between changes of topics, unless 0s",
    );
    for (name, is_on, meaning) in [
        (
            "restore",
            &mut setup.restore,
            "writes, reads and backs up a topic, and restores it after the faults",
        ),
        (
            "edits",
            &mut setup.edits,
            "cancels, moves, replaces and describes events; pauses and backfills schedules",
        ),
        ("access", &mut setup.access, "enables access control, and adds tenants whose tokens come and go"),
        (
            "customer",
            &mut setup.customer,
            "adds a user of scheduled webhooks, schedule options and a pattern",
        ),
    ] {
        table.key(name, flag(), is_on, meaning);
    }
    let meaning =
        "users: producer, reader, member, transformer, writer, worker, compaction, retention, resizer";
    table.key("kafka", at_most(100, word("Kafka user", KafkaUser::WORDS)), &mut setup.kafka, meaning);
    let meaning = "fraction of their requests that are repeated while still on their way";
    table.key("kafka_late", share(), &mut setup.kafka_late_ppm, meaning);
    let meaning = "adds a user who draws every call of the API at random";
    table.optional_table("generator", meaning, &mut setup.generator, GeneratorSetup::default(), generator);
    let meaning =
        "later trials: rest, cost, neighbours, crowd, hanging-receivers, silent-group, silent-catalog";
    table.key("calm", at_most(20, word("trial", CalmTrial::WORDS)), &mut setup.calm, meaning);
}

fn at_most<'a, T: Clone + 'a>(most: usize, word: Form<'a, T>) -> Form<'a, Vec<T>> {
    word.list("[word]")
        .checked(move |words| (words.len() > most).then(|| format!("at most {most} are allowed")))
}

fn generator(table: &mut Table<'_>, setup: &mut GeneratorSetup) {
    let calls =
        || word("call", KINDS.iter().map(|kind| (kind.name.to_owned(), kind.name))).list("[\"DeleteTopic\"]");
    table.required(
        "every",
        span(),
        &mut setup.every_ns,
        "mean time between two bursts of one to three calls",
    );
    table.key(
        "mix",
        count(u32::MAX),
        &mut setup.mix,
        "seed of the calls that are turned off; zero leaves all on",
    );
    table.key("without", calls(), &mut setup.without, "further calls to leave out");
    table.key(
        "favours",
        calls(),
        &mut setup.favours,
        "calls that the mix leaves on, and that are drawn more often",
    );
    table.key("jobs", flag(), &mut setup.jobs, "also draws the options, limits and calls of jobs");
    table.key(
        "steady",
        span(),
        &mut setup.steady_ns,
        "time before the first fault in which brokers must work at once",
    );
    table.key(
        "habits",
        flag(),
        &mut setup.habits,
        "adds subscribers that stay, slow readers of backups, and backlogs",
    );
}

fn trouble(table: &mut Table<'_>, setup: &mut BrokerSetup, scope: &Scope) {
    for (name, every_ns, meaning) in [
        (
            "drain_every",
            &mut setup.drain_every_ns,
            "mean time between graceful restarts of a broker, unless 0s",
        ),
        (
            "outage_every",
            &mut setup.outage_every_ns,
            "mean time between losses of all commands to a group, unless 0s",
        ),
        (
            "interrupt_every",
            &mut setup.interrupt_every_ns,
            "mean time between deaths of a broker amid a call, unless 0s",
        ),
    ] {
        table.key(name, span(), every_ns, meaning);
    }
    table.key(
        "slow_replies",
        share(),
        &mut setup.slow_replies_ppm,
        "fraction of replies to brokers that are held back",
    );
    table.key(
        "remove_node",
        flag(),
        &mut setup.remove_node,
        "removes a node from the brokers' groups after the faults",
    );
    let meaning = "changes that an operator asks any broker for, one at a time";
    let blank = (WorldTime::ZERO, NodeStep::Remove(scope.nodes[0]));
    table.tables("node_changes", meaning, &mut setup.node_changes, blank, |table, change| {
        node_change(table, change, scope)
    });
    setup.node_changes.order_by_key(|(at, _)| *at);
}

fn node_change(table: &mut Table<'_>, (at, step): &mut (WorldTime, NodeStep), scope: &Scope) {
    let mut nodes = match *step {
        NodeStep::Add(node) => [Some(node), None, None, None, None],
        NodeStep::AddLearner(node) => [None, Some(node), None, None, None],
        NodeStep::Replace { node, by } => [None, None, Some(node), Some(by), None],
        NodeStep::Remove(node) => [None, None, None, None, Some(node)],
    };
    let [add, add_learner, replace, by, remove] = &mut nodes;
    let meaning = "time of the first call; the operator repeats it until it is done or refused";
    table.required("at", scope.moment_or_end(), at, meaning);
    table.key("add", scope.node().optional(), add, "the node to add as a voter");
    table.key("add_learner", scope.node().optional(), add_learner, "the node to add as a learner");
    table.key("replace", node_id(1000).optional(), replace, "the node to replace, which need not exist");
    table.key("by", scope.node().optional(), by, "the node that takes its place");
    table.key("remove", node_id(1000).optional(), remove, "the node to remove, which need not exist");
    match nodes {
        [Some(node), None, None, None, None] => *step = NodeStep::Add(node),
        [None, Some(node), None, None, None] => *step = NodeStep::AddLearner(node),
        [None, None, Some(node), Some(by), None] => *step = NodeStep::Replace { node, by },
        [None, None, None, None, Some(node)] => *step = NodeStep::Remove(node),
        _ if table.is_sound() => {
            table.refuse("", "give one of `add`, `add_learner`, `remove`, or `replace` with `by`")
        }
        _ => {}
    }
}

/// Adds an `events` group and a catalog to a run whose `[broker]` names no groups. If they `come_first`, the role
/// `primary` means the node that fires the events.
pub(super) fn supply_groups(setup: &mut Setup, come_first: bool, kinds: &[&str]) -> Result<(), String> {
    let Some(broker) = setup.broker.as_mut().filter(|broker| broker.groups.is_empty()) else { return Ok(()) };
    if !kinds.contains(&"catalog") {
        return Err("[broker] needs the event database, which this application lacks".to_owned());
    }
    let first = if come_first { 1 } else { next_id(&setup.groups).get() };
    if first >= GROUPS_MAX {
        return Err(format!(
            "[broker] adds two groups after the last [[group]], and no id may exceed {GROUPS_MAX}"
        ));
    }
    // Only placement allows more nodes than a group has voters. It begins on three of them.
    let voters = if setup.nodes.len() > VOTERS_MAX { setup.nodes[..3].to_vec() } else { setup.nodes.clone() };
    let own = [(first, "events", Some(ARCHIVE)), (first + 1, "catalog", None)].map(|(id, kind, archive)| {
        GroupInit {
            group: GroupId::new(id),
            kind: kind.to_owned(),
            voters: voters.clone(),
            archive,
            ..setup.groups[0].clone()
        }
    });
    if come_first {
        setup.groups[0].group = GroupId::new(first + 2);
        setup.groups[0].voters = voters;
    }
    broker.groups = own.iter().map(|init| init.group).collect();
    setup.groups.extend(own);
    setup.groups.order_by_key(|init| init.group);
    Ok(())
}

/// Checks the brokers against the other tables.
pub(super) fn check(setup: &Setup) -> Result<(), String> {
    let Some(broker) = &setup.broker else { return Ok(()) };
    let own = Vec::from_iter(setup.groups.iter().filter(|init| broker.groups.contains(&init.group)));
    let catalogs = own.iter().filter(|init| init.kind == "catalog").count();
    let partitions = own.iter().filter(|init| init.kind == "events" && init.archive.is_some()).count();
    let may_grow = broker.placement.is_some() || !broker.node_changes.is_empty();
    let has_two_operators =
        |group: &GroupId| setup.has_node_changes_in(*group) && setup.changes_members_of(*group);
    let problem = if catalogs != 1 || partitions == 0 || catalogs + partitions != broker.groups.len() {
        "in `groups`, list one `catalog` group, and one or more `events` groups that have an archive"
    } else if may_grow && own.iter().any(|init| init.voters != own[0].voters) {
        "each of its groups must have the same voters"
    } else if !may_grow && own.iter().any(|init| setup.nodes != init.voters) {
        "every node must be a voter of each of its groups"
    } else if own.len() == setup.groups.len() {
        "add a [[group]] for the clients, which do not use those of the brokers"
    } else if broker.groups.iter().any(has_two_operators) {
        "`node_changes` chooses the members of its groups, so no [[change]] may"
    } else if broker.has_ideal_log && (may_grow || !setup.plan.is_empty()) {
        "with `ideal_log`, nothing checks the nodes; remove it, or their faults and changes"
    } else {
        return Ok(());
    };
    Err(format!("[broker]: {problem}"))
}

const ARCHIVE: Archiving = Archiving { chunk_bytes: 16 << 10, chunks_max: 1000 };
