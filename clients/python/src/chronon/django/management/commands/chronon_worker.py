import argparse
import sys
from functools import partial
from typing import Any

import django
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, DEFAULT_TASK_QUEUE_NAME

from ...._tasks.registry import Tasks
from ...._worker import command
from ..._backend import get_tasks


class Command(BaseCommand):
    help = "Runs the tasks of one queue, and relays its outbox, until SIGTERM or SIGINT."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--queue", default=DEFAULT_TASK_QUEUE_NAME, help="(default: %(default)s)")
        parser.add_argument("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="(default: %(default)s)")
        command.add_options(parser)

    def handle(self, *_: Any, **options: Any) -> None:
        load = partial(_load, options["queue"], options["backend"])
        try:
            sys.exit(command.run(load, argparse.Namespace(**options)))
        except (command.UsageError, ImproperlyConfigured) as error:
            raise CommandError(str(error), returncode=2) from error


def _load(queue_name: str, backend: str) -> Tasks:
    # A child process has not set Django up.
    if not apps.ready:
        django.setup()
    return get_tasks(queue_name, backend)
