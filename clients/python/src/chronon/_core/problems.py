"""Turns problem documents and transport failures into exceptions."""

import json
import ssl
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime

from .. import errors
from ..errors import ChrononError
from .values import Fields
from .wire import Reply

_CLASSES: dict[str, type[ChrononError]] = {
    "invalid": errors.InvalidRequestError,
    "malformed_json": errors.InvalidRequestError,
    "too_large": errors.InvalidRequestError,
    "unauthenticated": errors.AuthenticationError,
    "denied": errors.PermissionDeniedError,
    "cross_site": errors.PermissionDeniedError,
    "host_not_allowed": errors.PermissionDeniedError,
    "not_found": errors.NotFoundError,
    "conflict": errors.ConflictError,
    "id_in_transaction": errors.ConflictError,
    "not_scheduled": errors.NotScheduledError,
    "lease_lost": errors.LeaseLostError,
    "over_quota": errors.RateLimitError,
    "topic_full": errors.RateLimitError,
    "request_timeout": errors.UnavailableError,
    "overloaded": errors.UnavailableError,
    "unavailable": errors.UnavailableError,
}


def from_problem(problem: Fields) -> ChrononError:
    error = _CLASSES.get(problem["code"], ChrononError)(problem["detail"], problem["code"])
    error.status, error.field, error.retry = problem["status"], problem.get("field"), problem["retry"]
    error.maybe_applied = problem["status"] >= 500
    if problem.get("retry_after_ms") is not None:
        error.retry_after = problem["retry_after_ms"] / 1000
    if isinstance(error, errors.LeaseLostError):
        error.cancelled = bool(problem.get("cancelled"))
    return error


def from_reply(reply: Reply) -> ChrononError:
    try:
        error = from_problem(json.loads(reply.body))
    except (ValueError, KeyError, TypeError):
        error = unexpected(reply)
    if error.retry_after is None:
        error.retry_after = _retry_after(reply.headers.get("retry-after", ""))
    return error


def unexpected(reply: Reply) -> ChrononError:
    """Describes an answer of a proxy, or of a server that is not Chronon."""
    status = reply.status
    text = reply.body[:200].decode(errors="replace")
    message = f"{reply.url} answered {status}, not as Chronon does: {text!r}"
    error = ChrononError(message, "bad_response")
    if status in (408, 502, 503, 504):
        error = errors.UnavailableError(message, "bad_response")
        error.retry = "elsewhere"
    elif status == 429:
        error = errors.RateLimitError(message, "bad_response")
        error.retry = "later"
    error.status, error.maybe_applied = status, status >= 500 or reply.is_success
    return error


def from_transport(cause: Exception, url: str, *, was_sent: bool) -> ChrononError:
    error: ChrononError
    if _is_untrusted(cause):
        error = errors.TlsError(f"{url}: {cause}; give the CA of the nodes in CHRONON_TLS_CA or tls=", "tls")
    else:
        code = "timeout" if isinstance(cause, TimeoutError) else "connection"
        error = errors.UnavailableError(f"no answer from {url}: {str(cause) or type(cause).__name__}", code)
        error.retry, error.maybe_applied = "elsewhere", was_sent
    return error


def closed_stream(url: str) -> ChrononError:
    error = errors.UnavailableError(f"{url} has closed the stream", "connection")
    error.retry = "elsewhere"
    return error


def _is_untrusted(error: BaseException | None) -> bool:
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


def _retry_after(header: str) -> float | None:
    if header.isdecimal():
        return float(header)
    try:
        return max(0, (parsedate_to_datetime(header) - datetime.now(UTC)).total_seconds())
    except (ValueError, TypeError):
        return None
