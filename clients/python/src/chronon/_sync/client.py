"""The blocking client. Its methods are the functions of `_operations`."""

import ssl
from typing import Self, Unpack

from .._core.cluster import Cluster, Token, Urls
from .._core.forks import PerProcess
from .._core.subscription import ConsumeOptions, Subscription
from .._core.tailing import Tailing
from .._core.values import Time
from .._operations import (
    batch,
    clock,
    dead_letters,
    endpoints,
    events,
    groups,
    limits,
    schedules,
    topics,
    transactions,
)
from .batcher import Batcher
from .consumer import Consumer
from .tail import Tail
from .transport import Resource, Transport, method, paged


class Chronon(Resource):
    """A client of one cluster. Threads may share it, and forked processes may go on using it.

    Args:
        urls: The HTTP addresses of the nodes. The default is `CHRONON_URL`, separated by commas, or
            else "http://127.0.0.1:8080".
        token: A token or JWT, or a function that returns the current one. The default is
            `CHRONON_TOKEN`.
        tls: The CA and the client certificate, as from `ssl.create_default_context(cafile=...)`. The default
            trusts the PEM file `CHRONON_TLS_CA`, or else the public authorities.
        timeout: The seconds to wait for one node.
        retry_for: The seconds during which a call starts further attempts.
        trust_env: False to ignore proxy and certificate variables, such as `HTTPS_PROXY`.
        allow_partial: True to let lists and counters leave out the partitions that are down, instead of
            failing. Their results then have `unavailable_partitions`.
    """

    def __init__(
        self,
        urls: Urls | None = None,
        *,
        token: Token | None = None,
        tls: ssl.SSLContext | None = None,
        timeout: float = 10,
        retry_for: float = 30,
        trust_env: bool = True,
        allow_partial: bool = False,
    ) -> None:
        transport = Transport(Cluster(urls, token, tls, timeout, retry_for, trust_env, allow_partial))
        super().__init__(transport)
        self._batchers: PerProcess[dict[str, Batcher]] = PerProcess(dict)
        self.events = Events(transport)
        self.schedules = Schedules(transport)
        self.topics = Topics(transport)
        self.groups = Groups(transport)
        self.endpoints = Endpoints(transport)
        self.dead_letters = DeadLetters(transport)
        self.clock = Clock(transport)

    publish = method(events.publish)
    publish_batch = method(batch.publish_batch)
    transact = method(transactions.transact)
    webhook = method(events.webhook)

    def consume(
        self, topics: str | list[str] | tuple[str, ...], group: str, **options: Unpack[ConsumeOptions]
    ) -> Consumer:
        """Returns a member of a consumer group. A topic that ends in `*` is a prefix."""
        return Consumer(self._transport, Subscription(topics, group, options))

    def tail(self, topic: str, *, start: Time = "latest", after: str | None = None) -> Tail:
        """Follows events from "latest", "earliest" or a time, or `after` the cursor of another tail."""
        return Tail(self._transport, Tailing(self._transport.cluster, topic, start, after))

    def close(self) -> None:
        """Closes the connections of this process."""
        self._transport.http.close()

    def _batcher(self, topic: str) -> Batcher:
        batchers = self._batchers.get()
        return batchers.get(topic) or batchers.setdefault(topic, Batcher(self._transport, topic))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Events(Resource):
    get = method(events.get)
    list = paged(events.list_events)
    move = method(events.move)
    replace = method(events.replace)
    cancel = method(events.cancel)
    cancel_unfinished = method(events.cancel_unfinished)
    cancel_matching = method(events.cancel_matching)
    outcome = method(events.outcome)


class Schedules(Resource):
    set = method(schedules.set_schedule)
    update = method(schedules.update)
    get = method(schedules.get)
    list = method(schedules.list_schedules)
    runs = method(schedules.runs)
    pause = method(schedules.pause)
    resume = method(schedules.resume)
    trigger = method(schedules.trigger)
    backfill = method(schedules.backfill)
    delete = method(schedules.delete)


class Topics(Resource):
    create = method(topics.create)
    update = method(topics.update)
    get = method(topics.get)
    list = method(topics.list_topics)
    pause = method(topics.pause)
    resume = method(topics.resume)
    delete = method(topics.delete)


class Groups(Resource):
    get = method(groups.get)
    list = method(groups.list_groups)
    update = method(groups.update)
    get_limits = method(limits.of_group)
    set_limits = method(limits.set_of_group)
    workers = method(limits.workers)
    tasks = method(limits.tasks)
    pause = method(groups.pause)
    resume = method(groups.resume)
    delete = method(groups.delete)


class Endpoints(Resource):
    set = method(endpoints.set_endpoint)
    get = method(endpoints.get)
    list = method(endpoints.list_endpoints)
    get_limits = method(limits.of_endpoint)
    set_limits = method(limits.set_of_endpoint)
    delete = method(endpoints.delete)


class DeadLetters(Resource):
    list = paged(dead_letters.list_letters)
    get = method(dead_letters.get)
    redrive = method(dead_letters.redrive)
    discard = method(dead_letters.discard)


class Clock(Resource):
    now = method(clock.now)
    advance = method(clock.advance)
