"""Blocking HTTP. `http.client` connects, and httptools parses: httpx would cost more than all else in a call."""

import base64
import select
import socket
import ssl
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import SplitResult, unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from .._core import problems
from .._core.cluster import Cluster
from .._core.wire import Message, Reply, is_event_stream
from .responses import Response

IDLE_CONNECTIONS_MAX = 32


class Stream:
    """The chunks of an answer that goes on. Its methods raise `ChrononError`."""

    def __init__(self, url: str, link: socket.socket, response: Response) -> None:
        self._url = url
        self._link = link
        self._response = response

    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from self._response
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
        link = route.take(message.connect_seconds)
        try:
            response = route.exchange(link, message)
            reply = _read(message, response)
        except BaseException:
            link.close()
            raise
        if response.keeps_alive:
            route.keep(link)
        else:
            link.close()
        return reply

    @contextmanager
    def stream(self, message: Message) -> Iterator[Stream]:
        """Opens a stream of server-sent events, or raises the node's refusal."""
        route = self._routes[message.url]
        with route.take(message.connect_seconds) as link:
            response = route.exchange(link, message)
            if not is_event_stream(response.status, response.headers.get("content-type", "")):
                raise problems.from_reply(_read(message, response))
            yield Stream(message.url, link, response)

    def close(self) -> None:
        for route in self._routes.values():
            route.close()


class _Route:
    """The way to one node, with its idle connections."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, trust_env: bool) -> None:
        self._url = url
        self._idle: deque[socket.socket] = deque()
        self._node = urlsplit(url)
        self._tls = tls if self._node.scheme == "https" else None
        self._proxy = _proxy_for(self._node) if trust_env else None
        self._prefix = self._node.path
        self._headers = {"host": self._node.netloc}
        if self._proxy is not None and self._tls is None:
            self._prefix = url
            self._headers |= _credentials(self._proxy)

    def take(self, seconds: float) -> socket.socket:
        with suppress(IndexError):
            while _is_closed_by_peer(link := self._idle.pop()):
                link.close()
            return link
        return self._connect(seconds)

    def keep(self, link: socket.socket) -> None:
        if len(self._idle) < IDLE_CONNECTIONS_MAX:
            self._idle.append(link)
        else:
            link.close()

    def exchange(self, link: socket.socket, message: Message) -> Response:
        """The target is percent-encoded and the token is checked, so neither can break a line."""
        body = message.body or b""
        headers = self._headers | message.headers
        if message.method != "GET":
            headers["content-length"] = str(len(body))
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        head = f"{message.method} {self._prefix}{message.target} HTTP/1.1\r\n{fields}\r\n"
        try:
            _set_timeout(link, message.connect_seconds)
            # A node may refuse a large body before it has read all, and its answer then says why.
            with suppress(BrokenPipeError, ConnectionResetError):
                link.sendall(head.encode("ascii") + body)
            _set_timeout(link, message.read_seconds)
            return Response(link)
        except (OSError, HTTPException) as cause:
            raise problems.from_transport(cause, self._url, was_sent=True) from cause

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def __del__(self) -> None:
        # The default client of `Tasks` is never closed.
        self.close()

    def _connect(self, seconds: float) -> socket.socket:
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
        link: socket.socket = connection.sock
        return link


def _set_timeout(link: socket.socket, seconds: float | None) -> None:
    # Each change is a system call.
    if link.gettimeout() != seconds:
        link.settimeout(seconds)


def _read(message: Message, response: Response) -> Reply:
    try:
        return Reply(message.url, response.status, response.headers, b"".join(response))
    except (OSError, HTTPException) as cause:
        raise problems.from_transport(cause, message.url, was_sent=True) from cause


def _is_closed_by_peer(link: socket.socket) -> bool:
    # `select` fails for high file descriptors, and Windows has no `poll`.
    if not hasattr(select, "poll"):
        return bool(select.select([link], [], [], 0)[0])
    poller = select.poll()
    poller.register(link, select.POLLIN)
    return bool(poller.poll(0))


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
