"""Reports the failures of tasks to Sentry, and carries its traces from a caller into its task."""

from collections.abc import Iterator
from contextlib import contextmanager

import sentry_sdk

from ._sync.consumer import Delivery
from ._tasks.registry import Tasks
from .errors import PostponeError

__all__ = ["instrument"]


def instrument(tasks: Tasks) -> None:
    """Gives each attempt a scope and a span, with the tags `task`, `call` and `attempt`."""
    tasks.on_enqueue(_add_trace)
    tasks.around_run(_run_in_scope)


def _add_trace(_: str, meta: dict[str, str]) -> None:
    if parent := sentry_sdk.get_traceparent():
        meta["sentry-trace"] = parent
    if baggage := sentry_sdk.get_baggage():
        # OpenTelemetry has the key "baggage".
        meta["sentry-baggage"] = baggage


@contextmanager
def _run_in_scope(name: str, delivery: Delivery) -> Iterator[None]:
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_transaction_name(name, source="task")
        scope.set_tags({"task": name, "call": delivery.id, "attempt": delivery.attempt})
        meta = delivery.meta
        sentry_sdk.continue_trace(
            {"sentry-trace": meta.get("sentry-trace"), "baggage": meta.get("sentry-baggage")}
        )
        attributes = {"sentry.op": "queue.process", "messaging.destination.name": delivery.topic}
        postponement = None
        with sentry_sdk.start_span(name=name, attributes=attributes, parent_span=None):
            try:
                yield
            except PostponeError as error:
                # It would mark the span as failed.
                postponement = error
            except (Exception, SystemExit) as error:
                sentry_sdk.capture_exception(error)
                raise
        if postponement is not None:
            raise postponement
