"""HTTP for asyncio, on httpx."""

import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, asynccontextmanager, contextmanager

import httpx

from .._core import problems
from .._core.cluster import Cluster
from .._core.wire import Message, Reply, is_event_stream

IDLE_CONNECTIONS_MAX = 32
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)


class Connections:
    """The connections of one event loop. Its methods raise `ChrononError`."""

    def __init__(self, cluster: Cluster) -> None:
        # Loading the root certificates is slow, and plain HTTP needs none.
        verify = cluster.tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # Long polls and tails must not take the connections that settlements need.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=IDLE_CONNECTIONS_MAX)
        self._http = httpx.AsyncClient(verify=verify, trust_env=cluster.trust_env, limits=limits)

    async def send(self, message: Message) -> Reply:
        with _naming_failures(message):
            response = await self._http.send(_request(message))
        return Reply(message.url, response.status_code, response.headers, response.content)

    @asynccontextmanager
    async def stream(self, message: Message) -> AsyncIterator[AsyncIterator[bytes]]:
        """Opens a stream of server-sent events, or raises the node's refusal."""
        with _naming_failures(message):
            async with aclosing(await self._http.send(_request(message), stream=True)) as response:
                status = response.status_code
                if not is_event_stream(status, response.headers.get("content-type", "")):
                    body = await response.aread()
                    raise problems.from_reply(Reply(message.url, status, response.headers, body))
                yield response.aiter_bytes()

    async def aclose(self) -> None:
        await self._http.aclose()


def _request(message: Message) -> httpx.Request:
    timeout = httpx.Timeout(message.connect_seconds, read=message.read_seconds)
    return httpx.Request(
        message.method,
        message.url + message.target,
        headers=message.headers,
        content=message.body,
        extensions={"timeout": timeout.as_dict()},
    )


@contextmanager
def _naming_failures(message: Message) -> Iterator[None]:
    try:
        yield
    except httpx.RequestError as cause:
        reason = TimeoutError("timed out") if isinstance(cause, httpx.TimeoutException) else cause
        was_sent = not isinstance(cause, _NOT_SENT)
        raise problems.from_transport(reason, message.url, was_sent=was_sent) from cause
