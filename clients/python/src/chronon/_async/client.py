"""The asyncio client. Its methods are the functions of `_operations`."""

import ssl
from typing import Self, Unpack

from .._core.cluster import Cluster, Token, Urls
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
from .consumer import AsyncConsumer
from .tail import AsyncTail
from .transport import Resource, Transport, method, paged


class AsyncChronon(Resource):
    """A client of one cluster, for one event loop. It takes the arguments of `Chronon`."""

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
        self.events = AsyncEvents(transport)
        self.schedules = AsyncSchedules(transport)
        self.topics = AsyncTopics(transport)
        self.groups = AsyncGroups(transport)
        self.endpoints = AsyncEndpoints(transport)
        self.dead_letters = AsyncDeadLetters(transport)
        self.clock = AsyncClock(transport)

    publish = method(events.publish)
    publish_batch = method(batch.publish_batch)
    transact = method(transactions.transact)
    webhook = method(events.webhook)

    def consume(
        self, topics: str | list[str] | tuple[str, ...], group: str, **options: Unpack[ConsumeOptions]
    ) -> AsyncConsumer:
        """Returns a member of a consumer group. A topic that ends in `*` is a prefix."""
        return AsyncConsumer(self._transport, Subscription(topics, group, options))

    def tail(self, topic: str, *, start: Time = "latest", after: str | None = None) -> AsyncTail:
        """Follows events from "latest", "earliest" or a time, or `after` the cursor of another tail."""
        return AsyncTail(self._transport, Tailing(self._transport.cluster, topic, start, after))

    async def aclose(self) -> None:
        """Closes the connections of this process."""
        await self._transport.http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class AsyncEvents(Resource):
    get = method(events.get)
    list = paged(events.list_events)
    move = method(events.move)
    replace = method(events.replace)
    cancel = method(events.cancel)
    cancel_unfinished = method(events.cancel_unfinished)
    cancel_matching = method(events.cancel_matching)
    outcome = method(events.outcome)


class AsyncSchedules(Resource):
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


class AsyncTopics(Resource):
    create = method(topics.create)
    update = method(topics.update)
    get = method(topics.get)
    list = method(topics.list_topics)
    pause = method(topics.pause)
    resume = method(topics.resume)
    delete = method(topics.delete)


class AsyncGroups(Resource):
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


class AsyncEndpoints(Resource):
    set = method(endpoints.set_endpoint)
    get = method(endpoints.get)
    list = method(endpoints.list_endpoints)
    get_limits = method(limits.of_endpoint)
    set_limits = method(limits.set_of_endpoint)
    delete = method(endpoints.delete)


class AsyncDeadLetters(Resource):
    list = paged(dead_letters.list_letters)
    get = method(dead_letters.get)
    redrive = method(dead_letters.redrive)
    discard = method(dead_letters.discard)


class AsyncClock(Resource):
    now = method(clock.now)
    advance = method(clock.advance)
