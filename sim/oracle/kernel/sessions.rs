//! Checks client sessions against committed entries and replies: `ApplyOnce` (invariant 46),
//! `SameReply` (invariant 47), `EvictDeterministic` (invariant 48) and `ReplyOnlyCommitted`
//! (invariant 49).
//!
//! A retried command may be in the log more than once. The log determines the single op at which it
//! is executed. Every reply must name that op and carry the same outcome.

use std::collections::VecDeque;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::Outcome;
use chronon_core::node::{Answer, Reply};
use chronon_core::types::GroupInit;

use crate::oracle::decode::journal::CommandId;
use crate::oracle::storage::shadow::Broken;
use crate::oracle::summary;

/// The sessions of one group.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct Sessions {
    sessions_max: usize,
    open: SortedMap<u128, Session>,
    /// The open sessions, ordered by last use.
    by_use: SortedSet<(u64, usize, u128)>,
    clients: SortedMap<u128, Asked>,
    pub compared: Compared,
}

/// Number of checks made for each invariant.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::oracle) struct Compared {
    pub apply_once: u64,
    pub same_reply: u64,
    pub evict_deterministic: u64,
    pub reply_only_committed: u64,
}

#[derive(Clone, Debug)]
struct Session {
    id: u64,
    last: u64,
    used: (u64, usize),
}

/// The commands that were recently executed for one client.
#[derive(Clone, Debug, Default)]
struct Asked {
    /// By op, ascending.
    executed: VecDeque<Executed>,
    /// Commands up to this op are no longer retained.
    forgotten: u64,
}

/// An executed command, with its op and the outcome in its first reply.
#[derive(Clone, Debug)]
struct Executed {
    number: u64,
    /// The op that opened the session.
    session: u64,
    op: u64,
    outcome: Option<Outcome>,
}

impl Asked {
    /// Returns true if request `number` at `op` may be among the commands that are no longer
    /// retained. Returns false if a session opened before `op` has that number on record, because a
    /// session executes each number once.
    fn has_forgotten(&self, number: u64, op: u64) -> bool {
        let known = |executed: &Executed| executed.number == number && executed.session < op;
        op <= self.forgotten && !self.executed.iter().any(known)
    }
}

impl Sessions {
    pub(in crate::oracle) fn new(init: &GroupInit) -> Self {
        Self {
            sessions_max: init.sessions_max as usize,
            open: SortedMap::new(),
            by_use: SortedSet::new(),
            clients: SortedMap::new(),
            compared: Compared::default(),
        }
    }

    /// Records the command at position `index` of the newly committed entry `op`. Returns true if
    /// it is executed there.
    pub(in crate::oracle) fn commit(&mut self, op: u64, index: usize, command: CommandId) -> bool {
        let CommandId { client, session, number } = command;
        let executes = match self.open.get(&client) {
            None => number == 0,
            Some(open) => number > 0 && open.id == session && number == open.last + 1,
        };
        if !executes {
            return false;
        }
        self.touch(op, index, client, number);
        let asked = self.clients.entry(client).or_default();
        if asked.executed.len() >= COMMANDS_KEPT
            && let Some(oldest) = asked.executed.pop_front()
        {
            asked.forgotten = oldest.op;
        }
        let session = if number == 0 { op } else { session };
        asked.executed.push_back(Executed { number, session, op, outcome: None });
        true
    }

    /// Marks a session as used, or opens it. A full table evicts the least recently used session.
    fn touch(&mut self, op: u64, index: usize, client: u128, number: u64) {
        if let Some(session) = self.open.get_mut(&client) {
            self.by_use.remove(&(session.used.0, session.used.1, client));
            (session.last, session.used) = (number, (op, index));
        } else {
            if self.open.len() >= self.sessions_max
                && let Some((_, _, oldest)) = self.by_use.pop_first()
            {
                self.open.remove(&oldest);
            }
            self.open.insert(client, Session { id: op, last: 0, used: (op, index) });
        }
        self.by_use.insert((op, index, client));
    }

    /// Checks a reply. `commit` is the highest committed op.
    pub(in crate::oracle) fn reply(&mut self, reply: &Reply, commit: u64) -> Result<(), Broken> {
        let Answer::Committed { op, outcome } = &reply.answer else { return Ok(()) };
        let op = op.get();
        let number = reply.number.get();
        self.compared.reply_only_committed += 1;
        if op > commit {
            let what = format!(
                "expected replies only for committed ops, but client {} got one for op {op} while the \
                 commit is at op {commit}",
                reply.client
            );
            return Err(Broken::new("ReplyOnlyCommitted", what));
        }
        // Replies to admin requests use client 0, which has no session.
        if reply.client.get() == 0 {
            return Ok(());
        }
        let asked = self.clients.get_mut(&reply.client.get());
        // A primary that was paused for long may send a very old reply.
        if asked.as_ref().is_some_and(|asked| asked.has_forgotten(number, op)) {
            return Ok(());
        }
        let of_number = |executed: &&mut Executed| executed.number == number && executed.op <= op;
        let executed = asked.and_then(|asked| asked.executed.iter_mut().rev().find(of_number));
        if matches!(outcome, Outcome::Evicted | Outcome::OutOfOrder { .. }) {
            self.compared.evict_deterministic += 1;
            return match executed {
                Some(executed) if executed.op == op => {
                    let what = format!(
                        "expected client {} to get the result of request {number}, which op {op} \
                         executed, but it got {outcome}",
                        reply.client
                    );
                    Err(Broken::new("EvictDeterministic", what))
                }
                _ => Ok(()),
            };
        }
        let Some(asked) = executed else {
            let what = format!(
                "expected replies only for executed requests, but client {} was told that request \
                 {number} ran at op {op}, and no committed entry executes it",
                reply.client
            );
            return Err(Broken::new("ReplyOnlyCommitted", what));
        };
        self.compared.apply_once += 1;
        if asked.op != op {
            let what = format!(
                "expected request {number} of client {} to be executed only at op {}, but a reply names \
                 op {op}",
                reply.client, asked.op
            );
            return Err(Broken::new("ApplyOnce", what));
        }
        let Some(first) = &asked.outcome else {
            asked.outcome = Some(outcome.clone());
            return Ok(());
        };
        self.compared.same_reply += 1;
        if first != outcome {
            let first = summary::outcome(first);
            let outcome = summary::outcome(outcome);
            let what = format!(
                "expected the same reply to each retry of request {number} of client {}, but it got \
                 {first} and then {outcome}",
                reply.client
            );
            return Err(Broken::new("SameReply", what));
        }
        Ok(())
    }
}

/// Number of commands retained per client. A client has one request pending at a time, so a reply
/// is for a recent command unless its primary was paused.
const COMMANDS_KEPT: usize = 256;
