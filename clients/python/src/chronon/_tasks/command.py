"""The command `chronon-worker`."""

import argparse
import importlib
import logging
import os
import sys

from .._core.cluster import log
from .._core.subscription import CONCURRENCY_MAX
from .registry import Tasks
from .shutdown import supervise
from .worker import Worker

GRACE_SECONDS_DEFAULT = 20
GRACE_SECONDS_MAX = 86_400


def main() -> int:
    parser = argparse.ArgumentParser(
        "chronon-worker", description="Runs tasks until SIGTERM or SIGINT.", allow_abbrev=False
    )
    parser.add_argument("target", metavar="MODULE[:NAME]", help="the Tasks object (default NAME: tasks)")
    parser.add_argument("--concurrency", type=int, default=1, metavar="N", help="calls at once (default: 1)")
    parser.add_argument(
        "--grace-seconds",
        type=float,
        default=GRACE_SECONDS_DEFAULT,
        metavar="N",
        help="the time after a signal at which unfinished calls go back (default: %(default)s)",
    )
    arguments = parser.parse_args()
    if not 1 <= arguments.concurrency <= CONCURRENCY_MAX:
        parser.error(f"--concurrency {arguments.concurrency} must be from 1 to {CONCURRENCY_MAX}")
    if not 0 <= arguments.grace_seconds <= GRACE_SECONDS_MAX:
        parser.error(f"--grace-seconds {arguments.grace_seconds:g} must be from 0 to {GRACE_SECONDS_MAX}")

    tasks = _load(parser, arguments.target)
    # The module may have set up logging itself.
    if not log.hasHandlers():
        logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s", level=logging.INFO)
        logging.getLogger("httpx").setLevel(logging.WARNING)
    log.info("running the tasks of topic %r: %s", tasks.topic, ", ".join(tasks._declarations.tasks))
    worker = Worker(tasks.client, tasks.topic, tasks._declarations)
    return supervise(worker, arguments.concurrency, arguments.grace_seconds)


def _load(parser: argparse.ArgumentParser, target: str) -> Tasks:
    module_name, _, attribute = target.partition(":")
    attribute = attribute or "tasks"
    remedy = "name a module of the current folder, such as `app` or `shop.jobs:tasks`"
    if not all(part.isidentifier() for part in module_name.split(".")):
        parser.error(f"{module_name!r} is not the name of a module; {remedy}")
    sys.path.insert(0, os.getcwd())
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        # A failed import inside the module needs its traceback.
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        parser.error(f"cannot find the module {module_name!r}; {remedy}")
    tasks = getattr(module, attribute, None)
    if not isinstance(tasks, Tasks):
        parser.error(f"module {module_name!r} has no Tasks object named {attribute!r}; give MODULE:NAME")
    if not tasks._declarations.tasks:
        parser.error(f"{target} has no tasks; import the modules that declare them in {module_name!r}")
    return tasks
