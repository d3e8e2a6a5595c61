"""Reads one HTTP/1.1 response from a socket."""

import socket
from collections.abc import Iterator
from http.client import HTTPException, RemoteDisconnected

_RECEIVE_BYTES_MAX = 1 << 16


class Response:
    """Has its status and headers from the start. Raises `OSError` or `HTTPException`.

    The methods that begin with `on_` are the callbacks of the parser.
    """

    def __init__(self, link: socket.socket) -> None:
        # A module that only declares tasks then loads without this compiled library.
        import httptools

        self.status = 0
        self.headers: dict[str, str] = {}
        self.keeps_alive = False
        self._link = link
        self._chunks: list[bytes] = []
        self._is_complete = False
        self._parser = httptools.HttpResponseParser(self)
        self._refusals = (httptools.HttpParserError, httptools.HttpParserUpgrade)
        while self.status == 0:
            self._receive()

    def __iter__(self) -> Iterator[bytes]:
        """Yields the body as it arrives."""
        while self._chunks or not self._is_complete:
            if self._chunks:
                chunk = b"".join(self._chunks)
                self._chunks.clear()
                yield chunk
            else:
                self._receive()

    def on_message_begin(self) -> None:
        if self._is_complete:
            raise HTTPException("one request has got two responses")
        self.headers.clear()

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.decode("latin-1").lower()] = value.decode("latin-1")

    def on_headers_complete(self) -> None:
        # A proxy may send interim responses first.
        if (status := self._parser.get_status_code()) >= 200:
            self.status = status
            self.keeps_alive = self._parser.should_keep_alive()

    def on_body(self, body: bytes) -> None:
        self._chunks.append(body)

    def on_message_complete(self) -> None:
        self._is_complete = self.status != 0

    def _receive(self) -> None:
        if data := self._link.recv(_RECEIVE_BYTES_MAX):
            try:
                self._parser.feed_data(data)
            except self._refusals as cause:
                raise HTTPException(f"the response is not HTTP: {cause}") from cause
        elif self.status != 0 and self.headers.keys().isdisjoint(("content-length", "transfer-encoding")):
            self._is_complete = True
        else:
            raise RemoteDisconnected("the connection was closed")
