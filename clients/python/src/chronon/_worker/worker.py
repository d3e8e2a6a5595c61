"""One run of a worker: it subscribes, runs the calls, and looks after the schedules and the outbox."""

import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import Literal

from .._core.cluster import log
from .._core.failures import reason_of
from .._core.values import Fields
from .._operations.groups import group_options
from .._sync.client import Chronon
from .._sync.feed import Feed
from .._tasks import policy
from .._tasks.calls import Calls
from .._tasks.crons import Crons
from .._tasks.declarations import Declarations
from .._tasks.envelope import GROUP
from .._tasks.joining import declare_tasks, prepare_group, worker_name
from .._tasks.outbox import relay
from .._tasks.runner import Runner
from ..errors import ChrononError, InvalidRequestError, PermissionDeniedError
from .children import Children, Loader
from .slots import Slots

CRON_PERIOD_SECONDS = 5.0
# Neither a split nor a restore copies the declarations, and an old worker may have replaced them.
DECLARATION_PERIOD_SECONDS = 30.0
LISTING_PAUSE_SECONDS = 0.1
RELAY_PERIOD_SECONDS = 0.2
RETRY_PAUSE_SECONDS = 2.0
# The time for a node to end the stream, once nothing is open.
FEED_END_SECONDS_MAX = 2.0


class Worker:
    def __init__(
        self, client: Chronon, topic: str, declarations: Declarations, load: Loader | None = None
    ) -> None:
        """With `load`, the calls run in child processes."""
        self._client = client
        self._topic = topic
        self._declarations = declarations
        self._load = load
        self._crons = Crons(client, topic, declarations)
        self._name = worker_name(self._crons.digest)
        self._has_reconciled = False
        self._joined = threading.Event()
        self._stopping = threading.Event()
        self.error: BaseException | None = None
        self._calls: Calls | None = None
        self._slots: Slots | None = None
        self._feed: Feed | None = None
        self._children: Children | None = None
        self.on_failure: Callable[[], object] = lambda: None
        """Called when an error begins to stop the worker."""

    @property
    def status(self) -> Literal["ok", "connecting", "stopping"]:
        if self._stopping.is_set():
            return "stopping"
        return "ok" if self._feed is not None and self._feed.is_connected else "connecting"

    @property
    def running_count(self) -> int:
        return 0 if self._slots is None else self._slots.open_count

    @property
    def has_stuck_calls(self) -> bool:
        return self._slots is not None and self._slots.stuck_count > 0

    def run(self, concurrency: int) -> None:
        """Runs calls until `stop`, or until an error, which it raises once the running calls have ended."""
        transport = self._client._transport
        options = group_options(**policy.group_settings(self._declarations))
        with ExitStack() as stack:
            if self._load is None:
                runner: Runner | Children = Runner(self._declarations)
            else:
                runner = self._children = Children(self._load, concurrency)
            stack.callback(runner.close)
            calls = self._calls = stack.enter_context(Calls(transport, self._declarations))
            slots = self._slots = Slots(
                calls, runner.run, concurrency, self._fail, kills_calls=self._load is not None
            )
            stack.callback(slots.close)
            feed = self._feed = Feed(transport, self._topic, GROUP, self._name, concurrency, options)
            stack.callback(feed.close)
            reader = self._start("feed", lambda: self._receive(feed, calls, slots))
            self._start(
                "crons", lambda: self._repeat("check the schedules", self._reconcile, CRON_PERIOD_SECONDS)
            )
            self._start("declarations", self._keep_declaring)
            if self._declarations.outbox is not None:
                self._start(
                    "relay", lambda: self._repeat("relay the outbox", self._relay, RELAY_PERIOD_SECONDS)
                )

            self._stopping.wait()
            slots.stop()
            feed.finish()
            slots.wait_idle()
            reader.join(FEED_END_SECONDS_MAX)
            slots.wait_idle()
        if self.error is not None:
            raise self.error

    def stop(self) -> None:
        """Takes no more calls, and lets the running ones finish."""
        if self._slots is not None:
            self._slots.stop()
        self._stopping.set()

    def abandon(self) -> None:
        """Gives the running calls back. The process must then exit, or they would run twice at once."""
        if self._calls is not None:
            self._calls.release_all()
        if self._children is not None:
            self._children.close()

    def _fail(self, error: BaseException) -> None:
        if self.error is None:
            self.error = error
            self.stop()
            self.on_failure()

    def _start(self, name: str, job: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                job()
            except BaseException as error:  # noqa: BLE001
                self._fail(error)

        thread = threading.Thread(target=run, name=f"chronon-{name}", daemon=True)
        thread.start()
        return thread

    def _receive(self, feed: Feed, calls: Calls, slots: Slots) -> None:
        def accept(row: Fields) -> None:
            if (delivery := calls.accept(row)) is not None:
                slots.submit(delivery)

        prepare_group(self._client, self._topic, policy.group_settings(self._declarations))
        self._declare()
        feed.run(self._joined.set, accept)

    def _declare(self) -> None:
        try:
            declare_tasks(self._client, self._topic, self._declarations)
        except ChrononError as error:
            log.error("cannot declare the priorities and flows of the tasks: %s", reason_of(error))

    def _keep_declaring(self) -> None:
        while not self._stopping.wait(DECLARATION_PERIOD_SECONDS):
            if self.status == "ok":
                self._declare()

    def _repeat(self, purpose: str, job: Callable[[], None], period: float) -> None:
        pause = 0.0
        while not self._stopping.wait(pause):
            if not self._joined.wait(period):
                continue
            try:
                job()
                pause = period
            except Exception as error:  # noqa: BLE001
                # A driver of a database or the token function may raise anything.
                log.error("cannot %s: %s", purpose, reason_of(error))
                pause = max(period, RETRY_PAUSE_SECONDS)

    def _reconcile(self) -> None:
        try:
            # Other workers would delete the schedules of one that is not listed.
            while not (self._has_reconciled or self._crons.is_listed(self._name)):
                if self._stopping.wait(LISTING_PAUSE_SECONDS):
                    return
            self._crons.reconcile()
        except (InvalidRequestError, PermissionDeniedError) as error:
            if self._has_reconciled:
                raise
            # A deployment must not look healthy without its schedules.
            self._fail(error)
        self._has_reconciled = True

    def _relay(self) -> None:
        outbox = self._declarations.outbox
        assert outbox is not None
        try:
            relay(outbox, self._client._transport, self._topic)
        except Exception:
            outbox.reset()
            raise
