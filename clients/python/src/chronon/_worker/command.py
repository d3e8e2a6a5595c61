"""The command `chronon-worker`."""

import argparse
import importlib
import logging
import os
import sys
from functools import partial

from .._core.cluster import log
from .._core.subscription import CONCURRENCY_MAX
from .._tasks.registry import Tasks
from .._tasks.task import Destination
from .children import Loader
from .health import serve_health
from .shutdown import supervise
from .worker import Worker

GRACE_SECONDS_DEFAULT = 20
GRACE_SECONDS_MAX = 86_400
PROCESSES_MAX = 256
PORT_MAX = 65_535


class UsageError(Exception):
    pass


def main() -> int:
    parser = argparse.ArgumentParser(
        "chronon-worker", description="Runs tasks until SIGTERM or SIGINT.", allow_abbrev=False
    )
    parser.add_argument("target", metavar="MODULE[:NAME]", help="the Tasks object (default NAME: tasks)")
    add_options(parser)
    arguments = parser.parse_args()
    try:
        return run(partial(_load, arguments.target), arguments)
    except UsageError as error:
        parser.error(str(error))


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--concurrency", type=int, default=1, metavar="N", help="calls at once (default: 1)")
    parser.add_argument(
        "--grace-seconds",
        type=float,
        default=GRACE_SECONDS_DEFAULT,
        metavar="N",
        help="the time after a signal at which unfinished calls go back (default: %(default)s)",
    )
    parser.add_argument(
        "--processes", action="store_true", help="run each call in a child process, which its timeout kills"
    )
    parser.add_argument("--health-port", type=int, metavar="PORT", help="answer GET /health on this port")
    parser.add_argument(
        "--health-host", default="127.0.0.1", metavar="HOST", help="its address (default: %(default)s)"
    )


def run(load: Loader, arguments: argparse.Namespace) -> int:
    """Runs a worker by the options of `add_options`, and returns the exit status."""
    concurrency_max = PROCESSES_MAX if arguments.processes else CONCURRENCY_MAX
    if not 1 <= arguments.concurrency <= concurrency_max:
        raise UsageError(f"--concurrency {arguments.concurrency} must be from 1 to {concurrency_max}")
    if not 0 <= arguments.grace_seconds <= GRACE_SECONDS_MAX:
        raise UsageError(f"--grace-seconds {arguments.grace_seconds:g} must be from 0 to {GRACE_SECONDS_MAX}")
    if arguments.health_port is not None and not 0 <= arguments.health_port <= PORT_MAX:
        raise UsageError(f"--health-port {arguments.health_port} must be from 0 to {PORT_MAX}")
    if arguments.processes and os.name != "posix":
        raise UsageError("--processes needs Linux or macOS")

    tasks = _prepare(load)
    log.info("running the tasks of topic %r: %s", tasks.topic, ", ".join(tasks._declarations.tasks))
    in_child = partial(_prepare, load) if arguments.processes else None
    worker = Worker(tasks.client, tasks.topic, tasks._declarations, in_child)
    if arguments.health_port is not None:
        try:
            serve_health(worker, arguments.health_host, arguments.health_port)
        except OSError as error:
            address = f"--health-host {arguments.health_host} --health-port {arguments.health_port}"
            raise UsageError(f"cannot listen on {address}: {error}") from error
    return supervise(worker, arguments.concurrency, arguments.grace_seconds)


def _prepare(load: Loader) -> Destination:
    tasks = load()
    # The application may have set up logging itself.
    if not log.hasHandlers():
        logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s", level=logging.INFO)
        logging.getLogger("httpx").setLevel(logging.WARNING)
    return tasks


def _load(target: str) -> Tasks:
    module_name, _, attribute = target.partition(":")
    attribute = attribute or "tasks"
    remedy = "name a module of the current folder, such as `app` or `shop.jobs:tasks`"
    if not all(part.isidentifier() for part in module_name.split(".")):
        raise UsageError(f"{module_name!r} is not the name of a module; {remedy}")
    sys.path.insert(0, os.getcwd())
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        # A failed import inside the module needs its traceback.
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        raise UsageError(f"cannot find the module {module_name!r}; {remedy}") from None
    tasks = getattr(module, attribute, None)
    if not isinstance(tasks, Tasks):
        raise UsageError(f"module {module_name!r} has no Tasks object named {attribute!r}; give MODULE:NAME")
    if not tasks._declarations.tasks:
        raise UsageError(f"{target} has no tasks; import the modules that declare them in {module_name!r}")
    return tasks
