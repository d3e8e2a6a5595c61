"""Loopback TCP ports that no other test takes, even while their server is down.

A reservation is a UDP socket with the port's number. The kernel grants it to one process, and frees it
when that process ends. The range lies below the ephemeral ports, and above those of the Rust tests.
"""

import errno
import itertools
import secrets
import socket

HOST = "127.0.0.1"
RANGE = range(20_000, 30_000)

# The search never goes back, so a client of a stopped server does not reach the next one.
_positions = itertools.count(secrets.randbelow(len(RANGE)))
_reservations: dict[int, socket.socket] = {}


def reserve_port() -> int:
    """Reserves a port until `release_port`, or until this process ends."""
    for position in itertools.islice(_positions, len(RANGE)):
        port = RANGE[position % len(RANGE)]
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind((HOST, port))
            socket.create_server((HOST, port)).close()
        except OSError as error:
            reservation.close()
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            _reservations[port] = reservation
            return port
    raise OSError(f"no port from {RANGE[0]} to {RANGE[-1]} is free")


def release_port(port: int) -> None:
    _reservations.pop(port).close()
