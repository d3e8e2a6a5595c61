"""Makes `help()` and `mock.create_autospec` see an operation's parameters on its method."""

import inspect
from collections.abc import Callable
from typing import Any


def describe(method: Any, operation: Callable[..., object]) -> None:
    receiver = inspect.Parameter("self", inspect.Parameter.POSITIONAL_ONLY)
    method.__signature__ = inspect.Signature([receiver, *inspect.signature(operation).parameters.values()])
    method.__name__ = method.__qualname__ = operation.__name__
    method.__doc__ = operation.__doc__
