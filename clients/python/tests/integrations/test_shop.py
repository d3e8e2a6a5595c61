"""The example shop, with the installed package."""

import os
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import httpx
import pytest
from chronon import Chronon
from servers import WAIT_SECONDS_MAX, cluster, events_primary, free_addresses, wait_for

MANAGE = Path(__file__).parents[2] / "shop/manage.py"
ORDER_COUNT = 600


def test_the_shop_passes_its_test(postgres, spawn, tmp_path):
    status = spawn(MANAGE, "test", "shop", **postgres.variables).wait(2 * WAIT_SECONDS_MAX)
    log = (tmp_path / "processes.log").read_text()
    assert (status, "Ran 1 test" in log) == (0, True), log


@pytest.mark.skipif(not os.environ.get("CHRONON_FULL"), reason="it needs CHRONON_FULL=1")
def test_no_order_is_lost_or_doubled_while_everything_is_killed(postgres, spawn, tmp_path):
    [address] = free_addresses(1)
    orders = []

    def is_bought(web, id):
        try:
            return web.post(f"/acme/orders/{id}", data={"price": "19.99", "count": 2}).is_success
        except httpx.TransportError:
            return False

    def buy_all():
        with httpx.Client(base_url=f"http://{address}", timeout=WAIT_SECONDS_MAX) as web:
            for id in (uuid4() for _ in range(ORDER_COUNT)):
                wait_for(lambda id=id: is_bought(web, id))
                orders.append(id)

    def invoices():
        return postgres.query("select order_id, total from shop_invoice", "shop")

    postgres.query("create database shop")
    with cluster(tmp_path) as nodes, ThreadPoolExecutor(1) as pool:
        variables = postgres.variables | {"CHRONON_URL": ",".join(node.url for node in nodes.values())}
        assert spawn(MANAGE, "migrate", "--run-syncdb", **variables).wait(WAIT_SECONDS_MAX) == 0
        spawn(MANAGE, "runserver", "--noreload", address, **variables)
        load = pool.submit(buy_all)
        for victim in ("primary", "database", "workers", None):
            workers = [spawn(MANAGE, "chronon_worker", "--concurrency=4", **variables) for _ in range(2)]
            goal = min(len(invoices()) + 40, ORDER_COUNT)
            wait_for(lambda goal=goal: len(invoices()) >= goal)
            if victim == "primary":
                nodes[wait_for(lambda: events_primary(nodes["1"].url))].process.kill()
            if victim == "database":
                postgres.kill()
                postgres.start()
            if victim is not None:
                assert not load.done(), "the load has ended before the faults"
                for worker in workers:
                    worker.kill()
        load.result()
        wait_for(lambda: len(invoices()) >= ORDER_COUNT)
        assert sorted(invoices()) == [(id, Decimal("39.98")) for id in sorted(orders)]
        wait_for(lambda: not postgres.query("select id from chronon_outbox", "shop"))
        with Chronon(variables["CHRONON_URL"], retry_for=WAIT_SECONDS_MAX) as client:
            wait_for(lambda: client.groups.get("default", "workers").lag == 0)
            assert client.groups.get("default", "workers").dead == 0
            # The invoice's key would hide a doubled call.
            calls = client.events.list("default", state="processed", meta={"task": "shop.tasks.invoice"})
            assert sorted(call.payload["order"] for call in calls) == sorted(map(str, orders))
