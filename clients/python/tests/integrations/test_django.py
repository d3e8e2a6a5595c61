import asyncio
import decimal
import importlib
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import django
import pytest
from chronon import Chronon
from chronon.django import get_tasks
from django.core.management import call_command
from django.db import connection, transaction
from django.tasks import TaskResultStatus, task
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from servers import WAIT_SECONDS_MAX, refusing_url, wait_for


@pytest.fixture(scope="module")
def variables(postgres):
    variables = postgres.variables | {
        "DJANGO_SETTINGS_MODULE": "project.settings",
        "PYTHONPATH": str(Path(__file__).parent),
    }
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        django.setup()
        call_command("migrate", verbosity=0)
        yield variables
        connection.close()


@pytest.fixture
def app(variables, chronon_client):
    for queue in ("default", "mail"):
        get_tasks(queue).client = chronon_client
    yield importlib.import_module("project.tasks")
    rows().delete()


def rows():
    return django.apps.apps.get_model("chronon", "OutboxCall").objects.all()


def test_the_migration_matches_the_model(app):
    call_command("makemigrations", "chronon", check=True, dry_run=True, verbosity=0)


def test_a_task_has_types_a_result_and_signals(app, chronon_node):
    seen = []

    def note(task_result, **_):
        seen.append(task_result.status)

    for signal in (task_enqueued, task_started, task_finished):
        signal.connect(note)
    later = app.total.using(queue_name="mail", priority=100, run_after=chronon_node.now() + timedelta(days=1))
    result = later.enqueue(Decimal("19.99"), 2)
    assert chronon_node.client.events.get("mail", result.id).priority == 1
    assert get_tasks("mail").drain() == 0
    assert get_tasks("mail").advance("25h") == 1
    result.refresh()
    assert (result.return_value, result.attempts) == ((Decimal("39.98"), 1), 1)
    assert seen == ["READY", "RUNNING", "SUCCESSFUL"]
    with pytest.raises(TaskResultDoesNotExist):
        app.total.get_result("unknown")


def test_a_failure_has_its_exception_class(app):
    result = asyncio.run(app.fail.aenqueue())
    with pytest.raises(decimal.InvalidOperation):
        get_tasks().drain()
    result.refresh()
    assert (result.status, result.errors[0].exception_class) == ("FAILED", decimal.InvalidOperation)


def test_a_bad_declaration_is_refused(app):
    with pytest.raises(InvalidTask, match="timeout='soon'"):
        task(timeout="soon")(rows)


def test_only_a_commit_enqueues_even_while_the_cluster_is_down(app, chronon_client):
    with refusing_url() as url, Chronon(url, retry_for=0) as unreachable:
        get_tasks().client = unreachable
        with transaction.atomic():
            kept = app.query.enqueue("select 1")
            with pytest.raises(ZeroDivisionError), transaction.atomic():
                app.fail.enqueue()
                raise ZeroDivisionError
        assert app.query.get_result(kept.id).status == TaskResultStatus.READY
    get_tasks().client = chronon_client
    assert get_tasks().drain() == 1
    assert app.query.get_result(kept.id).return_value == 1
    assert not rows()


def test_drain_sees_the_transaction_of_a_test(app):
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("create table uncommitted as select 7")
        results = [each.enqueue("select * from uncommitted") for each in (app.query, app.query_async)]
        assert get_tasks().drain() == 2
        assert [each.task.get_result(each.id).return_value for each in results] == [7, 7]
        transaction.set_rollback(True)


def test_the_outbox_keeps_the_order_and_sets_a_refused_call_aside(app):
    with transaction.atomic():
        app.query.options(id="a", delay="1h").enqueue("select 1")
        call = app.query.options(id="a", replace=True).enqueue("select 2")
        app.fail.options(id="a").enqueue()
    assert get_tasks().advance("2h") == 1
    assert call.result() == 2
    assert ["another task" in row.error for row in rows()] == [True]


@pytest.mark.parametrize("flags", [[], ["--processes"]])
def test_a_lost_connection_costs_no_call(app, variables, postgres, chronon_node, spawn, flags):
    def run(each):
        with transaction.atomic():
            call = each.options().enqueue("select pg_backend_pid()")
        return call.result(WAIT_SECONDS_MAX)

    worker = spawn("-m", "django", "chronon_worker", *flags, CHRONON_URL=chronon_node.url, **variables)
    for each in (app.query, app.query_async):
        before = run(each)
        others = "from pg_stat_activity where usename = 'test' and datname = 'postgres' and pid <> pg_backend_pid()"
        postgres.query(f"select pg_terminate_backend(pid, 60000) {others}")
        connection.close()
        assert run(each) != before
    wait_for(lambda: not rows())
    worker.terminate()
    assert worker.wait(WAIT_SECONDS_MAX) == 0
