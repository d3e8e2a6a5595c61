"""Blocking HTTP on the standard library, which needs a third of the processor time of httpx."""

import base64
import selectors
import socket
import ssl
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from urllib.parse import SplitResult, unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from .._core import problems
from .._core.cluster import Cluster
from .._core.wire import Message, Reply, is_event_stream

IDLE_CONNECTIONS_MAX = 32
_CHUNK_BYTES_MAX = 1 << 20
# `select` fails for high file descriptors, and Windows has no `poll`.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Stream:
    """The chunks of an answer that goes on. Its methods raise `ChrononError`."""

    def __init__(self, url: str, link: socket.socket, response: HTTPResponse) -> None:
        self._url = url
        self._link = link
        self._response = response

    def __iter__(self) -> Iterator[bytes]:
        try:
            while chunk := self._response.read1(_CHUNK_BYTES_MAX):
                yield chunk
        except (OSError, HTTPException) as cause:
            raise problems.from_transport(cause, self._url, was_sent=True) from cause

    def interrupt(self) -> None:
        """Ends the iteration from another thread."""
        # The stream may have ended already.
        with suppress(OSError):
            socket.socket.shutdown(self._link, socket.SHUT_RDWR)


class Connections:
    """The connections of one process. Its methods raise `ChrononError`."""

    def __init__(self, cluster: Cluster) -> None:
        self._routes = {url: _Route(url, cluster.tls, cluster.trust_env) for url in cluster.urls}

    def send(self, message: Message) -> Reply:
        route = self._routes[message.url]
        connection = route.take(message.connect_seconds)
        try:
            with _naming_failures(message):
                route.write(connection, message)
                reply = _read(message, connection.getresponse())
        except BaseException:
            connection.close()
            raise
        route.keep(connection)
        return reply

    @contextmanager
    def stream(self, message: Message) -> Iterator[Stream]:
        """Opens a stream of server-sent events, or raises the node's refusal."""
        route = self._routes[message.url]
        connection = route.take(message.connect_seconds)
        link = connection.sock
        try:
            with _naming_failures(message):
                route.write(connection, message)
                response = connection.getresponse()
                if not is_event_stream(response.status, response.getheader("content-type", "")):
                    raise problems.from_reply(_read(message, response))
            with response:
                yield Stream(message.url, link, response)
        finally:
            connection.close()

    def close(self) -> None:
        for route in self._routes.values():
            route.close()


class _Route:
    """The way to one node, with its idle connections."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, trust_env: bool) -> None:
        self._url = url
        self._idle: deque[HTTPConnection] = deque()
        self._node = urlsplit(url)
        self._tls = tls if self._node.scheme == "https" else None
        self._proxy = _proxy_for(self._node) if trust_env else None
        self._prefix = self._node.path
        self._headers: dict[str, str] = {}
        if self._proxy is not None and self._tls is None:
            self._prefix = url
            self._headers = _credentials(self._proxy)

    def take(self, seconds: float) -> HTTPConnection:
        with suppress(IndexError):
            while _is_closed_by_peer(connection := self._idle.pop()):
                connection.close()
            return connection
        return self._connect(seconds)

    def keep(self, connection: HTTPConnection) -> None:
        if connection.sock is None or len(self._idle) >= IDLE_CONNECTIONS_MAX:
            connection.close()
        else:
            self._idle.append(connection)

    def write(self, connection: HTTPConnection, message: Message) -> None:
        connection.sock.settimeout(message.connect_seconds)
        headers = message.headers | self._headers
        connection.request(message.method, self._prefix + message.target, message.body, headers)
        if message.read_seconds != message.connect_seconds:
            connection.sock.settimeout(message.read_seconds)

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def __del__(self) -> None:
        # The default client of `Tasks` is never closed.
        self.close()

    def _connect(self, seconds: float) -> HTTPConnection:
        host, port = _address(self._proxy or self._node)
        if self._tls is None:
            connection = HTTPConnection(host, port, timeout=seconds)
        else:
            connection = HTTPSConnection(host, port, timeout=seconds, context=self._tls)
            if self._proxy is not None:
                connection.set_tunnel(*_address(self._node), headers=_credentials(self._proxy))
        try:
            connection.connect()
        except (OSError, HTTPException) as cause:
            connection.close()
            raise problems.from_transport(cause, self._url, was_sent=False) from cause
        return connection


@contextmanager
def _naming_failures(message: Message) -> Iterator[None]:
    try:
        yield
    except (OSError, HTTPException) as cause:
        raise problems.from_transport(cause, message.url, was_sent=True) from cause


def _read(message: Message, response: HTTPResponse) -> Reply:
    with response:
        headers = {name.lower(): value for name, value in response.headers.raw_items()}
        return Reply(message.url, response.status, headers, response.read())


def _is_closed_by_peer(connection: HTTPConnection) -> bool:
    with _Selector() as selector:
        selector.register(connection.sock, selectors.EVENT_READ)
        return bool(selector.select(0))


def _address(url: SplitResult) -> tuple[str, int]:
    return url.hostname or "", url.port or (443 if url.scheme == "https" else 80)


def _proxy_for(node: SplitResult) -> SplitResult | None:
    proxies = getproxies()
    text = proxies.get(node.scheme) or proxies.get("all")
    if not text or proxy_bypass(node.netloc):
        return None
    proxy = urlsplit(text if "://" in text else f"http://{text}")
    if proxy.scheme != "http":
        remedy = "give it an http:// URL, add the node to NO_PROXY, or give trust_env=False"
        raise ValueError(f"the proxy for {node.netloc} has the scheme {proxy.scheme!r}; {remedy}")
    return proxy


def _credentials(proxy: SplitResult) -> dict[str, str]:
    if proxy.username is None:
        return {}
    pair = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
    return {"proxy-authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}
