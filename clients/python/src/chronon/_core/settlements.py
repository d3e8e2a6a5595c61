"""Sends the settlements that a consumer makes for its handlers, several in one request."""

from collections import deque
from dataclasses import dataclass, field, replace

from ..errors import ChrononError, InvalidRequestError, LeaseLostError
from . import problems
from .answers import having, results
from .cluster import log
from .delivery import BaseDelivery, label_of, settlement
from .exact_json import dumps
from .requests import Operation, Request
from .values import Fields, path

BATCH_SETTLEMENTS_MAX = 1000
# A node takes 1 MiB of results and stack traces in one request.
BATCH_REPORT_BYTES_MAX = 512 << 10


@dataclass
class Settlement:
    delivery: BaseDelivery
    action: str
    fields: Fields = field(default_factory=dict)
    report: Fields = field(default_factory=dict)
    """The result or the stack trace. If a node refuses it, the settlement goes without."""
    may_be_stale: bool = False
    """True if a transaction or the program may have ended the delivery already."""


def take_batch(waiting: deque[Settlement]) -> list[Settlement]:
    """Removes as many of the oldest settlements as one request takes."""
    batch: list[Settlement] = []
    size = 0
    while waiting and len(batch) < BATCH_SETTLEMENTS_MAX and size < BATCH_REPORT_BYTES_MAX:
        batch.append(waiting.popleft())
        size += len(dumps(batch[-1].report)) if batch[-1].report else 0
    return batch


def send(batch: list[Settlement]) -> Operation[None]:
    """Logs each refusal, and raises none."""
    for refused, error in (yield from _attempt(batch)):
        if _blames_body(error) and len(batch) > 1:
            # The report of another may be the cause.
            yield from send([refused])
        elif _blames_body(error) and refused.report:
            log.warning(
                "settling %s without its result or stack trace: %s", label_of(refused.delivery), error
            )
            yield from send([replace(refused, report={})])
        else:
            _log_refusal(refused, error)


def _attempt(batch: list[Settlement]) -> Operation[list[tuple[Settlement, Exception]]]:
    refusals: list[tuple[Settlement, Exception]] = []
    pending = list(batch)
    try:
        if len(batch) == 1:
            [only] = batch
            yield settlement(only.delivery.delivery_id, only.action, only.fields | only.report or None)
        else:
            yield _batch_request(pending, refusals)
    except Exception as error:  # noqa: BLE001
        # The token function may raise anything.
        refusals.extend((each, error) for each in pending)
    return refusals


def _batch_request(pending: list[Settlement], refusals: list[tuple[Settlement, Exception]]) -> Request:
    """Returns a request that moves the answered settlements out of `pending`, and retries the others."""

    def body() -> bytes:
        rows = [
            {"delivery_id": each.delivery.delivery_id, "action": each.action} | each.fields | each.report
            for each in pending
        ]
        return dumps({"settlements": rows})

    def review(answer: Fields) -> None:
        transient: list[tuple[Settlement, ChrononError]] = []
        for each, row in zip(pending, answer["results"], strict=True):
            if not row["ok"]:
                error = problems.from_problem(row["problem"])
                if error.retry != "never":
                    transient.append((each, error))
                elif not (request.was_maybe_applied and isinstance(error, LeaseLostError)):
                    refusals.append((each, error))
        pending[:] = [each for each, _ in transient]
        if transient:
            request.body = body()
            raise max((error for _, error in transient), key=lambda error: error.maybe_applied)

    request = Request(
        "POST",
        path("settlements"),
        body(),
        awaits_token=True,
        is_own=lambda answer: results([having("ok")] * len(pending))(answer),
        review=review,
    )
    return request


def _blames_body(error: Exception) -> bool:
    """Returns True if a node or a proxy may take the request without its reports."""
    if isinstance(error, ChrononError) and error.code == "bad_response":
        return error.retry == "never" and not error.maybe_applied
    return isinstance(error, InvalidRequestError)


def _log_refusal(refused: Settlement, error: Exception) -> None:
    label = label_of(refused.delivery)
    if isinstance(error, LeaseLostError) and error.cancelled:
        log.info("%s was cancelled while its handler ran", label)
    elif not (isinstance(error, LeaseLostError) and refused.may_be_stale):
        log.warning("cannot settle %s, so it may be delivered again: %s", label, error)
