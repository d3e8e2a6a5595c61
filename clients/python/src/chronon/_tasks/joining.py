"""Prepares the topic and the consumer group of a worker."""

import os
import secrets
import socket

from .._core.cluster import log
from .._core.values import present
from .._operations import groups, limits, topics
from .._sync.client import Chronon
from ..errors import ConflictError, InvalidRequestError, NotFoundError
from .declarations import Declarations, GroupSettings
from .envelope import GROUP

# Workers of two versions that start together may each change the group's settings.
GROUP_UPDATES_MAX = 3
# The whole name has at most 128 bytes.
_HOST_CHARACTERS_MAX = 80


def worker_name(digest: str | None = None) -> str:
    # Containers may share their host name and their pid.
    name = f"{socket.gethostname()[:_HOST_CHARACTERS_MAX]}:{os.getpid()}:{secrets.token_hex(3)}"
    return name if digest is None else f"{name}#{digest}"


def prepare_group(client: Chronon, topic: str, settings: GroupSettings) -> None:
    """Only a refusal leads to a change, so a worker with unchanged settings needs no right to one."""

    def ensure() -> None:
        client._transport.run(
            topics.creating(topic, groups.ensure(topic, GROUP, groups.group_options(**settings)))
        )

    for _ in range(GROUP_UPDATES_MAX):
        try:
            return ensure()
        except (ConflictError, InvalidRequestError) as refusal:
            try:
                client.groups.update(topic, GROUP, **settings)
            except NotFoundError as cause:
                raise refusal from cause
            log.info("changed the settings of consumer group %r to %s", GROUP, settings)
    ensure()


def declare_tasks(client: Chronon, topic: str, declarations: Declarations) -> None:
    """Lets the priority and the flow of each task hold for the calls that other programs publish."""
    tasks = []
    for name, task in declarations.tasks.items():
        if options := present({"priority": task.job.get("priority"), "flow": task.job.get("flow")}):
            tasks.append({"name": name, **options})
    client._transport.run(limits.declare_tasks(topic, GROUP, tasks))
