//! A custom replicated application: seat reservations that expire, each confirmed by a webhook.
//!
//! ```text
//! cargo run --release --example seats -- swarm          # simulate clusters, one for each seed
//! cargo run --release --example seats -- replay 7       # rerun one seed; also: shrink, explain
//! cargo run --release --example seats -- serve --dev    # run a real node
//! cargo run --release --example seats -- reserve 3 me http://127.0.0.1:8080/health
//! cargo run --release --example seats -- show 3
//! cargo test --example seats                            # the simulation as a test
//! ```
//!
//! It implements `chronon_core::kernel::ChrApplication` and `chronon_sim::workload::Workload`.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::ops::Bound::{Excluded, Unbounded};
use std::process::ExitCode;

use bytes::Bytes;
use chronon::client::{Client, ClientConfig, ClientError, query};
use chronon_core::codec::{self, CodecError};
// `#[bincode(crate = ...)]` below points the derives at this re-export, so your crate needs no
// `bincode` dependency.
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Retry, Schema, SideEffect,
    SideEffectId, SideEffectOutcome, read_rows, write_rows,
};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, GroupInit, Nanos, Timestamp};
use chronon_sim::random::Draw;
use chronon_sim::workload::{Asking, Body, Workload};

// ---- 1. Implement the state and its commands.

/// The command that reserves a seat. The confirmation is posted to `confirm_to`.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Reserve {
    seat: u32,
    who: String,
    lasts: Nanos,
    confirm_to: String,
}

/// The reason that a reservation was refused.
#[derive(Clone, Debug, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
enum SeatsError {
    #[error("not a reservation")]
    Malformed,
    #[error("seat {seat} is taken by {by}")]
    Taken { seat: u32, by: String },
    #[error("no confirmation can be sent: {0}")]
    Confirmation(String),
}

#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Reservation {
    who: String,
    until: Timestamp,
    confirmation: SideEffectId,
    /// True if the confirmation was delivered, false if it was dead-lettered, `None` while it is
    /// pending.
    is_confirmed: Option<bool>,
}

/// The replicated state. It uses persistent maps, because each snapshot clones it.
#[derive(Clone, Default)]
struct Hall {
    taken: PersistentMap<u32, Reservation>,
    /// Reservations by expiry time. This is derived from `taken`, so snapshots omit it and
    /// `restore` rebuilds it.
    ends: PersistentMap<(Timestamp, u32), ()>,
    /// The number of times that each seat was reserved.
    counts: PersistentMap<u32, u32>,
}

/// A snapshot row. All `Taken` rows come before all `Count` rows.
#[derive(Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Row {
    Taken(u32, Reservation),
    Count(u32, u32),
}

#[derive(Clone)]
struct Seats;

impl ChrApplication for Seats {
    const SCHEMA: Schema = Schema(1);
    type State = Hall;
    type QueryRequest = u32;
    type QueryResponse = Option<Reservation>;
    type Error = SeatsError;

    fn genesis(&self, _group: &GroupInit) -> Hall {
        Hall::default()
    }

    fn apply(
        &self,
        hall: &mut Hall,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, SeatsError> {
        match event {
            Event::Command(body) => {
                let command = codec::decode(body).map_err(|_: CodecError| SeatsError::Malformed)?;
                hall.reserve(command, ctx)?;
            }
            // Remove everything that is due. Otherwise `next_wakeup` stays in the past and fires
            // forever.
            Event::Wakeup => {
                while let Some((&(until, seat), ())) = hall.ends.first()
                    && until <= ctx.timestamp()
                {
                    hall.ends.pop_first();
                    hall.taken.remove(&seat);
                }
            }
            Event::SideEffect { id, outcome } => {
                let own = hall.taken.iter().find(|(_, reservation)| reservation.confirmation == id);
                if let Some(reservation) =
                    own.map(|(seat, _)| *seat).and_then(|seat| hall.taken.get_mut(&seat))
                {
                    // A dead-lettered confirmation may still have arrived, or an operator may retry
                    // it, so the seat stays taken.
                    reservation.is_confirmed = Some(matches!(outcome, SideEffectOutcome::Done(_)));
                }
            }
        }
        Ok(Bytes::new())
    }

    fn next_wakeup(&self, hall: &Hall) -> Option<Timestamp> {
        hall.ends.first().map(|((until, _), ())| *until)
    }

    fn query(&self, hall: &Hall, seat: u32, _ctx: &mut QueryContext) -> Option<Reservation> {
        hall.taken.get(&seat).cloned()
    }

    fn snapshot(&self, hall: &Hall, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        // The cursor holds the map and the seat at which the previous chunk ended.
        let (taken, counts) = match from.get::<(u8, u32)>() {
            None => (Unbounded, Unbounded),
            Some((0, last)) => (Excluded(last), Unbounded),
            Some((_, last)) => (Excluded(u32::MAX), Excluded(last)),
        };
        let taken =
            hall.taken.range(taken.as_ref()).map(|(seat, of)| ((0_u8, *seat), Row::Taken(*seat, of.clone())));
        let counts =
            hall.counts.range(counts.as_ref()).map(|(seat, count)| ((1, *seat), Row::Count(*seat, *count)));
        write_rows(taken.chain(counts), out)
    }

    fn restore(&self, hall: &mut Hall, _from: Schema, chunk: &[u8]) -> Result<(), SeatsError> {
        for row in read_rows(chunk).map_err(|_| SeatsError::Malformed)? {
            match row {
                Row::Taken(seat, reservation) => {
                    hall.ends.insert((reservation.until, seat), ());
                    hall.taken.insert(seat, reservation);
                }
                Row::Count(seat, count) => {
                    hall.counts.insert(seat, count);
                }
            }
        }
        Ok(())
    }
}

impl Hall {
    fn reserve(&mut self, command: Reserve, ctx: &mut ApplyContext<'_>) -> Result<(), SeatsError> {
        let Reserve { seat, who, lasts, confirm_to } = command;
        if let Some(taken) = self.taken.get(&seat) {
            return Err(SeatsError::Taken { seat, by: taken.who.clone() });
        }
        // Use only the log entry's timestamp, which is the same on every replica.
        let until = ctx.timestamp().after(lasts);
        let letter = Blob::from(format!("seat {seat} is reserved for {who} until {until}").into_bytes());
        let retry = Retry { attempts_max: 5, ..Retry::default() };
        let letter = SideEffect::new(confirm_to, letter, retry)
            .map_err(|error| SeatsError::Confirmation(error.to_string()))?;
        let confirmation = ctx.emit(letter);
        self.counts.insert(seat, self.counts.get(&seat).map_or(1, |count| count + 1));
        self.ends.insert((until, seat), ());
        self.taken.insert(seat, Reservation { who, until, confirmation, is_confirmed: None });
        Ok(())
    }
}

// ---- 2. Simulate: generate commands, and check the outcome.

/// A workload in which many clients compete for few seats. It records the delivered confirmations.
#[derive(Clone, Default)]
struct Rush(BTreeSet<(GroupId, Blob)>);

impl Workload<Seats> for Rush {
    fn kinds(&self) -> &[&'static str] {
        &["seats"]
    }

    fn describe(_kind: &str, body: Body<'_>) -> Option<String> {
        match body {
            Body::Command(bytes) => {
                codec::decode::<Reserve>(bytes).ok().map(|command| format!("{command:?}"))
            }
            Body::Reply(_) => Some("reserved".to_owned()),
            Body::Rejection(bytes) => codec::decode::<SeatsError>(bytes).ok().map(|error| error.to_string()),
            _ => None,
        }
    }

    fn command(&mut self, _group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
        let (seat, who) = (draw.below(500) as u32, format!("client {}", asking.client));
        let confirm_to = if draw.below(4) == 0 { chronon_sim::env::sink::REFUSES } else { "sink" }.to_owned();
        let lasts = Nanos::from_millis(draw.between(1, 20_000));
        Bytes::from(codec::encode(&Reserve { seat, who, lasts, confirm_to }))
    }

    fn took_effect(
        &mut self,
        group: &GroupInit,
        _id: SideEffectId,
        letter: &SideEffect,
    ) -> Result<(), String> {
        let is_new = self.0.insert((group.group, letter.body().clone()));
        if is_new { Ok(()) } else { Err(format!("confirmed twice: {}", letter.body())) }
    }

    fn converged(&self, _group: &GroupInit, _application: &Seats, hall: &Hall) -> Result<(), String> {
        match hall.taken.iter().find(|(_, reservation)| reservation.is_confirmed.is_none()) {
            Some((seat, reservation)) => Err(format!("seat {seat} waits for ever: {reservation:?}")),
            None => Ok(()),
        }
    }
}

// ---- 3. Run a real node and a client.

/// The default consensus groups of a cluster, as pairs of number and kind.
const GROUPS: &[(u32, &str)] = &[(0, "seats")];

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1).peekable();
    match arguments.peek().and_then(|verb| verb.to_str()) {
        Some("format") => exit_code(chronon::cli::format_own("seats format", arguments.skip(1), GROUPS)),
        Some("serve") => exit_code(chronon::cli::serve_own("seats serve", arguments.skip(1), Seats, GROUPS)),
        Some("reserve") => exit_code(reserve(&arguments.skip(1).collect::<Vec<_>>())),
        Some("show") => exit_code(show(arguments.nth(1))),
        _ => chronon_sim::cli::main_of("seats", arguments, Seats, Rush::default()),
    }
}

fn reserve(arguments: &[OsString]) -> anyhow::Result<()> {
    let texts: Vec<&str> = arguments.iter().filter_map(|argument| argument.to_str()).collect();
    let [seat, who, confirm_to] = texts[..] else { anyhow::bail!("usage: seats reserve SEAT WHO URL") };
    let (who, confirm_to, lasts) = (who.to_owned(), confirm_to.to_owned(), Nanos::from_secs(3600));
    let command = Reserve { seat: seat.parse()?, who, lasts, confirm_to };
    match Client::new(nodes()?).ask(GroupId::new(0), Blob::from(codec::encode(&command))) {
        Ok((op, _)) => println!("seat {seat} is reserved for an hour, at op {op}"),
        Err(ClientError::Refused(error)) => {
            anyhow::bail!(codec::decode::<SeatsError>(error.as_slice())?)
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Reads a seat with a query, which writes nothing to the log.
fn show(seat: Option<OsString>) -> anyhow::Result<()> {
    let seat: u32 = seat.as_deref().and_then(OsStr::to_str).unwrap_or_default().parse()?;
    let (op, found): (_, Option<Reservation>) =
        query(&nodes()?, GroupId::new(0), &seat, Freshness::Linearizable)?;
    println!("at op {op}: {found:?}");
    Ok(())
}

fn nodes() -> anyhow::Result<ClientConfig> {
    let nodes = std::env::var("CHRONON_NODES").unwrap_or_else(|_| "127.0.0.1:9100".to_owned());
    Ok(ClientConfig::new(nodes.split(',').map(str::parse).collect::<Result<_, _>>()?))
}

fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    if let Err(error) = result {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use chronon_sim::run::Simulation;

    use super::{Rush, Seats};

    #[test]
    fn no_seat_is_lost_sold_twice_or_left_waiting() {
        let simulation = Simulation::new(Seats, Rush::default());
        let mut took_effect = 0;
        for seed in 1..=20 {
            let report = simulation.run(simulation.config_of_seed(seed), None);
            assert_eq!(report.cause, None, "replay: cargo run --release --example seats -- replay {seed}");
            took_effect += report.tally.attempts.get("took_effect").copied().unwrap_or_default();
        }
        assert!(took_effect > 500, "only {took_effect} confirmations");
    }
}
