"""Tells the failure of a job, which uses an attempt, from the shutdown of its worker, which does not."""

import asyncio
import inspect
import signal
import threading
from itertools import pairwise
from traceback import format_exception, walk_tb
from types import FrameType

# Others, such as SIGALRM, enforce the time limits of jobs.
_STOP_SIGNALS = [each for each in signal.Signals if each.name in ("SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM")]
_CAUSES_MAX = 16


def is_interrupt(error: BaseException | None) -> bool:
    """Returns True for Ctrl-C, and for an exit that a signal to stop has caused."""
    # Only the main thread gets signals.
    if isinstance(error, Exception) or threading.current_thread() is not threading.main_thread():
        return False
    for _ in range(_CAUSES_MAX):
        if error is None:
            break
        frames = (frame for frame, _ in walk_tb(error.__traceback__))
        if isinstance(error, KeyboardInterrupt) or any(_is_stop_handler(*pair) for pair in pairwise(frames)):
            return True
        error = error.__context__
    return False


def ends_worker(error: BaseException) -> bool:
    """Returns True if `run` passes a handler's exception on, once it has settled the delivery."""
    return not isinstance(error, Exception | asyncio.CancelledError)


def reason_of(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:  # noqa: BLE001
        return f"{type(error).__name__}, whose text cannot be shown"


def stack_of(error: BaseException) -> str:
    try:
        return "".join(format_exception(error))
    except Exception:  # noqa: BLE001
        return reason_of(error)


def _is_stop_handler(caller: FrameType, frame: FrameType) -> bool:
    """Recognizes a signal handler by its arguments: the signal's number, and the frame that it interrupts."""
    call = inspect.getargvalues(frame)
    arguments = [call.locals.get(name) for name in call.args]
    if call.varargs and isinstance(rest := call.locals.get(call.varargs), tuple):
        arguments.extend(rest)
    for number, interrupted in pairwise(arguments):
        if interrupted is caller and isinstance(number, int):
            return number in _STOP_SIGNALS
    # The handler may have deleted its arguments.
    return any(getattr(signal.getsignal(each), "__code__", None) is frame.f_code for each in _STOP_SIGNALS)
