"""Carries the traces of OpenTelemetry from a caller into its task."""

from collections.abc import Iterator
from contextlib import contextmanager

from opentelemetry import context, propagate, trace

from ._core.failures import reason_of
from ._sync.consumer import Delivery
from ._tasks.registry import Tasks
from .errors import PostponeError

__all__ = ["instrument"]


def instrument(tasks: Tasks, tracer_provider: trace.TracerProvider | None = None) -> None:
    """Gives each attempt a span, whose parent is the span that has enqueued the call."""
    tracer = trace.get_tracer("chronon", tracer_provider=tracer_provider)

    @contextmanager
    def run_in_span(name: str, delivery: Delivery) -> Iterator[None]:
        attributes: dict[str, str | int] = {
            "messaging.system": "chronon",
            "messaging.operation.type": "process",
            "messaging.destination.name": delivery.topic,
            "messaging.message.id": delivery.id,
            "chronon.task": name,
            "chronon.attempt": delivery.attempt,
        }
        # This also gives the task its caller's baggage.
        token = context.attach(propagate.extract(delivery.meta))
        try:
            with tracer.start_as_current_span(
                f"process {name}",
                kind=trace.SpanKind.CONSUMER,
                attributes=attributes,
                record_exception=False,
                set_status_on_exception=False,
            ) as span:
                try:
                    yield
                except PostponeError:
                    raise
                except BaseException as error:
                    span.record_exception(error)
                    span.set_status(trace.StatusCode.ERROR, reason_of(error))
                    raise
        finally:
            context.detach(token)

    tasks.on_enqueue(lambda _, meta: propagate.inject(meta))
    tasks.around_run(run_in_span)
