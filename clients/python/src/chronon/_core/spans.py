"""Reads the length of a span, for the limits that a worker enforces itself."""

import re
from functools import lru_cache

from .values import Span, span

_DAY = 86_400
_UNITS = {
    name: seconds
    for names, seconds in [
        ("ns nsec nsecs nano nanos nanosecond nanoseconds", 1e-9),
        ("us µs usec usecs micro micros microsecond microseconds", 1e-6),
        ("ms msec msecs milli millis millisecond milliseconds", 1e-3),
        ("s sec secs second seconds", 1),
        ("m min mins minute minutes", 60),
        ("h hr hrs hour hours", 3600),
        ("d day days", _DAY),
        ("w wk wks week weeks", 7 * _DAY),
        ("mo mos month months", 30.44 * _DAY),
        ("y yr yrs year years", 365.25 * _DAY),
    ]
    for name in names.split()
}
_NUMBER = r"\d+(?:\.\d+)?"
_TERM = re.compile(rf"({_NUMBER})\s*([a-zµ]+)(?:,\s)?\s*")
_CLOCK = re.compile(rf"(\d+):(\d\d):({_NUMBER})")
_ISO = re.compile(rf"p((?:\d+[ymwd])*)(?:t((?:{_NUMBER}[hms])+))?")
_CHARACTERS_MAX = 256


@lru_cache(maxsize=256)
def seconds_of(name: str, value: Span) -> float:
    """Raises `TypeError` or `ValueError`, which names the field."""
    text = (span(name, value) or "").strip().lower()
    if match := _CLOCK.fullmatch(text):
        text = "{}h{}m{}s".format(*match.groups())
    elif match := _ISO.fullmatch(text):
        text = match[1].replace("m", "mo") + (match[2] or "")
    terms = _TERM.findall(text[:_CHARACTERS_MAX])
    if (
        not terms
        or len(text) > _CHARACTERS_MAX
        or _TERM.sub("", text)
        or any(u not in _UNITS for _, u in terms)
    ):
        raise ValueError(f'{name}={value!r} is not a span; give a timedelta or a string such as "1m30s"')
    return sum(float(number) * _UNITS[unit] for number, unit in terms)
