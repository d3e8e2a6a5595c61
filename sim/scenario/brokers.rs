//! The `[broker]` table of a scenario: reading it, and writing it for a saved run.

use std::fmt;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{Archiving, GroupId, GroupInit, NodeId};

use super::error::Located;
use super::value::{Ns, Number, Share, Spanned, Word};
use crate::broker::generator::KINDS;
use crate::config::{
    BrokerSetup, CalmTrial, Cron, GROUPS_MAX, GeneratorSetup, KafkaUser, NodeStep, Setup, SimZone,
    TimedPublish,
};
use crate::time::WorldTime;
use crate::units::show_span;

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct BrokerShape {
    groups: Option<Spanned<Vec<u32>>>,
    #[serde(default)]
    ideal_log: bool,
    #[serde(default)]
    tuning: u32,
    #[serde(default)]
    tight_limits: bool,
    #[serde(default)]
    history: bool,
    pub(super) mixes: Option<Number<0, 10_000>>,
    page_rows: Option<Number<0, 1000>>,
    partitions: Option<Number<0, 1000>>,
    splits: Option<Number<0, 100>>,
    publish_every: Option<Ns>,
    #[serde(default)]
    publish: Vec<PublishShape>,
    #[serde(default)]
    schedules: Vec<ScheduleShape>,
    fast: Option<Users>,
    slow: Option<Users>,
    stuck: Option<Users>,
    vanishing: Option<Users>,
    workers: Option<Users>,
    #[serde(default)]
    filter: bool,
    #[serde(default)]
    forward: bool,
    #[serde(default)]
    webhook: bool,
    webhook_fail: Option<Share>,
    operator_every: Option<Ns>,
    #[serde(default)]
    restore: bool,
    #[serde(default)]
    edits: bool,
    drain_every: Option<Ns>,
    outage_every: Option<Ns>,
    interrupt_every: Option<Ns>,
    pub(super) schema_3_at: Option<Ns>,
    slow_replies: Option<Share>,
    #[serde(default)]
    remove_node: bool,
    #[serde(default)]
    node_changes: Vec<NodeChangeShape>,
    edge_events: Option<Number<0, 1000>>,
    #[serde(default)]
    access: bool,
    #[serde(default)]
    customer: bool,
    #[serde(default)]
    kafka: Vec<Word<KafkaUser>>,
    kafka_late: Option<Share>,
    generator: Option<GeneratorShape>,
    #[serde(default)]
    calm: Vec<Word<CalmTrial>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GeneratorShape {
    every: Ns,
    #[serde(default)]
    mix: u32,
    #[serde(default)]
    without: Vec<Spanned<String>>,
    #[serde(default)]
    jobs: bool,
    steady: Option<Ns>,
    #[serde(default)]
    habits: bool,
    #[serde(default)]
    favours: Vec<Spanned<String>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PublishShape {
    at: Spanned<Ns>,
    delay: Option<Ns>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ScheduleShape {
    cron: Spanned<String>,
    zone: Option<Word<SimZone>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NodeChangeShape {
    at: Spanned<Ns>,
    add: Option<NodeNumber>,
    add_learner: Option<NodeNumber>,
    replace: Option<NodeNumber>,
    by: Option<NodeNumber>,
    remove: Option<NodeNumber>,
}

type NodeNumber = Number<1, 1000>;
const ARCHIVE: Archiving = Archiving { chunk_bytes: 16 << 10, chunks_max: 1000 };
/// The number of users of one kind.
type Users = Number<0, 100>;

impl BrokerShape {
    /// Adds an `events` group and a catalog to the run, unless the table names its groups. If the file has no groups
    /// either, they come first, so that the role `primary` means the node that fires the events.
    pub(super) fn supply_groups(
        &mut self,
        world: &mut Setup,
        come_first: bool,
        kinds: &[&str],
    ) -> Result<(), Located> {
        if self.groups.is_some() {
            return Ok(());
        }
        if !kinds.contains(&"catalog") {
            return Err(Located::nowhere(
                "[broker] needs the event database, which this application lacks".to_owned(),
            ));
        }
        let first = if come_first { 1 } else { world.groups.last().map_or(1, |init| init.group.get() + 1) };
        if first >= GROUPS_MAX {
            let what = format!(
                "[broker] adds two groups after the last [[group]], and no id may exceed {GROUPS_MAX}"
            );
            return Err(Located::nowhere(what));
        }
        let own =
            [(first, "events", Some(ARCHIVE)), (first + 1, "catalog", None)].map(|(id, kind, archive)| {
                GroupInit {
                    group: GroupId::new(id),
                    kind: kind.to_owned(),
                    voters: world.nodes.clone(),
                    archive,
                    ..world.groups[0].clone()
                }
            });
        if come_first {
            world.groups[0].group = GroupId::new(first + 2);
        }
        world.groups.extend(own);
        world.groups.order_by_key(|init| init.group);
        self.groups = Some(Spanned::new(0..0, vec![first, first + 1]));
        Ok(())
    }

    /// Validates the table against the run's groups and length.
    pub(super) fn read(&self, world: &Setup, is_placed: bool) -> Result<BrokerSetup, Located> {
        let count = |users: Option<Users>| users.map_or(0, Users::get);
        let span = |span: Option<Ns>| span.map_or(0, |span| span.0);
        let mut publishes = Vec::new();
        for PublishShape { at, delay } in &self.publish {
            if at.get_ref().0 > world.faults_ns {
                let what = format!("a publish must be within the length of {}", show_span(world.faults_ns));
                return Err(Located::at(at.span(), what));
            }
            publishes
                .push(TimedPublish { at: WorldTime::from_nanos(at.get_ref().0), delay_ns: span(*delay) });
        }
        publishes.order_by_key(|publish| publish.at);
        let schedule = |ScheduleShape { cron, zone }: &ScheduleShape| {
            let zone = zone.map_or(SimZone::Utc, |zone| zone.0);
            Cron::parse(cron.get_ref(), zone).map_err(|what| Located::at(cron.span(), what))
        };
        let mut node_changes =
            self.node_changes.iter().map(|change| change.read(world)).collect::<Result<Vec<_>, _>>()?;
        node_changes.order_by_key(|(at, _)| *at);
        let setup = BrokerSetup {
            placement: None,
            groups: self.groups(world, is_placed)?,
            has_ideal_log: self.ideal_log,
            tuning: self.tuning,
            tight_limits: self.tight_limits,
            history: self.history,
            page_rows: self.page_rows.map_or(0, Number::get),
            partitions: self.partitions.map_or(0, Number::get),
            splits: self.splits.map_or(0, Number::get),
            publish_every_ns: span(self.publish_every),
            publishes,
            schedules: self.schedules.iter().map(schedule).collect::<Result<_, _>>()?,
            fast: count(self.fast),
            slow: count(self.slow),
            stuck: count(self.stuck),
            vanishing: count(self.vanishing),
            workers: count(self.workers),
            filter: self.filter,
            forward: self.forward,
            webhook: self.webhook,
            webhook_fail_ppm: self.webhook_fail.map_or(0, Share::ppm),
            operator_every_ns: span(self.operator_every),
            restore: self.restore,
            edits: self.edits,
            drain_every_ns: span(self.drain_every),
            outage_every_ns: span(self.outage_every),
            interrupt_every_ns: span(self.interrupt_every),
            slow_replies_ppm: self.slow_replies.map_or(0, Share::ppm),
            remove_node: self.remove_node,
            node_changes,
            edge_events: self.edge_events.map_or(0, Number::get),
            access: self.access,
            customer: self.customer,
            kafka: self.kafka.iter().map(|user| user.0).collect(),
            kafka_late_ppm: self.kafka_late.map_or(0, Share::ppm),
            generator: self.generator.as_ref().map(GeneratorShape::read).transpose()?,
            calm: self.calm.iter().map(|trial| trial.0).collect(),
        };
        if setup.has_ideal_log && (is_placed || !setup.node_changes.is_empty()) {
            return Err(Located::nowhere("with `ideal_log`, the nodes cannot change; remove it".to_owned()));
        }
        if setup.remove_node && !setup.removes_one_of(world.nodes.len()) {
            return Err(Located::nowhere("`remove_node` needs a cluster of three or more nodes".to_owned()));
        }
        if setup.remove_node && !setup.node_changes.is_empty() {
            let what = "with `node_changes`, use a change with `remove` in place of `remove_node`";
            return Err(Located::nowhere(what.to_owned()));
        }
        if setup.kafka.len() > 100 {
            return Err(Located::nowhere("`kafka` takes at most 100 users".to_owned()));
        }
        if setup.calm.len() > 20 {
            return Err(Located::nowhere("`calm` takes at most 20 trials".to_owned()));
        }
        if setup.fast == 0 && setup.stuck + setup.vanishing > 0 {
            let what =
                "stuck and vanishing subscribers join the group of the fast ones; set `fast` to 1 or more";
            return Err(Located::nowhere(what.to_owned()));
        }
        Ok(setup)
    }

    fn groups(&self, world: &Setup, is_placed: bool) -> Result<Vec<GroupId>, Located> {
        let groups = self.groups.as_ref().expect("`supply_groups` comes first");
        let ids = groups.get_ref();
        let own: Vec<_> = world.groups.iter().filter(|init| ids.contains(&init.group.get())).collect();
        let catalogs = own.iter().filter(|init| init.kind == "catalog").count();
        let partitions = own.iter().filter(|init| init.kind == "events" && init.archive.is_some()).count();
        let may_grow = is_placed || !self.node_changes.is_empty();
        let problem = if catalogs != 1 || partitions == 0 || catalogs + partitions != ids.len() {
            "list one `catalog` group, and one or more `events` groups that have an archive"
        } else if may_grow && own.iter().any(|init| init.voters != own[0].voters) {
            "each must have the same voters"
        } else if !may_grow && own.iter().any(|init| world.nodes != init.voters) {
            "every node must be a voter of each"
        } else if own.len() == world.groups.len() {
            "add a [[group]] for the clients, which do not use those of the brokers"
        } else {
            return Ok(own.iter().map(|init| init.group).collect());
        };
        Err(Located::at(groups.span(), format!("groups {ids:?}: {problem}")))
    }
}

impl GeneratorShape {
    fn read(&self) -> Result<GeneratorSetup, Located> {
        let is_unknown = |name: &&Spanned<String>| KINDS.iter().all(|kind| kind.name != name.get_ref());
        if let Some(name) = self.without.iter().chain(&self.favours).find(is_unknown) {
            let what = format!("there is no call {:?}; write a name such as \"DeleteTopic\"", name.get_ref());
            return Err(Located::at(name.span(), what));
        }
        let names = |list: &[Spanned<String>]| list.iter().map(|name| name.get_ref().clone()).collect();
        Ok(GeneratorSetup {
            every_ns: self.every.0,
            mix: self.mix,
            without: names(&self.without),
            jobs: self.jobs,
            steady_ns: self.steady.as_ref().map_or(0, |span| span.0),
            habits: self.habits,
            favours: names(&self.favours),
        })
    }
}

impl NodeChangeShape {
    fn read(&self, world: &Setup) -> Result<(WorldTime, NodeStep), Located> {
        let refusal = |what: String| Err(Located::at(self.at.span(), what));
        let numbers = [self.add, self.add_learner, self.replace, self.by, self.remove];
        let step = match numbers.map(|number| Some(NodeId::new(number?.get().into()))) {
            [Some(node), None, None, None, None] => NodeStep::Add(node),
            [None, Some(node), None, None, None] => NodeStep::AddLearner(node),
            [None, None, Some(node), Some(by), None] => NodeStep::Replace { node, by },
            [None, None, None, None, Some(node)] => NodeStep::Remove(node),
            _ => {
                return refusal(
                    "give one of `add`, `add_learner`, `remove`, or `replace` with `by`".to_owned(),
                );
            }
        };
        if let Some(node) = step.joining().filter(|node| !world.nodes.contains(node)) {
            return refusal(format!(
                "there is no node {node} that could join; add it to `nodes` in [cluster]"
            ));
        }
        if self.at.get_ref().0 > world.faults_ns {
            return refusal(format!(
                "a node change must be within the length of {}",
                show_span(world.faults_ns)
            ));
        }
        Ok((WorldTime::from_nanos(self.at.get_ref().0), step))
    }
}

/// Refuses a `[[change]]` of the members that the brokers change.
pub(super) fn check_one_operator(config: &Setup) -> Result<(), Located> {
    let mut groups = config.groups.iter().map(|init| init.group);
    match groups.find(|group| config.has_node_changes_in(*group) && config.changes_members_of(*group)) {
        Some(group) => Err(Located::nowhere(format!(
            "`node_changes` chooses the members of group {group}, so no [[change]] may"
        ))),
        None => Ok(()),
    }
}

/// Writes the table, without the keys that have their defaults.
pub(super) fn write(f: &mut fmt::Formatter<'_>, setup: &BrokerSetup) -> fmt::Result {
    let groups: Vec<u32> = setup.groups.iter().map(|group| group.get()).collect();
    writeln!(f, "\n[broker]\ngroups = {groups:?}")?;
    let BrokerSetup {
        tuning, fast, slow, stuck, vanishing, workers, filter, forward, webhook, restore, ..
    } = *setup;
    let numbers = [
        ("tuning", tuning),
        ("page_rows", setup.page_rows),
        ("partitions", setup.partitions),
        ("splits", setup.splits),
        ("fast", fast),
        ("slow", slow),
        ("stuck", stuck),
        ("vanishing", vanishing),
        ("workers", workers),
        ("edge_events", setup.edge_events),
    ];
    for (key, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
        writeln!(f, "{key} = {number}")?;
    }
    let flags = [
        ("ideal_log", setup.has_ideal_log),
        ("tight_limits", setup.tight_limits),
        ("history", setup.history),
        ("filter", filter),
        ("forward", forward),
        ("webhook", webhook),
        ("restore", restore),
        ("edits", setup.edits),
        ("remove_node", setup.remove_node),
        ("access", setup.access),
        ("customer", setup.customer),
    ];
    for (key, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
        writeln!(f, "{key} = true")?;
    }
    let spans = [
        ("publish_every", setup.publish_every_ns),
        ("operator_every", setup.operator_every_ns),
        ("drain_every", setup.drain_every_ns),
        ("outage_every", setup.outage_every_ns),
        ("interrupt_every", setup.interrupt_every_ns),
    ];
    for (key, ns) in spans.into_iter().filter(|(_, ns)| *ns > 0) {
        writeln!(f, "{key} = \"{}\"", show_span(ns))?;
    }
    if !setup.kafka.is_empty() {
        writeln!(f, "kafka = {:?}", setup.kafka.iter().map(|user| user.word()).collect::<Vec<_>>())?;
    }
    if !setup.calm.is_empty() {
        writeln!(f, "calm = {:?}", setup.calm.iter().map(|trial| trial.word()).collect::<Vec<_>>())?;
    }
    let shares = [
        ("kafka_late", setup.kafka_late_ppm),
        ("webhook_fail", setup.webhook_fail_ppm),
        ("slow_replies", setup.slow_replies_ppm),
    ];
    for (key, ppm) in shares.into_iter().filter(|(_, ppm)| *ppm > 0) {
        writeln!(f, "{key} = {:?}", f64::from(ppm) / 1e6)?;
    }
    if let Some(GeneratorSetup { every_ns, mix, without, jobs, steady_ns, habits, favours }) =
        &setup.generator
    {
        writeln!(f, "\n[broker.generator]\nevery = \"{}\"\nmix = {mix}", show_span(*every_ns))?;
        if *jobs {
            writeln!(f, "jobs = true")?;
        }
        if *steady_ns > 0 {
            writeln!(f, "steady = \"{}\"", show_span(*steady_ns))?;
        }
        if *habits {
            writeln!(f, "habits = true")?;
        }
        if !favours.is_empty() {
            writeln!(f, "favours = {favours:?}")?;
        }
        if !without.is_empty() {
            writeln!(f, "without = {without:?}")?;
        }
    }
    for TimedPublish { at, delay_ns } in &setup.publishes {
        let at = show_span(at.as_nanos());
        let delay = show_span(*delay_ns);
        writeln!(f, "\n[[broker.publish]]\nat = \"{at}\"\ndelay = \"{delay}\"")?;
    }
    for (at, step) in &setup.node_changes {
        let change = match step {
            NodeStep::Add(node) => format!("add = {node}"),
            NodeStep::AddLearner(node) => format!("add_learner = {node}"),
            NodeStep::Replace { node, by } => format!("replace = {node}\nby = {by}"),
            NodeStep::Remove(node) => format!("remove = {node}"),
        };
        writeln!(f, "\n[[broker.node_changes]]\nat = \"{}\"\n{change}", show_span(at.as_nanos()))?;
    }
    for cron in &setup.schedules {
        writeln!(f, "\n[[broker.schedules]]\ncron = \"{}\"\nzone = \"{}\"", cron.text(), cron.zone().name())?;
    }
    Ok(())
}
