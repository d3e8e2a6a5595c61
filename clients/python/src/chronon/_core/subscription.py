"""The claims of a consumer.

A consumer claims only as many deliveries as it can start at once, so none waits in a buffer.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypedDict, TypeVar

from .._operations.groups import group_options
from ..errors import AuthenticationError, ChrononError, ConflictError, InvalidRequestError
from .answers import about, having, rows
from .cluster import log
from .decoding import UNPARSED
from .delivery import settlement
from .failures import reason_of
from .requests import Operation, Request
from .values import Fields, Span, Time, path, present, strings

D = TypeVar("D")

# A claim is never interrupted, because its deliveries would be lost until their leases end. So this
# is also the time that an idle consumer needs to stop.
POLL_SECONDS = 2
OUTAGE_PAUSE_SECONDS = 1.0
CONCURRENCY_MAX = 1000
# The claims in a row that a node may refuse while the options of a group change, partition by partition.
REFUSALS_MAX = 6
CHANGEABLE_OPTIONS = ("lease", "max_attempts", "backoff", "max_backoff")


class ConsumeOptions(TypedDict, total=False):
    """The options of `consume`. All but the first two must match an existing group at the start."""

    until_idle: bool
    """End once no event is ready, instead of waiting for more."""
    worker: str
    """The name of this member of the group."""
    start: Time
    """The start of a new group: "earliest" (the default), "latest" or a time."""
    lease: Span
    """The time after which an attempt fails, if its consumer has died. The default is 30 s."""
    max_attempts: int
    """The attempts before an event becomes a dead letter. The default is 85, and 0 means no limit."""
    backoff: Span
    max_backoff: Span
    ordered: bool
    """Deliver the events of one key one at a time, in order."""
    filter: Mapping[str, str]
    """Pairs that the meta of an event must have."""


@dataclass(frozen=True)
class Claimed(Generic[D]):
    deliveries: list[D]
    is_idle: bool = False
    """True if the consumer runs `until_idle`, and no event is ready. No deliveries alone do not show that."""
    pause: float = 0
    """The seconds to wait before the next claim."""


class Subscription:
    def __init__(
        self, topics: str | list[str] | tuple[str, ...], group: str, options: ConsumeOptions
    ) -> None:
        given: Fields = dict(options)
        if unknown := given.keys() - ConsumeOptions.__optional_keys__:
            raise TypeError(f"consume() got an unexpected keyword argument {min(unknown)!r}")
        self.until_idle: bool = given.pop("until_idle", False)
        self.is_stopped = False
        worker = given.pop("worker", None)
        self._body: Fields = UNPARSED | present({"worker": worker, "options": group_options(**given)})
        if isinstance(topics, str) and not topics.endswith("*"):
            self._path = path("topics", topics, "groups", group, "claim")
        else:
            self._path = path("groups", group, "claim")
            self._body["topics"] = strings(topics)
        has_prefix = any(topic.endswith("*") for topic in strings(topics))
        self._needs_start_time = has_prefix and given.get("start") == "latest"
        self._topics = strings(topics)
        self._group = group
        self._has_joined = False
        self._refusals = 0

    def claim(self, count: int, build: Callable[[Fields], D]) -> Operation[Claimed[D]]:
        """Claims up to `count` deliveries. Raises only the errors that end the consumer."""
        try:
            if self._needs_start_time:
                yield from self._fix_start_time()
            answer = yield self._request(count)
        except Exception as error:  # noqa: BLE001
            return Claimed([], pause=self._recover(error))
        self._has_joined = True
        self._refusals = 0
        deliveries = []
        for row in answer["deliveries"]:
            try:
                deliveries.append(build(row))
            except (ValueError, TypeError, KeyError) as error:
                yield from fail_undecodable(row, error)
        return Claimed(
            deliveries, is_idle=self.until_idle and not (answer["deliveries"] or answer.get("more"))
        )

    def _request(self, count: int) -> Request:
        # The first claim does not wait, so a refusal of it is about the options at the start.
        wait = POLL_SECONDS if self._has_joined and not self.until_idle else 0
        return Request(
            "POST",
            self._path,
            self._body | {"count": count, "wait": f"{wait}s"},
            wait=wait,
            awaits_token=self._has_joined,
            is_own=rows("deliveries", self._is_own),
            is_abandoned=lambda: self.is_stopped,
        )

    def _is_own(self, row: Any) -> bool:
        if not about(group=self._group)(row):
            return False
        topic = str(row.get("topic"))
        return any(
            topic.startswith(name[:-1]) if name.endswith("*") else topic == name for name in self._topics
        )

    def _recover(self, error: Exception) -> float:
        """Returns the seconds to wait after a failed claim, or raises the error."""
        if self._has_joined and isinstance(error, InvalidRequestError | ConflictError):
            return self._follow_group(error)
        if isinstance(error, AuthenticationError):
            is_survivable = self._has_joined and self.is_stopped
        elif isinstance(error, ChrononError):
            is_survivable = error.retry != "never"
        else:
            # The token function has raised.
            is_survivable = self._has_joined
        if self.until_idle or not is_survivable:
            raise error
        log.warning("cannot claim events: %s", error)
        return 0 if self.is_stopped else OUTAGE_PAUSE_SECONDS

    def _follow_group(self, error: ChrononError) -> float:
        """Handles the refusal of a claim that was valid before, as after a change of the group's options."""
        self._refusals += 1
        if self._refusals > REFUSALS_MAX:
            raise error
        # One refusal may be a race. The options stay while they can, because they create missing groups.
        if self._refusals == 1:
            return 0
        options = self._body["options"]
        if options.keys().isdisjoint(CHANGEABLE_OPTIONS):
            log.warning("cannot claim events: %s", error)
            return OUTAGE_PAUSE_SECONDS
        log.warning("going on with the current options of consumer group %r: %s", self._group, error)
        self._body["options"] = {name: options[name] for name in options if name not in CHANGEABLE_OPTIONS}
        return 0

    def _fix_start_time(self) -> Operation[None]:
        """Replaces "latest", which would skip the first events of a topic that is created later."""
        clock = yield Request(
            "GET", path("clock"), is_own=having("time"), is_abandoned=lambda: self.is_stopped
        )
        self._body["options"]["from"] = clock["time"]
        self._needs_start_time = False


def check_concurrency(concurrency: int) -> None:
    if not 1 <= concurrency <= CONCURRENCY_MAX:
        raise ValueError(f"{concurrency=} must be between 1 and {CONCURRENCY_MAX}")


def fail_undecodable(row: Fields, error: Exception) -> Operation[None]:
    log.error("cannot decode event %r", row.get("id"), exc_info=error)
    try:
        yield settlement(
            row["delivery_id"], "fail", {"reason": f"cannot decode the event: {reason_of(error)}"}
        )
    except ChrononError as refusal:
        log.warning("cannot settle event %r, so its lease will end: %s", row.get("id"), refusal)
