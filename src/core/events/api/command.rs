//! What clients ask of a partition.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::name::{EventName, NameHash};
use crate::events::topic::TopicConfig;
use crate::types::{Blob, Nanos, Op, Timestamp};

/// A consumer, under the name that it gave itself: a new one for each life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct MemberId(pub u128);

/// A command to a group of kind `events`; its body is `codec::encode` of this.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum EventsCommand {
    /// The group has a partition of this topic from now on; of several configurations the one of the latest revision holds.
    Open {
        /// The topic.
        topic: String,
        /// How it is to behave.
        config: TopicConfig,
        /// Which topic of this name: a later one has a higher number.
        id: u32,
    },
    /// Accept events. Each has its own result.
    Publish {
        /// The topic.
        topic: String,
        /// 4,096 at most.
        events: Vec<NewEvent>,
    },
    /// An event that is not due yet is never to be.
    Cancel {
        /// The topic.
        topic: String,
        /// Which event.
        event: EventName,
    },
    /// An event that is not due yet is due then.
    Reschedule {
        /// The topic.
        topic: String,
        /// Which event.
        event: EventName,
        /// When.
        due: Due,
    },
    /// There is to be a recurring schedule. One of this name is changed, and takes back what it has planned.
    Recur {
        /// The topic.
        topic: String,
        /// Its name.
        schedule: String,
        /// Which instants it means.
        rule: Rule,
        /// What is published at each; its name and its time are those of the occurrence.
        event: NewEvent,
    },
    /// The next occurrences of a schedule that wants a plan.
    Occur {
        /// The topic.
        topic: String,
        /// The schedule.
        schedule: String,
        /// As it is: a plan for another revision is refused.
        revision: Op,
        /// The plan goes on behind this time, in milliseconds since the Unix epoch: up to here was planned before.
        after_ms: i64,
        /// Up to this; [`i64::MAX`] when there are no more.
        until_ms: i64,
        /// An event each, 64 at most.
        events: Vec<NewEvent>,
    },
    /// A schedule is to pause, and takes back what it has planned; or to go on from now.
    Pause {
        /// The topic.
        topic: String,
        /// The schedule.
        schedule: String,
        /// Whether it pauses.
        pauses: bool,
    },
    /// There is to be no such schedule. It takes back what it has planned.
    Forget {
        /// The topic.
        topic: String,
        /// The schedule.
        schedule: String,
    },
    /// Make a consumer group; one that there is already is to have been made with these options.
    MakeGroup {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// How it behaves.
        options: GroupOptions,
    },
    /// A member of a consumer group, which is made if there is none. A member that is one already goes on, with what it has.
    Attach {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// How the consumer group behaves, if it is made now.
        options: GroupOptions,
        /// Nothing is done if it was made with other options.
        insists: bool,
        /// The member.
        member: MemberId,
        /// So many deliveries at most may be open with it; it is granted nothing more while that is 0.
        credits: u32,
        /// It is a member for so long after its last command, from a second to an hour.
        lease: Nanos,
    },
    /// A member that asks for each of its deliveries takes what is buffered now. It is attached by that, without credits.
    Claim {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// How the consumer group behaves, if it is made now.
        options: GroupOptions,
        /// Nothing is done if it was made with other options.
        insists: bool,
        /// The member.
        member: MemberId,
        /// So many at most, from 1 to 1,000, beside those that are open with it.
        count: u32,
        /// As in [`EventsCommand::Attach`].
        lease: Nanos,
    },
    /// How deliveries ended; and with none, that the member is still there.
    Settle {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The member.
        member: MemberId,
        /// 4,096 at most.
        settlements: Vec<Settlement>,
        /// The answer tells what was granted to the member later than this.
        after: Option<GrantId>,
    },
    /// It is a member no more: what is open with it goes to others, or to it in its next life.
    Detach {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The member.
        member: MemberId,
        /// What was granted to it later than this had not begun.
        begun: GrantId,
    },
    /// Deliver dead letters again: as if they had become ready now, with all their attempts before them.
    Redrive {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// By ready sequence, 4,096 at most.
        letters: Vec<u64>,
    },
    /// Let go of the oldest events that are ready: those that one of the bounds tells to go. What a consumer group has not settled
    /// stays, unless the topic says otherwise.
    Retain {
        /// The topic.
        topic: String,
        /// Ready for longer than this.
        age: Option<Nanos>,
        /// While there are more bytes than this.
        bytes: Option<u64>,
        /// Below this place of the ready sequence.
        below: Option<u64>,
    },
    /// Forget dead letters.
    Discard {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// By ready sequence, 4,096 at most.
        letters: Vec<u64>,
    },
    /// A consumer group is to pause: nothing is granted, and what is open may still be settled. Or it is to go on.
    PauseGroup {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// Whether it pauses.
        pauses: bool,
    },
    /// A consumer group is to begin anew. What is open is over, and its late answers are refused; what lies behind the place is
    /// delivered, once more if need be, with all its attempts before it. Dead letters stay what they are.
    Seek {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// Where it begins.
        to: Start,
    },
    /// A consumer group is to behave otherwise. What is open keeps its time.
    AlterGroup {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// How.
        change: GroupChange,
    },
    /// There is to be no such consumer group: its deliveries are over, and its dead letters go. What nobody else has settled waits
    /// for a group that comes later, as what becomes ready without one does.
    DeleteGroup {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// Although it has members.
        force: bool,
    },
    /// The topic is no more: its events, timers, recurring schedules and consumer groups end. The same topic is never opened again.
    Close {
        /// The topic.
        topic: String,
        /// Which topic of this name.
        id: u32,
    },
    /// Accept events of a backup, which have come some way before. Each has its own result.
    Restore {
        /// The topic.
        topic: String,
        /// 4,096 at most.
        events: Vec<RestoredEvent>,
    },
    /// Accept events from a partition of another topic, each of them once for ever.
    Forward {
        /// The topic.
        topic: String,
        /// Where they come from.
        source: Source,
        /// Of what lies below this place of the ready sequence there, all that was granted up to this op is over.
        settled: GrantId,
        /// 4,096 at most.
        events: Vec<Forwarded>,
    },
    /// Names of a backup are taken again for as long as they would have been, although there is nothing else of their events any more.
    Remember {
        /// The topic.
        topic: String,
        /// 4,096 at most.
        names: Vec<PastName>,
    },
    /// The log has events once more, which stay what they are: what lies before them in the log is needed no more. And events that have
    /// ended, and are kept for consumer groups that come later, are kept no longer.
    Carry {
        /// The topic.
        topic: String,
        /// Which topic of this name.
        id: u32,
        /// 4,096 at most.
        events: Vec<Carried>,
        /// By ready sequence, 4,096 at most.
        ended: Vec<u64>,
    },
}

/// Who holds an event whose payload is to lie elsewhere in the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Holder {
    /// A recurring schedule.
    Recurring {
        /// Its number.
        schedule: u32,
        /// The op that made or changed it last.
        revision: Op,
    },
    /// An event that is not due yet.
    Scheduled {
        /// When it is due, in milliseconds since the Unix epoch.
        due_ms: i64,
        /// Its number among all that the partition accepted.
        offset: u64,
    },
    /// An event that is ready.
    Ready {
        /// Its place in the ready sequence.
        seq: u64,
    },
}

/// An event that the log has once more.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Carried {
    /// Who holds it.
    pub holder: Holder,
    /// When it was accepted.
    pub accepted_at: Timestamp,
    /// As it was published.
    pub event: NewEvent,
}

/// Where events come from.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Source {
    /// A partition, under a number that no other one of the cluster has or had.
    pub partition: u32,
    /// The consumer group there whose member forwards them.
    pub group: String,
}

/// An event that was delivered to whoever forwards it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Forwarded {
    /// The delivery: the same event has the same place in the ready sequence of its source.
    pub grant: GrantId,
    /// As it is to be published.
    pub event: NewEvent,
}

/// The name of an event that has ended and is kept no more.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct PastName {
    /// The name.
    pub name: NameHash,
    /// When the event was accepted.
    pub accepted_at: Timestamp,
    /// How it ended.
    pub end: PastEnd,
}

/// How an event ended that is kept no more.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum PastEnd {
    /// All consumer groups had settled it.
    Settled,
    /// Its publisher had taken it back.
    Cancelled,
    /// It was of no use any more, or was let go.
    Expired,
}

/// An event of a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct RestoredEvent {
    /// As it was published.
    pub event: NewEvent,
    /// The consumer groups that are done with it. It is delivered to all others, with all its attempts before it.
    pub endings: Vec<Ending>,
}

/// How a delivery had ended when its event was backed up.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Ending {
    /// The consumer group.
    pub group: String,
    /// What it has instead, if it had given the event up.
    pub dead: Option<DeadLetter>,
}

/// A dead letter.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DeadLetter {
    /// Attempts that were made.
    pub attempts: u32,
    /// When it died.
    pub at: Timestamp,
    /// What was said last.
    pub why: String,
}

/// An event as its publisher tells it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct NewEvent {
    /// Its name.
    pub name: EventName,
    /// What is not to overtake what: of an ordered consumer group, events with one key are delivered one after the other.
    pub ordering_key: String,
    /// When it is due.
    pub due: Due,
    /// From when on it is of no use and delivered no more.
    pub expires: Option<Expires>,
    /// For its consumers.
    pub payload: Blob,
    /// For its consumers.
    pub meta: Vec<(String, String)>,
    /// It is accepted although its name is known.
    pub allow_duplicate: bool,
}

/// When an event is due, in consensus time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Due {
    /// Then, in milliseconds since the Unix epoch; in the past it means at once.
    At(i64),
    /// So many milliseconds after it was accepted.
    In(u64),
}

/// When an event is of no use any more, in consensus time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Expires {
    /// Then, in milliseconds since the Unix epoch.
    At(i64),
    /// So many milliseconds after it is due.
    After(u64),
}

/// Which instants a recurring schedule means.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Rule {
    /// Those of a cron expression, in the local time of a zone. What these mean is worked out by whoever plans.
    Cron {
        /// The expression.
        expression: String,
        /// The zone's name in the IANA database.
        zone: String,
    },
    /// The multiples of a span since the Unix epoch.
    Every {
        /// The span, in milliseconds.
        ms: u64,
    },
}

/// How a consumer group behaves. It is given when the group is made; mode, start and filter stay.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GroupOptions {
    /// What may overtake what.
    pub mode: Mode,
    /// What it begins with.
    pub start: Start,
    /// A delivery that is not settled for so long has failed.
    pub ack_timeout: Nanos,
    /// A delivery is tried so often; 0 is without end.
    pub attempts_max: u32,
    /// How long a delivery rests after its first failure; twice as long after each further one.
    pub rest: Nanos,
    /// It rests no longer than this.
    pub rest_max: Nanos,
    /// It is for events whose meta has all of these, by key. States hold no meta: whoever delivers leaves the others out, and
    /// acknowledges them.
    pub filter: Vec<(String, String)>,
}

impl GroupOptions {
    /// What `wanted` has otherwise, in words; where a group begins is not looked at.
    pub(in crate::events) fn others(&self, wanted: &Self) -> Vec<String> {
        let Self { mode, start: _, ack_timeout, attempts_max, rest, rest_max, filter } = self;
        let mut others = Vec::new();
        let mut compare = |what: &str, is: &dyn fmt::Debug, wanted: &dyn fmt::Debug, is_same: bool| {
            if !is_same {
                others.push(format!("{what} {is:?} and not {wanted:?}"));
            }
        };
        let ms = |span: Nanos| span.as_nanos() / 1_000_000;
        compare("mode", mode, &wanted.mode, *mode == wanted.mode);
        compare("filter", filter, &wanted.filter, *filter == wanted.filter);
        let counts = [
            ("attempts", u64::from(*attempts_max), u64::from(wanted.attempts_max)),
            ("ack timeout in ms", ms(*ack_timeout), ms(wanted.ack_timeout)),
            ("back-off in ms", ms(*rest), ms(wanted.rest)),
            ("longest back-off in ms", ms(*rest_max), ms(wanted.rest_max)),
        ];
        for (what, is, wanted) in counts {
            compare(what, &is, &wanted, is == wanted);
        }
        others
    }

    /// Whether the group is for an event.
    pub fn want(&self, event: &NewEvent) -> bool {
        self.filter.iter().all(|wanted| event.meta.contains(wanted))
    }
}

/// How a consumer group is to behave otherwise; what is not said stays as it is.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GroupChange {
    /// As in [`GroupOptions`].
    pub ack_timeout: Option<Nanos>,
    /// As in [`GroupOptions`].
    pub attempts_max: Option<u32>,
    /// As in [`GroupOptions`].
    pub rest: Option<Nanos>,
    /// As in [`GroupOptions`].
    pub rest_max: Option<Nanos>,
}

/// What may overtake what.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Mode {
    /// Anything anything: a queue.
    Shared,
    /// Of one ordering key, one delivery is open at a time; one that failed holds its key up until it was settled or is dead.
    Ordered,
}

/// What a consumer group begins with.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Start {
    /// The oldest event that is still kept.
    Earliest,
    /// What becomes ready from now on.
    Latest,
    /// This place of the ready sequence, or the oldest event that is still kept, if that is later.
    At(u64),
    /// What is ready since this time, or first after it.
    Since(Timestamp),
}

/// How one delivery ended.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Settlement {
    /// Which event, by its place in the ready sequence.
    pub seq: u64,
    /// Which attempt: another one than the last is refused.
    pub attempt: u32,
    /// The op that granted it: after a redrive attempts count anew.
    pub granted: Op,
    /// How it ended.
    pub disposition: Disposition,
}

/// How a delivery ended.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Disposition {
    /// It was processed.
    Ack,
    /// It failed, and is to be tried again: after its rest, or after this.
    Nack {
        /// Instead of what the group's options say.
        rest: Option<Nanos>,
        /// In the consumer's words.
        why: String,
    },
    /// It is never to be tried again.
    Term {
        /// In the consumer's words.
        why: String,
    },
    /// It goes on: its time begins anew.
    InProgress,
    /// It had not begun: anybody may have it, and no attempt is spent.
    Release,
}

/// Where a grant stands among all of a member: by the op that made it, and the ready sequence.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GrantId {
    /// The op.
    pub op: Op,
    /// The event's place in the ready sequence.
    pub seq: u64,
}

/// Where the log has an event as it was published: states hold no payloads.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Stored {
    /// The entry.
    pub op: Op,
    /// The command's place in it.
    pub index: u32,
    /// The event's place in the command.
    pub item: u32,
}
