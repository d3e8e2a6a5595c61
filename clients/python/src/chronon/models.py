"""The values that calls take and return. Times are in UTC, and spans are strings such as "30s"."""

from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, Literal, TypeVar

from ._core.values import Span, Time

State = Literal[
    "scheduled",
    "ready",
    "buffered",
    "open",
    "resting",
    "dead",
    "processed",
    "skipped",
    "filtered",
    "discarded",
    "dropped",
    "expired",
    "cancelled",
]
CatchUp = Literal["all", "latest", "skip"]
Overlap = Literal["allow", "skip"]
Stage = Literal["scheduled", "waiting", "running"]
_T = TypeVar("_T")


class PartialList(list[_T]):
    """A list that leaves out partitions that are down. Only a client with `allow_partial` returns one."""

    unavailable_partitions: list[int]

    def __init__(self, rows: Iterable[_T] = (), unavailable_partitions: Iterable[int] = ()) -> None:
        super().__init__(rows)
        self.unavailable_partitions = list(unavailable_partitions)


@dataclass(frozen=True)
class NewEvent:
    """An event of a batch or a transaction. The fields are the arguments of `publish`."""

    payload: object = ""
    _: KW_ONLY
    id: str | None = None
    delay: Span | None = None
    at: Time | None = None
    zone: str | None = None
    key: str | None = None
    meta: Mapping[str, str] | None = None
    ttl: Span | None = None
    priority: int | None = None
    flow: str | None = None
    max_attempts: int | None = None
    backoff: Span | None = None
    max_backoff: Span | None = None
    backoff_jitter: int | None = None
    timeout: Span | None = None


@dataclass(frozen=True)
class Receipt:
    """The answer to a publish. A duplicate has stored nothing."""

    topic: str
    id: str
    status: Literal["accepted", "duplicate", "recurring"]
    due: datetime | None
    partition: int | None
    offset: int | None
    replaced: int
    """The number of scheduled events that this one has replaced."""
    cancelled: bool
    """True for a duplicate of a cancelled event, which will not be delivered."""
    partition_key: str | None = None
    """The scope of a webhook's id, if it has one. Other callers name the event with it."""
    unavailable_partitions: list[int] = field(default_factory=list, hash=False)
    """The partitions in which a replacement could not look for the id."""
    state: State | None = None
    """For a repeated call of a task, the state of the call that has its id."""
    differs: bool | None = None
    """For a repeated call of a task, True if that call has another task or other arguments."""


@dataclass(frozen=True, kw_only=True)
class _WithJobOptions:
    """The `JobOptions` of an event. Each is None unless the event has set it."""

    priority: int | None = field(default=None, repr=False, compare=False)
    flow: str | None = field(default=None, repr=False, compare=False)
    max_attempts: int | None = field(default=None, repr=False, compare=False)
    backoff: str | None = field(default=None, repr=False, compare=False)
    max_backoff: str | None = field(default=None, repr=False, compare=False)
    backoff_jitter: int | None = field(default=None, repr=False, compare=False)
    timeout: str | None = field(default=None, repr=False, compare=False)


@dataclass(frozen=True)
class Event(_WithJobOptions):
    """A stored event."""

    topic: str
    id: str
    payload: Any
    """A JSON value, `str` or `bytes`, as it was published."""
    data: bytes = field(repr=False)
    """The exact bytes of the payload."""
    key: str | None
    meta: dict[str, str]
    due: datetime | None
    expires: datetime | None
    partition: int
    offset: int


@dataclass(frozen=True)
class DeadLetter(Event):
    """An event that a consumer group has given up on."""

    letter: str
    """Its name for `get`, `redrive` and `discard`."""
    attempts: int
    reason: str
    died: datetime


@dataclass(frozen=True)
class Attempt:
    """A finished attempt to deliver an event."""

    group: str
    number: int
    at: datetime
    outcome: Literal["succeeded", "failed", "released"]
    status: int | None
    """The HTTP status from a webhook's receiver."""
    reason: str | None
    worker: str | None = None
    """This and the following fields come only from `events.outcome`, for recent attempts."""
    duration_ms: int | None = None
    stack: str | None = field(default=None, repr=False)


@dataclass(frozen=True)
class DeliveryStatus:
    """The state of an event in one consumer group or endpoint."""

    group: str
    state: State
    reason: str | None
    time: datetime | None


@dataclass(frozen=True)
class EventDetail(_WithJobOptions):
    """An event's history. `data` and `payload` are None once the event is no longer retained."""

    topic: str
    id: str
    state: State
    reason: str
    accepted: datetime
    due: datetime | None
    deliveries: list[DeliveryStatus]
    attempts: list[Attempt]
    payload: Any
    data: bytes | None = field(repr=False)
    key: str | None
    meta: dict[str, str]
    partition: int
    offset: int
    unavailable_partitions: list[int] = field(default_factory=list)
    """The partitions that this leaves out, because they are down."""


@dataclass(frozen=True)
class TopicSettings:
    """The settings of a topic. Limits apply to each partition."""

    name: str
    partitions: int
    paused: bool
    dedup_window: str
    strict: bool
    retain_age: str | None
    retain_bytes: int | None
    expire_unsettled: bool
    max_payload_bytes: int
    max_pending: int
    max_retained: int
    max_dedup_ids: int
    max_dead_letters: int


@dataclass(frozen=True)
class Counters:
    """The numbers of a topic's events and deliveries in each state."""

    scheduled: int
    ready: int
    open: int
    resting: int
    dead: int
    lag: int
    retained: int
    retained_bytes: int
    published_total: int
    due_total: int


@dataclass(frozen=True)
class Topic:
    """A topic, with the names of its consumer groups."""

    name: str
    settings: TopicSettings
    counters: Counters
    groups: list[str]
    unavailable_partitions: list[int] = field(default_factory=list)
    """The partitions that this leaves out, because they are down."""


@dataclass(frozen=True)
class Group:
    """A consumer group, summed over its partitions."""

    topic: str
    name: str
    paused: bool
    ordered: bool
    filter: dict[str, str]
    lease: str
    max_attempts: int
    backoff: str
    max_backoff: str
    members: int
    lag: int
    open: int
    resting: int
    dead: int
    expired: int
    unavailable_partitions: list[int] = field(default_factory=list)
    """The partitions that this leaves out, because they are down."""


@dataclass(frozen=True)
class Breaker:
    """The worst circuit breaker among the nodes that post to an endpoint."""

    state: Literal["closed", "half_open", "open"]
    failures: int
    open_ms: int
    node: int


@dataclass(frozen=True)
class Endpoint:
    """A URL or a topic to which a topic's events are pushed."""

    topic: str
    name: str
    target: str
    group: str
    """The consumer group that has its lag, its pause and its dead letters."""
    signed: bool
    forbidden: bool
    """True if the node's allow-list does not cover the target."""
    header_names: list[str]
    ordered: bool
    concurrency: int
    rate: int
    timeout: str
    max_attempts: int
    backoff: str
    max_backoff: str
    breaker_failures: int
    breaker: Breaker | None


@dataclass(frozen=True)
class Schedule(_WithJobOptions):
    """A recurring schedule. Only `get` fills in the fields of its event, which `==` therefore ignores."""

    topic: str
    name: str
    cron: str | None
    every: str | None
    zone: str | None
    paused: bool
    next: list[datetime]
    """Its next few due times. Empty if it is paused or has ended."""
    start: datetime | None
    end: datetime | None
    count: int | None
    jitter: str | None
    catch_up: CatchUp
    grace: str | None
    payload: Any = field(default=None, compare=False)
    key: str | None = field(default=None, compare=False)
    meta: dict[str, str] = field(default_factory=dict, compare=False)
    ttl: str | None = field(default=None, compare=False)
    overlap: Overlap | None = field(default=None, compare=False)


@dataclass(frozen=True)
class Backfill:
    """The numbers of occurrences that a backfill has published and has found."""

    accepted: int
    duplicates: int


@dataclass(frozen=True)
class Redrive:
    """The result of a redrive. `letters` has the first 1,000 that matched."""

    matched: int
    redriven: int
    letters: list[str]


@dataclass(frozen=True)
class Cancellation:
    """The result of a cancel by filter. The last three fields divide the cancelled events by their stage."""

    scanned: int
    matched: int
    cancelled: int
    scheduled: int
    waiting: int
    running: int


@dataclass(frozen=True)
class NamedLimits:
    """The limits of one task or one flow."""

    concurrency: int | None
    rate: str | None


@dataclass(frozen=True)
class Limits:
    """The limits of a consumer group or an endpoint. A rate is a string such as "10/1m"."""

    concurrency: int | None
    rate: str | None
    flow_concurrency: int | None
    flow_rate: str | None
    timeout: str | None
    backoff_jitter: int | None
    max_lost_leases: int | None
    failure_topic: str | None
    tasks: dict[str, NamedLimits] = field(default_factory=dict, hash=False)
    flows: dict[str, NamedLimits] = field(default_factory=dict, hash=False)


@dataclass(frozen=True)
class TaskRuns:
    """The attempts of one task."""

    name: str
    succeeded: int
    failed: int
    mean_ms: int | None
    p95_within_ms: int | None


@dataclass(frozen=True)
class GroupTasks:
    """The tasks that a consumer group has run."""

    waiting_since: datetime | None
    """The due time of the oldest call that waits for a worker."""
    tasks: list[TaskRuns]


@dataclass(frozen=True)
class GroupWorker:
    """A member of a consumer group, with the number of deliveries that it holds."""

    name: str
    open: int


@dataclass(frozen=True)
class Run:
    """An occurrence of a schedule."""

    id: str
    """The id of its event."""
    at: datetime
    status: State


@dataclass(frozen=True)
class Result:
    """The value with which a consumer group has acknowledged an event."""

    group: str
    result: Any
    """A JSON value or `str`. It is `bytes` if it is not text."""


@dataclass(frozen=True)
class DeliveryOutcome:
    """The delivery of an event to one consumer group, with its last attempts."""

    group: str
    status: State
    attempts: list[Attempt]


@dataclass(frozen=True)
class Outcome:
    """The results and the attempts of an event so far."""

    topic: str
    id: str
    status: State
    finished: bool
    """True if the awaited consumer groups have finished with the event."""
    results: list[Result]
    may_lack_results: bool
    """True if newer results may have displaced one of this event."""
    deliveries: list[DeliveryOutcome]
