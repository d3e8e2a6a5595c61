"""The forms of a response that a proxy may choose."""

import socket
from http.client import HTTPException

import pytest
from chronon._sync.responses import Response


def read(data):
    near, far = socket.socketpair()
    with near:
        with far:
            far.sendall(data)
        response = Response(near)
        return response.status, b"".join(response), response.keeps_alive


@pytest.mark.parametrize(
    ("data", "keeps_alive"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", True),
        (b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}", False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", True),
        (b"HTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", True),
        (b"HTTP/1.0 200 OK\r\n\r\n{}", False),
    ],
)
def test_a_whole_response_is_read(data, keeps_alive):
    assert read(data) == (200, b"{}", keeps_alive)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"SSH-2.0\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n",
        b"HTTP/1.1 204 OK\r\n\r\n" * 2,
    ],
)
def test_a_cut_or_foreign_response_is_an_error(data):
    with pytest.raises(HTTPException):
        read(data)
