//! The things that a task can read and wait for: time, the cluster, the log, zones and memory.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::codec::{self, CodecError};
use chronon_core::node::{AdminRequest, Answer, Freshness};
use chronon_core::types::{Blob, GroupId, NodeId, Op};
use chronon_db::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use chronon_db::catalog::CatalogError;
use chronon_db::events::{EventsAnswer, EventsError};

use super::journal::{Catch, Context, Next, Patience, Step, Value};
use crate::api::{CallId, Item, Membership, Refused, error_text};
use crate::format::blamed_field;
use crate::io::{NodeReply, NodeRequest, ObjectRequest, Zone};
use crate::report::Report;
use crate::router::stall_reason;
use crate::scheduler::{Answered, Failure, Outcome, Statuses};
use crate::shared::Shared;

impl Context<'_> {
    #[track_caller]
    pub(crate) fn now(&mut self) -> Step<Duration> {
        self.once(|shared| shared.now())
    }

    /// Returns this machine's time in milliseconds since the Unix epoch.
    #[track_caller]
    pub(crate) fn wall_ms(&mut self) -> Step<i64> {
        self.once(|shared| shared.scheduler.wall_ms())
    }

    /// Returns true if the local node is the primary of `group`.
    #[track_caller]
    pub(crate) fn leads(&mut self, group: GroupId) -> Step<bool> {
        self.once(|shared| shared.status.leads(group))
    }

    #[track_caller]
    pub(crate) fn report(&mut self, report: Report) -> Step<()> {
        self.once(|shared| shared.scheduler.report(report))
    }

    /// Runs `part`. If it fails, reports that the action will be retried, and returns `None`.
    #[track_caller]
    pub(crate) fn attempt<T>(
        &mut self,
        action: &'static str,
        part: impl FnOnce(&mut Self) -> Step<T>,
    ) -> Step<Option<T>> {
        match part(self).catch()? {
            Ok(value) => Ok(Some(value)),
            Err(error) => self.report(Report::Retrying { action, error }).map(|()| None),
        }
    }

    /// Waits for `span`. Even a zero span lets the broker take other inputs.
    #[track_caller]
    pub(crate) fn sleep(&mut self, span: Duration) -> Step<()> {
        self.wait(|shared, _| Some(shared.now().saturating_add(span)), |_, _| ())
    }

    #[track_caller]
    pub(crate) fn sleep_until(&mut self, at: Duration) -> Step<()> {
        self.wait(|_, _| Some(at), |_, _| ())
    }

    /// Executes a command in the catalog. Returns its op and the application's answer.
    #[track_caller]
    pub(crate) fn execute_in_catalog<A: Decode<()> + Value>(
        &mut self,
        body: impl FnOnce() -> Vec<u8>,
    ) -> Step<Result<(Op, A), Failure>> {
        self.command(self.placement().catalog, || body().into(), codec::decode)
    }

    /// Executes a command in an events group.
    #[track_caller]
    pub(crate) fn execute(
        &mut self,
        group: GroupId,
        body: impl FnOnce() -> Blob,
    ) -> Step<Result<(Op, EventsAnswer), Failure>> {
        self.command(group, body, EventsAnswer::from_body)
    }

    /// Like [`Self::execute`] for a member's claim, but fails as soon as the group counts as stalled.
    #[track_caller]
    pub(crate) fn claim_promptly(
        &mut self,
        group: GroupId,
        membership: &Arc<Membership>,
        body: impl FnOnce() -> Blob,
    ) -> Step<Result<(Op, EventsAnswer), Failure>> {
        self.wait(
            |shared, waiter| {
                shared.prompt_claims.begin(waiter, group, Arc::clone(membership));
                shared.router.command(&mut shared.scheduler, waiter, group, body());
                let is_slow = shared.prompt_claims.slow_groups.contains(&group);
                (!is_slow).then(|| shared.now() + shared.router.stalls.threshold())
            },
            |_, outcome| unless_stalled(group, outcome, EventsAnswer::from_body),
        )
    }

    #[track_caller]
    fn command<A: Value>(
        &mut self,
        group: GroupId,
        body: impl FnOnce() -> Blob,
        decode: Decoder<A>,
    ) -> Step<Result<(Op, A), Failure>> {
        let patience = self.patience;
        self.wait(
            |shared, waiter| {
                shared.router.command(&mut shared.scheduler, waiter, group, body());
                (patience == Patience::Short).then(|| shared.now() + shared.router.stalls.threshold())
            },
            |_, outcome| unless_stalled(group, outcome, decode),
        )
    }

    /// Queries a replica of a group. Returns the op that the answer reflects, and the part
    /// of the answer that `select` takes.
    #[track_caller]
    pub(crate) fn query<T: Value>(
        &mut self,
        (group, freshness): (GroupId, Freshness),
        query: impl FnOnce() -> BuiltinQuery,
        select: impl FnOnce(BuiltinView) -> Result<T, Refused>,
    ) -> Step<(Op, T)> {
        Ok(self.wait(
            |shared, waiter| {
                shared.router.query(&mut shared.scheduler, waiter, group, encoded(&query()), freshness);
                None
            },
            |_, outcome| {
                let (op, view) = decoded(outcome, codec::decode).map_err(|failure| refused(&failure))?;
                select(view).map(|selected| (op, selected))
            },
        )??)
    }

    /// Waits until one of the long polls ends, or until `deadline`.
    #[track_caller]
    pub(crate) fn long_poll_any(
        &mut self,
        polls: &[(GroupId, BuiltinQuery)],
        deadline: Duration,
    ) -> Step<()> {
        let waited = self.wait(
            |Shared { router, scheduler, .. }, waiter| {
                let mut share = |(group, query): &(GroupId, BuiltinQuery)| {
                    router.share_long_poll(scheduler, waiter, *group, encoded(query))
                };
                if let Err(refusal) = polls.iter().try_for_each(&mut share) {
                    scheduler.wake(waiter, Outcome::Answered(Err(Failure::Overloaded(refusal.to_string()))));
                }
                Some(deadline)
            },
            |_, outcome| match outcome {
                Outcome::Answered(Err(failure)) => Err(refused(&failure)),
                _ => Ok(()),
            },
        );
        Ok(waited??)
    }

    /// Fetches every node's status.
    #[track_caller]
    pub(crate) fn statuses(&mut self) -> Step<Statuses> {
        self.wait(
            |shared, waiter| {
                shared.router.statuses(&mut shared.scheduler, waiter);
                None
            },
            |_, outcome| {
                let Outcome::Statuses(statuses) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                statuses
            },
        )
    }

    /// Sends an admin request to a node once. The inner error says why there is no answer.
    #[track_caller]
    pub(crate) fn admin(&mut self, to: NodeId, request: AdminRequest) -> Step<Result<Answer, String>> {
        self.wait(
            |shared, waiter| {
                shared.router.admin(&mut shared.scheduler, waiter, to, request);
                None
            },
            |_, outcome| {
                let Outcome::Admin(answer) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                answer
            },
        )
    }

    /// Sends any request to a node once.
    #[track_caller]
    pub(crate) fn ask(&mut self, to: NodeId, request: NodeRequest) -> Step<NodeReply> {
        let reply = self.wait(
            |shared, waiter| {
                shared.router.ask(&mut shared.scheduler, waiter, to, request);
                None
            },
            |_, outcome| {
                let Outcome::Reply(reply) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                reply
            },
        )?;
        Ok(reply.map_err(Refused::Unavailable)?)
    }

    /// Sends a request to object storage once, which the node must have.
    #[track_caller]
    pub(crate) fn object(&mut self, request: impl FnOnce() -> ObjectRequest) -> Step<Blob> {
        let result = self.wait(
            |shared, waiter| {
                shared.router.objects.request(&mut shared.scheduler, waiter, request());
                None
            },
            |_, outcome| {
                let Outcome::Object(result) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                result
            },
        )?;
        Ok(result.map_err(|reason| Refused::Unavailable(format!("object storage has failed: {reason}")))?)
    }

    #[track_caller]
    pub(crate) fn zone(&mut self, name: &str) -> Step<Zone> {
        self.wait(
            |shared, waiter| {
                shared.zones.load(&mut shared.scheduler, waiter, name);
                None
            },
            |_, outcome| {
                let Outcome::Zone(zone) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                zone
            },
        )
    }

    /// Reserves memory for the call's next item or its reply, if the budget has room now.
    #[track_caller]
    pub(crate) fn try_reserve(&mut self, call: CallId, bytes: usize) -> Step<bool> {
        self.once(|shared| shared.responses.try_reserve(call, bytes))
    }

    /// Waits until the budget may have room for `bytes`, or with 0, until the call's stream may take
    /// another item. Fails if the client has gone.
    #[track_caller]
    pub(crate) fn await_room(&mut self, call: CallId, bytes: usize) -> Step<()> {
        if !self.once(|shared| shared.responses.is_open(call))? {
            return Err(Refused::Unavailable("the client has disconnected".to_owned()).into());
        }
        self.wait(
            |shared, waiter| {
                if bytes == 0 && shared.responses.has_window(call) {
                    shared.scheduler.wake(waiter, Outcome::Woken);
                } else {
                    shared.responses.wait(&mut shared.scheduler, waiter, call, bytes);
                }
                // Other clients may stall meanwhile, and only a new wait evicts them.
                (bytes > 0).then(|| shared.now() + STARVED_RETRY)
            },
            |_, _| (),
        )
    }

    /// Makes a value and reserves its bytes for the call. While the budget has no room, the task
    /// does not hold the value, but makes it again later.
    #[track_caller]
    pub(crate) fn reserved<T: Value>(
        &mut self,
        call: CallId,
        mut make: impl FnMut(&mut Context<'_>) -> Step<(T, usize)>,
    ) -> Step<T> {
        let (_, value) = self.repeat((0, None), |cx, (needed, reserved)| {
            if *needed > 0 {
                cx.await_room(call, *needed)?;
            }
            let (value, bytes) = make(cx)?;
            *needed = bytes.max(1);
            *reserved = cx.try_reserve(call, *needed)?.then_some(value);
            Ok(Next::again_if(reserved.is_none()))
        })?;
        Ok(value.expect("the loop ends only with a value"))
    }

    /// Waits until the call's stream may take another item.
    #[track_caller]
    pub(crate) fn await_window(&mut self, call: CallId) -> Step<()> {
        if self.once(|shared| shared.responses.has_window(call))? {
            return Ok(());
        }
        self.await_room(call, 0)
    }

    /// Adds an item to the call's stream, with the bytes that were reserved for it.
    #[track_caller]
    pub(crate) fn send(&mut self, call: CallId, item: Item) -> Step<()> {
        self.once(|shared| shared.responses.send(&mut shared.scheduler, call, item))
    }

    /// Makes an item of the given size and streams it, as soon as the window and the budget allow.
    #[track_caller]
    pub(crate) fn emit(
        &mut self,
        call: CallId,
        make: impl FnMut(&mut Context<'_>) -> Step<(Item, usize)>,
    ) -> Step<()> {
        self.await_window(call)?;
        let item = self.reserved(call, make)?;
        self.send(call, item)
    }
}

/// Encodes a query for an application.
pub(crate) fn encoded(value: &impl Encode) -> Blob {
    Blob::from(codec::encode(value))
}

/// Converts a failure of the cluster into the error for the client.
pub(crate) fn refused(failure: &Failure) -> Refused {
    match failure {
        Failure::Refused(error) => match codec::decode(error.as_slice()) {
            Ok(BuiltinError::Events(EventsError::NotAMember)) => Refused::NotAMember,
            Ok(
                error @ (BuiltinError::Catalog(CatalogError::UnknownTopic(_))
                | BuiltinError::Events(
                    EventsError::UnknownTopic(_)
                    | EventsError::TopicDeleted(_)
                    | EventsError::UnknownGroup(_)
                    | EventsError::UnknownSchedule(_)
                    | EventsError::UnknownEvent(_),
                )),
            ) => Refused::NotFound(error_text::of_error(&error)),
            Ok(BuiltinError::Events(EventsError::StalePlan(_))) => {
                Refused::Unavailable("the schedule has changed meanwhile; try again".to_owned())
            }
            Ok(error @ BuiltinError::Events(EventsError::NotScheduled(_))) => {
                Refused::not_scheduled(error_text::of_error(&error))
            }
            Ok(error) => Refused::blaming(blamed_field(&error), error_text::of_error(&error)),
            Err(error) => Refused::Unavailable(error.to_string()),
        },
        Failure::TooLong(why) => Refused::invalid(why.clone()),
        Failure::Overloaded(why) => Refused::Overloaded(why.clone()),
        Failure::Unavailable(why) => Refused::Unavailable(why.clone()),
    }
}

pub(super) type Decoder<A> = fn(&[u8]) -> Result<A, CodecError>;

fn unless_stalled<A>(group: GroupId, outcome: Outcome, decode: Decoder<A>) -> Result<(Op, A), Failure> {
    match outcome {
        Outcome::Woken => Err(Failure::Unavailable(stall_reason(group))),
        answered => decoded(answered, decode),
    }
}

fn decoded<A>(outcome: Outcome, decode: Decoder<A>) -> Result<(Op, A), Failure> {
    let Outcome::Answered(answer) = outcome else { unreachable!("{WRONG_OUTCOME}") };
    decoded_answer(answer, decode)
}

pub(super) fn decoded_answer<A>(answer: Answered, decode: Decoder<A>) -> Result<(Op, A), Failure> {
    let (op, body) = answer?;
    let value = decode(body.as_slice()).map_err(|error| Failure::Unavailable(error.to_string()))?;
    Ok((op, value))
}

pub(super) const WRONG_OUTCOME: &str = "each source wakes its waiters with its own kind of outcome";
/// The interval at which a call that waits for the budget checks it again.
const STARVED_RETRY: Duration = Duration::from_millis(250);
