//! The counter application and the clients with which Chronon is benchmarked.

use bytes::Bytes;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Command, Cursor, Event, Outcome, QueryContext, Schema,
};
use chronon_core::types::{
    Blob, ClientId, ClusterId, GroupId, GroupInit, Monotonic, NodeId, Now, RequestNumber, SessionId, Wall,
};

use crate::system::{Load, payload};

/// A minimal application that counts commands.
#[derive(Clone, Copy)]
pub struct Tally;

impl ChrApplication for Tally {
    const SCHEMA: Schema = Schema(1);
    type State = u64;
    type QueryRequest = ();
    type QueryResponse = u64;
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> u64 {
        0
    }

    fn apply(&self, state: &mut u64, _event: Event<'_>, _ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        *state += 1;
        Ok(Bytes::new())
    }

    fn query(&self, state: &u64, _request: (), _ctx: &mut QueryContext) -> u64 {
        *state
    }

    fn snapshot(&self, state: &u64, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        out.extend_from_slice(&state.to_le_bytes());
        None
    }

    fn restore(&self, state: &mut u64, _from: Schema, chunk: &[u8]) -> Result<(), ()> {
        *state = u64::from_le_bytes(chunk.try_into().map_err(|_| ())?);
        Ok(())
    }
}

/// A client that is registered.
pub struct Client {
    id: ClientId,
    session: SessionId,
    number: RequestNumber,
}

impl Client {
    /// Returns one client id for each command of a window, spread apart like random ids.
    pub fn ids(load: Load) -> impl Iterator<Item = ClientId> {
        (1..=load.window as u128).map(|index| ClientId::new(index << 64 | index))
    }

    /// Creates a client from the outcome of its registration.
    pub fn registered(id: ClientId, outcome: &Outcome) -> Self {
        let Outcome::Registered { session } = *outcome else { panic!("not registered: {outcome}") };
        Self { id, session, number: RequestNumber::default() }
    }

    /// Returns the client's next command. `sent` counts the commands of all clients.
    pub fn next(&mut self, sent: u64) -> Command {
        self.number = self.number.next();
        Command {
            client: self.id,
            session: self.session,
            number: self.number,
            body: Blob::from(payload(sent)),
        }
    }

    /// Returns true if the id and number are those of this client's last command.
    pub fn asked(&self, id: ClientId, number: RequestNumber) -> bool {
        (self.id, self.number) == (id, number)
    }
}

/// Returns the initial configuration of a group with three voters.
pub fn founding() -> GroupInit {
    let (kind, voters) = ("tally".to_owned(), (1..=3).map(NodeId::new).collect());
    GroupInit { cluster: CLUSTER, group: GROUP, kind, voters, sessions_max: 1024, archive: None }
}

/// Returns the reading of all clocks, `ns` nanoseconds into a run.
pub fn at(ns: u64) -> Now {
    Now { monotonic: Monotonic::from_nanos(ns), wall: Wall::from_nanos(EPOCH_NS + ns) }
}

pub const CLUSTER: ClusterId = ClusterId::new(7);
pub const GROUP: GroupId = GroupId::new(0);
const EPOCH_NS: u64 = 1_700_000_000_000_000_000;
