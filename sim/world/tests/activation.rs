//! Tests that a schema is activated at the same op on every replica, including those that lag or
//! restore a snapshot.

use bytes::Bytes;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, Outcome, QueryContext, Schema,
};
use chronon_core::types::{GroupId, GroupInit, Mark};

use crate::config::{Build, Setup};
use crate::random::Draw;
use crate::record::marks::MarkCounts;
use crate::run::toy::toy;
use crate::time::SECOND;
use crate::workload::{Asking, Workload};

/// A counter. From schema 2 on it counts by tens, and also records how often it has done so.
#[derive(Clone)]
struct Counter;

impl ChrApplication for Counter {
    const SCHEMA: Schema = Schema(2);
    type State = (u64, Option<u64>);
    type QueryRequest = ();
    type QueryResponse = u64;
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> Self::State {
        (0, None)
    }

    fn apply(
        &self,
        (count, since): &mut Self::State,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, ()> {
        let Event::Command(_) = event else { return Err(()) };
        assert_eq!(since.is_some(), ctx.schema() == Schema(2), "the state is one of the schema in force");
        let step = if let Some(since) = since {
            *since += 1;
            10
        } else {
            1
        };
        *count += step;
        Ok(Bytes::from([count.to_le_bytes(), step.to_le_bytes()].concat()))
    }

    fn query(&self, state: &Self::State, _request: (), _ctx: &mut QueryContext) -> u64 {
        state.0
    }

    fn snapshot(&self, (count, since): &Self::State, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        out.extend(count.to_le_bytes());
        out.extend(since.iter().flat_map(|since| since.to_le_bytes()));
        None
    }

    fn restore(&self, state: &mut Self::State, from: Schema, chunk: &[u8]) -> Result<(), ()> {
        let (count, since) = chunk.split_first_chunk::<8>().ok_or(())?;
        let since = (from == Schema(2)).then(|| since.try_into().map(u64::from_le_bytes).map_err(|_| ()));
        *state = (u64::from_le_bytes(*count), since.transpose()?);
        Ok(())
    }

    fn migrate(&self, (_, since): &mut Self::State, from: Schema, to: Schema) {
        assert_eq!((from, to), (Schema(1), Schema(2)));
        *since = Some(0);
    }
}

/// A workload that increments the counter, and records the groups that counted by tens.
#[derive(Clone, Default)]
struct Counting {
    by_tens: SortedSet<GroupId>,
}

impl Workload<Counter> for Counting {
    fn kinds(&self) -> &[&'static str] {
        &["counter"]
    }

    fn command(&mut self, _group: &GroupInit, _asking: Asking, _draw: &mut Draw) -> Bytes {
        Bytes::new()
    }

    fn answered(&mut self, group: &GroupInit, _body: &[u8], outcome: &Outcome) -> Result<(), String> {
        if let Outcome::Done(answer) = outcome
            && answer.as_slice().ends_with(&10_u64.to_le_bytes())
        {
            self.by_tens.insert(group.group);
        }
        Ok(())
    }

    fn activates_at(&self, _group: &GroupInit) -> Option<u64> {
        // Often enough that some attempt finds each group available.
        Some(7 * SECOND)
    }

    fn converged(
        &self,
        group: &GroupInit,
        _counter: &Counter,
        state: &(u64, Option<u64>),
    ) -> Result<(), String> {
        let (_, since) = state;
        if self.by_tens.contains(&group.group) && since.is_none() {
            return Err("somebody was answered as schema 2 says, and it is not in force here".to_owned());
        }
        Ok(())
    }
}

#[test]
fn a_schema_waits_until_every_build_knows_it() {
    let simulation = toy(Counter, Counting::default());
    let upgraded = (1..).map(|seed| simulation.config_of_seed(seed));
    let mut activated = 0;
    // A node that joins later with the previous build correctly halts, so leave those seeds out.
    let stays = |config: &Setup| config.build == Build::Previous && config.changes.is_empty();
    for config in upgraded.filter(stays).take(8) {
        let seed = config.seed;
        let report = simulation.run(config, None);
        assert_eq!(report.cause, None, "seed {seed}");
        activated += report.marks.of(Mark::SchemaActivated);
    }
    assert!(activated > 0, "no group activated the schema");
}

#[test]
fn a_schema_activates_at_one_op_despite_faults() {
    let simulation = toy(Counter, Counting::default());
    let mut marks = MarkCounts::default();
    for seed in 1..=12 {
        let report = simulation.run(simulation.config_of_seed(seed), None);
        assert_eq!(report.cause, None, "seed {seed}");
        marks.merge(&report.marks);
    }
    for mark in [Mark::ActivationPrepared, Mark::SchemaActivated, Mark::SnapshotRestored] {
        assert!(marks.of(mark) > 10, "{} was passed {} times", mark.text(), marks.of(mark));
    }
}
