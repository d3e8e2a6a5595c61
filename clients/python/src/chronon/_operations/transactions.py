"""Acknowledges deliveries and publishes events atomically."""

from collections.abc import Iterable

from .._core.answers import about, results
from .._core.delivery import BaseDelivery
from .._core.exact_json import dumps
from .._core.requests import Operation, Request
from .._core.values import Fields, path
from ..models import NewEvent, Receipt
from .batch import event_fields
from .events import receipt


def transact(
    *, acks: Iterable[BaseDelivery] = (), events: Iterable[tuple[str, NewEvent]] = ()
) -> Operation[list[Receipt]]:
    """Acknowledges deliveries and publishes `(topic, event)` pairs, all or none.

    The deliveries are no longer renewed. After an error their consumer fails them, even if you catch it.
    `LeaseLostError` with `maybe_applied` means that an attempt whose answer was lost may have committed.
    If it has not, the deliveries come again, so do not publish the events in another way.
    """
    deliveries = list(acks)
    if not all(isinstance(delivery, BaseDelivery) for delivery in deliveries):
        raise TypeError("acks= takes the deliveries of a consumer")
    for delivery in deliveries:
        delivery._lease.begin_settlement()
        delivery._lease.transaction_error = None
    try:
        pairs = list(events)
        rows = list(map(_fields, pairs))
        is_own = results([about(topic=row["topic"], id=row["id"]) for row in rows])
        body = {"acks": [each.delivery_id for each in deliveries], "events": rows}
        answer = yield Request(
            "POST", path("transactions"), dumps(body), awaits_token=bool(deliveries), is_own=is_own
        )
    except Exception as error:
        for delivery in deliveries:
            delivery._lease.transaction_error = error
        raise
    return [receipt(row, event.id is None) for row, (_, event) in zip(answer["results"], pairs, strict=True)]


def _fields(pair: object) -> Fields:
    match pair:
        case (str() as topic, NewEvent() as event):
            return event_fields(event) | {"topic": topic}
    raise TypeError('events= takes pairs such as ("invoices", NewEvent(payload))')
