"""Exceptions. An argument that the client itself refuses raises `TypeError` or `ValueError`."""

from typing import Literal

from ._core.spans import seconds_of
from ._core.values import Span
from .models import Receipt, State


class ChrononError(Exception):
    """A call has failed. Match on the subclass or on `code`, because the message may change."""

    code: str
    """The server's code, or `connection`, `timeout`, `tls`, `bad_response`, `batch`, `cancelled`,
    `duplicate` or `partial`."""
    status: int | None = None
    """The HTTP status, if a node has answered."""
    field: str | None = None
    """The field at fault, under its name in the HTTP API."""
    retry: Literal["never", "later", "elsewhere"] = "never"
    retry_after: float | None = None
    """The wait that the node has asked for, in seconds."""
    maybe_applied: bool = False
    """True if an attempt of this call may have taken effect."""
    event_id: str | None = None
    """The id of a failed publish. Publishing again with this id is safe."""

    def __init__(self, message: str, code: str = "unknown") -> None:
        super().__init__(message)
        self.code = code


class InvalidRequestError(ChrononError):
    """The request is malformed or too large."""


class AuthenticationError(ChrononError):
    """The token is missing, unknown, expired or revoked."""


class PermissionDeniedError(ChrononError):
    """The caller lacks a right."""


class NotFoundError(ChrononError):
    """The topic, event, group, endpoint, schedule or dead letter does not exist."""


class ConflictError(ChrononError):
    """The request contradicts the current state."""


class NotScheduledError(ConflictError):
    """It is too late to change the event: it has fallen due, has finished or was cancelled."""


class DuplicateCallError(ConflictError):
    """A call will not run, because another call has its id. A true repeat of a call does not raise this."""

    state: State | None = None
    """The state of the call that has the id."""


class LeaseLostError(ConflictError):
    """The delivery is already settled, or its lease has ended."""

    cancelled: bool = False
    """True if the event was cancelled, so that it will not come again."""


class RateLimitError(ChrononError):
    """A quota or a topic's limit was still exceeded at the last retry."""


class UnavailableError(ChrononError):
    """No node completed the call in time. See `maybe_applied`."""


class PartialListError(UnavailableError):
    """An iterator of a client with `allow_partial` has ended, and has left out partitions that are down."""

    unavailable_partitions: list[int]


class TlsError(ChrononError):
    """The client does not trust the certificate of any node."""


class BatchError(ChrononError):
    """Some events of a batch were not confirmed. The others are stored."""

    results: list[Receipt | ChrononError]
    """One entry for each event, in order. An error has the `event_id`."""


class SignatureError(Exception):
    """A webhook request is not authentic, or is too old."""


class GiveUpError(Exception):
    """A task raises this to say "do not retry". Its call becomes a dead letter at once."""


class PostponeError(Exception):
    """A task raises this to run again after `delay`, of at most 365 days. It uses no attempt."""

    def __init__(self, delay: Span) -> None:
        if seconds_of("delay", delay) > seconds_of("delay", "365d"):
            raise ValueError(f"{delay=} must be at most 365 days")
        super().__init__(delay)
        self.delay = delay


class CallFailedError(Exception):
    """A call of a task has ended without success, so it has no result."""

    state: State
    """Such as "dead", "cancelled" or "expired"."""
    stack: str | None = None
    """The stack trace of its last failure, if a node still has it."""


class MissingResultError(Exception):
    """A call has succeeded, but its result was too large or not of its type, or newer ones have displaced it."""
