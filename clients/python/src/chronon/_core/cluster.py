"""Failover and retries.

Calls go to the last node that worked. A call tries each node once without a pause, and then backs
off. A request that is not repeatable is sent again only if it cannot have taken effect.
"""

import logging
import os
import random
import re
import ssl
import time
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, TypeAlias, TypeVar
from urllib.parse import urlencode

import httpx

from ..errors import AuthenticationError, ChrononError, TlsError
from . import problems
from .answers import foreign_answer, having
from .exact_json import dumps, loads
from .jobs import Job
from .requests import Operation, Request, drive
from .values import Fields, present, strings
from .wire import Message, Reply

T = TypeVar("T")
Urls: TypeAlias = str | list[str] | tuple[str, ...]
Token: TypeAlias = str | Callable[[], str]
Outcome: TypeAlias = Reply | ChrononError | None
Steps: TypeAlias = Generator[Message | float, Outcome, T]
"""Yields a request to send, or the seconds to sleep."""

log = logging.getLogger("chronon")

BACKOFF_SECONDS_FIRST = 0.1
BACKOFF_SECONDS_MAX = 2.0


class Cluster:
    """The nodes, and the settings of one client."""

    def __init__(
        self,
        urls: Urls | None,
        token: Token | None,
        tls: ssl.SSLContext | None,
        timeout: float,
        retry_for: float,
        trust_env: bool,
        allow_partial: bool,
    ) -> None:
        if urls is None:
            urls = os.environ.get("CHRONON_URL") or "http://127.0.0.1:8080"
        self.urls = [_base_url(url) for each in strings(urls) for url in each.split(",")]
        if not self.urls:
            raise ValueError("give the URL of at least one node")
        if not (timeout > 0 and retry_for >= 0):
            raise ValueError(f"{timeout=} must be positive, and {retry_for=} must not be negative")
        self.timeout, self.retry_for = timeout, retry_for
        self.tls = _tls_context(self.urls, tls, trust_env)
        self.trust_env = trust_env
        self.preferred = 0
        self._allow_partial = allow_partial
        self._token = os.environ.get("CHRONON_TOKEN") if token is None else token
        self.has_token_function = callable(token)

    def steps(self, operation: Operation[T]) -> Steps[T]:
        return drive(operation, self._call)

    def build(self, url: str, request: Request) -> Message:
        headers = {"user-agent": "chronon-python", "content-type": "application/json"}
        if token := (self._token() if callable(self._token) else self._token):
            if not re.fullmatch(r"[!-~]+", token):
                raise ValueError("the token has a blank, a line break or a character outside ASCII")
            headers["authorization"] = f"Bearer {token}"
        if request.is_aggregate:
            headers["chronon-allow-partial"] = "true" if self._allow_partial else "false"
        if request.is_partial:
            headers["chronon-allow-partial"] = "true"
        if request.is_job:
            headers["prefer"] = "respond-async"
        seconds = min(self.timeout, request.timeout_max)
        read_seconds = None if request.wait is None else seconds + request.wait
        body = dumps(request.body) if isinstance(request.body, dict) else request.body
        target = request.path + _query_text(request.query) if request.query else request.path
        return Message(request.method, url, target, headers, body, seconds, read_seconds)

    def _call(self, request: Request) -> Steps[Any]:
        attempts = Attempts(self, request)
        while True:
            request.was_maybe_applied = attempts.maybe_applied
            outcome = yield self.build(attempts.url, request)
            try:
                answer = yield from self._answer(attempts.url, request, outcome)
                if request.review is not None:
                    request.review(answer)
                return answer
            except ChrononError as error:
                if attempts.maybe_applied and type(error) is request.done_if_repeated:
                    return None
                pause = attempts.failed(error)
            yield pause

    def _attempt(self, url: str, request: Request) -> Steps[Any]:
        outcome = yield self.build(url, request)
        return (yield from self._answer(url, request, outcome))

    def _answer(self, url: str, request: Request, outcome: Outcome) -> Steps[Any]:
        answer = _read(outcome)
        if request.is_job and isinstance(outcome, Reply) and outcome.status == 202:
            if not having("id")(answer):
                raise foreign_answer(url, request.path)
            job = Job(answer["id"], partial(self._attempt, url), self.retry_for, self.has_token_function)
            answer = yield from job.result()
        if not request.is_own(answer):
            raise foreign_answer(url, request.path)
        return answer


class Attempts:
    """The retry state of one call."""

    def __init__(self, cluster: Cluster, request: Request) -> None:
        self.maybe_applied = False
        self._cluster, self._request = cluster, request
        self._node = cluster.preferred
        self._deadline = time.monotonic() + min(cluster.retry_for, request.retry_for_max)
        self._backoff = BACKOFF_SECONDS_FIRST
        self._moves = 0
        self._has_renewed_token = False
        self._untrusted: set[int] = set()
        self._not_before: dict[int, float] = {}

    @property
    def url(self) -> str:
        return self._cluster.urls[self._node]

    def failed(self, error: ChrononError) -> float:
        """Returns the seconds to wait before the next attempt, or raises the error."""
        now, nodes = time.monotonic(), len(self._cluster.urls)
        is_token_refused = isinstance(error, AuthenticationError) and self._cluster.has_token_function
        # A node ends a long call halfway if its token expires.
        error.maybe_applied |= is_token_refused and self._request.wait is None
        self.maybe_applied |= error.maybe_applied and self._request.method != "GET"
        error.maybe_applied = self.maybe_applied
        is_unsafe = self.maybe_applied and not self._request.repeatable
        if is_token_refused and not (self._has_renewed_token or is_unsafe):
            self._has_renewed_token = True
            return 0
        retry = "later" if is_token_refused and self._request.awaits_token else error.retry
        self._not_before[self._node] = now + (error.retry_after or 0)
        if isinstance(error, TlsError):
            self._untrusted.add(self._node)
        elif retry == "never":
            raise error
        if retry != "later":
            self._move()
        pause = max(0.0, self._not_before.get(self._node, now) - now)
        if retry == "later" or self._moves % nodes == 0:
            pause += random.uniform(self._backoff / 2, self._backoff)
            self._backoff = min(self._backoff * 2, BACKOFF_SECONDS_MAX)
        is_late = now + pause >= self._deadline
        if is_unsafe or is_late or len(self._untrusted) == nodes or self._request.is_abandoned():
            raise error
        log.debug("retrying on %s in %.2f s: %s", self.url, pause, error)
        return pause

    def _move(self) -> None:
        following = (self._node + 1) % len(self._cluster.urls)
        if self._cluster.preferred == self._node:
            self._cluster.preferred = following
        self._node = following
        self._moves += 1


def _read(outcome: Outcome) -> Any:
    assert outcome is not None
    if isinstance(outcome, ChrononError):
        raise outcome
    if not outcome.is_success:
        raise problems.from_reply(outcome)
    if outcome.status == 204:
        return None
    try:
        return loads(outcome.body)
    except ValueError as cause:
        raise problems.unexpected(outcome) from cause


def _query_text(query: Fields) -> str:
    pairs = {
        name: str(value).lower() if isinstance(value, bool) else value
        for name, value in present(query).items()
    }
    text = urlencode(pairs, doseq=True) if pairs else ""
    return f"?{text}" if text else ""


def _tls_context(urls: list[str], given: ssl.SSLContext | None, trust_env: bool) -> ssl.SSLContext | None:
    if not any(url.startswith("https:") for url in urls):
        if given is not None:
            raise ValueError("tls= is given, but no URL begins with https://")
        return None
    if given is not None:
        return given
    authority = os.environ.get("CHRONON_TLS_CA") if trust_env else None
    if not authority:
        return httpx.create_ssl_context(trust_env=trust_env)
    try:
        return ssl.create_default_context(cafile=authority)
    except OSError as cause:
        raise ValueError(
            f"CHRONON_TLS_CA={authority!r} must name a PEM file of certificates: {cause}"
        ) from cause


def _base_url(text: str) -> str:
    if "@" in text:
        raise ValueError("a node's URL must not have credentials; give token=")
    try:
        url = httpx.URL(text.strip())
    except httpx.InvalidURL as cause:
        raise ValueError(f"{text!r} is not a URL: {cause}") from cause
    if url.scheme not in ("http", "https") or not url.host or url.query or url.fragment:
        raise ValueError(f'{text!r} is not the URL of a node; write it like "http://127.0.0.1:8080"')
    return str(url).rstrip("/")
