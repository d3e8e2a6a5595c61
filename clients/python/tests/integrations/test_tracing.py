import chronon.opentelemetry
import chronon.sentry
import pytest
import sentry_sdk
from chronon import PostponeError
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter


@pytest.fixture
def enqueue(tasks):
    @tasks.task
    async def charge(is_late: bool):
        raise PostponeError("1h") if is_late else OSError("no bank")

    return lambda: charge.enqueue_many([{"is_late": True}, {"is_late": False}])


def test_a_run_is_a_span_of_its_callers_trace(tasks, enqueue):
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    chronon.opentelemetry.instrument(tasks, provider)
    with provider.get_tracer("test").start_as_current_span("request"):
        enqueue()
    with pytest.raises(OSError):
        tasks.drain()
    request, *runs = exporter.get_finished_spans()
    assert {(run.name, run.parent.span_id) for run in runs} == {("process charge", request.context.span_id)}
    assert [run.status.is_ok for run in runs] == [True, False]


def test_sentry_gets_a_failure_once_with_its_task_and_trace(tasks, enqueue, receiver):
    events = []
    sentry_sdk.init(
        f"{receiver.url.replace('//', '//key@')}/1",
        before_send=lambda event, _: events.append(event),
        auto_enabling_integrations=False,
    )
    chronon.sentry.instrument(tasks)
    try:
        trace_id = sentry_sdk.get_traceparent().partition("-")[0]
        _, call = enqueue()
        sentry_sdk.new_trace()
        with pytest.raises(OSError):
            tasks.drain()
    finally:
        sentry_sdk.get_client().close()
    [event] = events
    assert (event["tags"]["task"], event["tags"]["call"]) == ("charge", call.id)
    assert event["contexts"]["trace"]["trace_id"] == trace_id
