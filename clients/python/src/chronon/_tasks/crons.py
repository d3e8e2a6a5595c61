"""Keeps the schedules of a topic equal to those that its workers declare.

A declared schedule has the digest of all declarations of its worker, and a worker has that digest in its
name. A schedule belongs to those workers while one of them lives, so two versions never undo each other.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import NamedTuple

from .._core.cluster import log
from .._core.job_options import job_fields
from .._sync.client import Chronon
from ..errors import NotFoundError, PermissionDeniedError
from . import envelope
from .declarations import Declarations
from .envelope import DECLARED_BY, GROUP

_DIGEST_CHARACTERS = 12


class Plan(NamedTuple):
    to_set: list[str]
    to_delete: list[str]


def digest_of(declarations: Declarations) -> str | None:
    crons = {
        name: [*task.cron, job_fields(task.job)] for name, task in declarations.tasks.items() if task.cron
    }
    if not crons:
        return None
    return hashlib.sha256(json.dumps(crons, sort_keys=True).encode()).hexdigest()[:_DIGEST_CHARACTERS]


def plan(declared: set[str], digest: str | None, owners: Mapping[str, str | None], live: set[str]) -> Plan:
    """`owners` has the digest of each stored schedule, or None for one that was made by hand."""
    changes = Plan(sorted(declared - owners.keys()), [])
    for name, owner in owners.items():
        if owner is not None and (owner == digest or owner in live):
            continue
        if name in declared:
            changes.to_set.append(name)
        elif owner is not None:
            changes.to_delete.append(name)
    return changes


class Crons:
    def __init__(self, client: Chronon, topic: str, declarations: Declarations) -> None:
        self.digest = digest_of(declarations)
        self._client = client
        self._topic = topic
        self._tasks = {name: task for name, task in declarations.tasks.items() if task.cron}
        self._seen_digests: set[str] | None = None

    def is_listed(self, worker: str) -> bool:
        """A node accepts a subscription before it has added the worker."""
        return any(each.name == worker for each in self._client.groups.workers(self._topic, GROUP))

    def reconcile(self) -> None:
        """Reads the schedules only if a version of the workers has come or gone since the last time."""
        live = self._live_digests()
        if live == self._seen_digests:
            return
        owners = {each.name: each.meta.get(DECLARED_BY) for each in self._client.schedules.list(self._topic)}
        # A worker is listed before it writes, so this covers the writers of what was read.
        changes = plan(set(self._tasks), self.digest, owners, live | self._live_digests())
        for name in changes.to_set:
            self._change("set", name)
        for name in changes.to_delete:
            self._change("delete", name)
        self._seen_digests = live

    def _live_digests(self) -> set[str]:
        names = [worker.name for worker in self._client.groups.workers(self._topic, GROUP)]
        return {name.rpartition("#")[2] for name in names if "#" in name}

    def _change(self, verb: str, name: str) -> None:
        try:
            self._set(name) if verb == "set" else self._delete(name)
        except PermissionDeniedError as error:
            remedy = f"give this worker's identity the right `schedule` on topic {self._topic!r}"
            error.args = (f"cannot {verb} the schedule {name!r}: {error}; {remedy}",)
            raise

    def _set(self, name: str) -> None:
        task = self._tasks[name]
        assert task.cron is not None and self.digest is not None
        self._client.schedules.set(
            self._topic,
            name,
            {},
            cron=task.cron.expression,
            zone=task.cron.zone,
            overlap=task.cron.overlap,
            meta=envelope.meta_of(name, {}) | {DECLARED_BY: self.digest},
            **task.job,
        )
        log.info("set the schedule %r to %r", name, task.cron.expression)

    def _delete(self, name: str) -> None:
        try:
            self._client.schedules.delete(self._topic, name)
        except NotFoundError:
            # Another worker was faster.
            return
        log.info("deleted the schedule %r, which no worker declares", name)
