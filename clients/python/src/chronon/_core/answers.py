"""Checks that an answer names what its request named. A faulty proxy or cache may mix answers up."""

from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from ..errors import ChrononError

Check: TypeAlias = Callable[[Any], bool]


def about(**names: object) -> Check:
    """Accepts an object with these fields. A node returns a numeric id as text."""
    texts = {field: name if isinstance(name, str) else str(name) for field, name in names.items()}
    return lambda answer: isinstance(answer, dict) and texts.items() <= answer.items()


def having(field: str) -> Check:
    """Accepts an object with this field, for an answer that names nothing."""
    return lambda answer: isinstance(answer, dict) and field in answer


def rows(field: str, check: Check) -> Check:
    """Accepts an object with a list of any length."""
    return lambda answer: _has_list(answer, field) and all(map(check, answer[field]))


def results(checks: Sequence[Check]) -> Check:
    """Accepts one result for each check, in order. A refusal names nothing."""

    def is_own(answer: Any) -> bool:
        if not _has_list(answer, "results") or len(answer["results"]) != len(checks):
            return False
        pairs = zip(checks, answer["results"], strict=True)
        return all(check(result) or having("problem")(result) for check, result in pairs)

    return is_own


def foreign_answer(url: str, path: str) -> ChrononError:
    """Returns the error for a failed check. It does not quote the answer, which is somebody else's."""
    message = f"the answer from {url}{path} belongs to another request; check proxies and caches on the way"
    error = ChrononError(message, "bad_response")
    error.maybe_applied = True
    return error


def _has_list(answer: Any, field: str) -> bool:
    return isinstance(answer, dict) and isinstance(answer.get(field), list)
