"""Runs calls for a test, in the thread and so in the transaction of that test."""

import queue
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any, Self, cast

from .._core.subscription import ConsumeOptions, Subscription
from .._core.values import Fields, Span
from .._operations.groups import group_options
from .._sync.client import Chronon
from .._sync.consumer import Delivery
from .._sync.feed import Feed
from . import policy
from .calls import Calls
from .crons import Crons
from .declarations import Declarations
from .envelope import GROUP
from .joining import declare_tasks, prepare_group, worker_name
from .outbox import relay
from .runner import Runner

# The longest that a node allows. Its clock waits this long for one call.
PATIENCE = "10m"


class Rehearsal:
    """Its `with` block raises the first failure at its end."""

    def __init__(self, client: Chronon, topic: str, declarations: Declarations) -> None:
        self.call_count = 0
        self._client = client
        self._topic = topic
        self._declarations = declarations
        self._settings = policy.group_settings(declarations)
        self._name = worker_name()
        self._failures: list[BaseException] = []
        self._runner = Runner(declarations, self._failures.append)
        self._calls = Calls(client._transport, declarations)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._calls:
            self._runner.close()
        if error is None and self._failures:
            raise self._failures[0]

    def drain(self) -> None:
        """Runs the calls that are due."""
        options = cast(ConsumeOptions, {"until_idle": True, "worker": self._name, **self._settings})
        subscription = Subscription(self._topic, GROUP, options)

        prepare_group(self._client, self._topic, self._settings)
        declare_tasks(self._client, self._topic, self._declarations)
        Crons(self._client, self._topic, self._declarations).reconcile()
        self._relay()
        while not (claimed := self._client._transport.run(subscription.claim(1, lambda row: row))).is_idle:
            self._run_all(claimed.deliveries)

    def advance(self, by: Span) -> None:
        """The clock of a development node stops at each due time, until its subscribers have settled."""
        feed = Feed(
            self._client._transport, self._topic, GROUP, self._name, 1, group_options(**self._settings)
        )
        news: queue.SimpleQueue[Fields | Future[Any] | None] = queue.SimpleQueue()
        with ExitStack() as stack:
            pool = ThreadPoolExecutor(2, "chronon-advance")
            stack.callback(pool.shutdown, wait=False)
            stack.callback(feed.close)
            reading = pool.submit(feed.run, lambda: news.put(None), news.put)
            reading.add_done_callback(news.put)
            advancing = None
            while (item := news.get()) is not reading:
                if isinstance(item, dict):
                    self._run_all([item])
                elif item is not None:
                    item.result()
                    feed.finish()
                elif advancing is None:
                    advancing = pool.submit(self._client.clock.advance, by, patience=PATIENCE)
                    advancing.add_done_callback(news.put)
            reading.result()

    def _run_all(self, rows: list[Fields]) -> None:
        for row in rows:
            if (delivery := self._calls.accept(row)) is not None:
                self._run(delivery)

    def _run(self, delivery: Delivery) -> None:
        self.call_count += 1
        try:
            ending = self._calls.perform(delivery, self._runner.run)
            # The clock goes on after the settlement, so what the call has enqueued must be there by then.
            self._relay()
        except BaseException:
            self._calls.release(delivery)
            raise
        self._calls.settle(delivery, ending)

    def _relay(self) -> None:
        if self._declarations.outbox is not None:
            relay(self._declarations.outbox, self._client._transport, self._topic)
