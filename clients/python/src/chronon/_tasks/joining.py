"""Prepares the topic and the consumer group of a worker."""

import os
import secrets
import socket
from collections.abc import Callable
from typing import TypeVar

from .._core.cluster import log
from .._sync.client import Chronon
from ..errors import ConflictError, InvalidRequestError, NotFoundError
from .declarations import GroupSettings
from .envelope import GROUP

T = TypeVar("T")

# Workers of two versions that start together may each change the group's settings.
GROUP_UPDATES_MAX = 3
# The whole name has at most 128 bytes.
_HOST_CHARACTERS_MAX = 80


def worker_name(digest: str | None = None) -> str:
    # Containers may share their host name and their pid.
    name = f"{socket.gethostname()[:_HOST_CHARACTERS_MAX]}:{os.getpid()}:{secrets.token_hex(3)}"
    return name if digest is None else f"{name}#{digest}"


def join(client: Chronon, topic: str, settings: GroupSettings, attempt: Callable[[], T]) -> T:
    """Calls `attempt`, which subscribes or claims. Only a refusal leads to a change, which needs a right."""
    try:
        client.groups.list(topic)
    except NotFoundError:
        client.topics.create(topic)
    for _ in range(GROUP_UPDATES_MAX):
        try:
            return attempt()
        except (ConflictError, InvalidRequestError) as refusal:
            try:
                client.groups.update(topic, GROUP, **settings)
            except NotFoundError as cause:
                raise refusal from cause
            log.info("changed the settings of consumer group %r to %s", GROUP, settings)
    return attempt()
