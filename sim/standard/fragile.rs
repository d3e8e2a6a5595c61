//! A test application that exercises rare paths: it panics on some events, migrates its state to a
//! second schema, and creates more dead letters than a group retains.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::{
    ApplyContext, ChrApplication as _, Event, Retry, Schema, SideEffect, SideEffectOutcome, WORKER_PREFIX,
};
use chronon_core::types::{Blob, Nanos, Timestamp};
use chronon_db::builtin::Builtin;

use crate::config::Setup;
use crate::env::sink::REFUSES;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND};

/// The group kind of this application.
pub(super) const KIND: &str = "fragile";
/// The queue from which workers claim its side effects.
pub(super) const QUEUE: &str = "glazier";
/// The latest schema that it supports. A node reports one for all its applications.
pub(super) const SCHEMA: Schema = Builtin::SCHEMA;

/// The state of the `fragile` test application: a weighted count of events.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fragile {
    pub(super) count: u64,
    /// The amount that each event adds, once a schema is activated.
    weight: Option<u64>,
    pub(super) alarm: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Command {
    Count,
    Panic,
    SetAlarm,
    /// Emits one side effect for a sink.
    Send,
    /// Emits one side effect for a worker.
    Offer,
    /// Emits many side effects that the sink refuses.
    Flood,
    /// Emits a side effect, and is then rejected.
    Retract,
}

impl Fragile {
    /// Counts the event. Returns the encoded count, weight and schema, or `None` to reject it.
    ///
    /// # Panics
    /// On some events of every kind, after counting them. A replica that kept that state would
    /// differ from one that skipped the event.
    pub(super) fn apply(&mut self, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Option<Bytes> {
        let before = self.count;
        self.count += self.weight.unwrap_or(1);
        let is_unlucky = ctx.op().get().is_multiple_of(UNLUCKY_OPS);
        match event {
            Event::Command(body) => match codec::decode(body).expect("a command of its own clients") {
                Command::Count => {}
                Command::Panic => panic!("it was asked to"),
                Command::SetAlarm => self.alarm = Some(ctx.timestamp().after(Nanos::from_millis(200))),
                Command::Send => emit("sink-2", ctx),
                Command::Offer => emit(&format!("{WORKER_PREFIX}{QUEUE}"), ctx),
                Command::Flood => (0..FLOOD).for_each(|_| emit(REFUSES, ctx)),
                Command::Retract => {
                    emit(RETRACTED, ctx);
                    self.count = before;
                    return None;
                }
            },
            Event::Wakeup => {
                assert!(!is_unlucky, "it is woken at an unlucky op");
                self.alarm = None;
            }
            Event::SideEffect { outcome: SideEffectOutcome::Done(_), .. } => {
                assert!(!is_unlucky, "a side effect ends at an unlucky op");
            }
            Event::SideEffect { outcome: SideEffectOutcome::GivenUp { .. }, .. } => {}
        }
        Some(Bytes::from(codec::encode(&(self.count, self.weight, ctx.schema()))))
    }

    pub(super) fn migrate(&mut self) {
        self.weight = Some(self.weight.unwrap_or(1) * WEIGHT);
    }
}

fn emit(target: &str, ctx: &mut ApplyContext<'_>) {
    let retry = Retry { attempts_max: 2, first: Nanos::from_millis(10), most: Nanos::from_millis(100) };
    ctx.emit(SideEffect::new(target.to_owned(), Blob::default(), retry).expect("it is short"));
}

/// Checks that the state was migrated exactly once under a later schema, and not at all under schema 1.
pub(super) fn judge(answer: &[u8]) -> Result<(), String> {
    let (_, weight, schema): (u64, Option<u64>, Schema) = codec::decode(answer).map_err(|error| {
        format!("expected a valid reply from the fragile application, but it does not decode: {error}")
    })?;
    if weight == (schema == SCHEMA).then_some(WEIGHT) {
        return Ok(());
    }
    Err(format!(
        "expected the test application to migrate its state once at the activation and none before, but \
         its `weight` field is {weight:?} under schema {schema}"
    ))
}

/// Checks that a side effect does not come from a rejected command.
pub(super) fn judge_side_effect(side_effect: &SideEffect) -> Result<(), String> {
    if side_effect.target() != RETRACTED {
        return Ok(());
    }
    Err("expected the side effects of a rejected command to be discarded, but one took effect".to_owned())
}

/// The behaviour of the clients and the operator of a `fragile` group in one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Handling {
    pub(super) skips_after_ns: u64,
    pub(super) activates_at_ns: u64,
    panic_ppm: u32,
    unusual_ppm: u32,
    /// Number of flood commands still to send.
    floods: u32,
}

impl Handling {
    pub(super) fn of(config: &Setup) -> Self {
        let mut draw = Randomness::new(config.seed, 0).draw(Purpose::Operator, 0, &[]);
        // With other settings, a flood would not drain before the convergence deadline.
        let drains = config.limits.side_effects_max >= 64 && config.sinks.delay_ns <= MILLISECOND;
        Self {
            skips_after_ns: draw.between(50 * MILLISECOND, 1500 * MILLISECOND),
            activates_at_ns: draw.between(2 * SECOND, 20 * SECOND),
            panic_ppm: *draw.pick(&[5_000, 30_000]),
            unusual_ppm: config.habits.unusual_ppm,
            floods: if draw.coin() && drains && config.operator.every_ns == 0 { FLOODS } else { 0 },
        }
    }

    pub(super) fn command(&mut self, draw: &mut Draw) -> Bytes {
        let command = if draw.chance(self.panic_ppm) {
            Command::Panic
        } else if self.floods > 0 {
            self.floods -= 1;
            Command::Flood
        } else if draw.sometimes(self.unusual_ppm) {
            Command::Retract
        } else {
            *draw.pick(&[Command::Count, Command::SetAlarm, Command::Send, Command::Offer])
        };
        Bytes::from(codec::encode(&command))
    }
}

/// The target of the side effects that rejected commands emit.
const RETRACTED: &str = "sink-retracted";
const UNLUCKY_OPS: u64 = 47;
const WEIGHT: u64 = 10;
/// Number of side effects per flood. All floods of a run together exceed
/// [`chronon_core::kernel::DEAD_MAX`].
const FLOOD: u32 = 250;
const FLOODS: u32 = 46;
