"""Five protected nodes under load and faults, and the restore of a backup that is taken meanwhile."""

import signal
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

from machines import Machine, only_in_full
from test_machines import SERVE, serve
from witness import GROUP_OPTIONS, Api, Consumer, Producer

TOPICS = ("orders", "copies", "ledger", "ticks")


def pairs(ids):
    return {id for id in ids if id.startswith("pair")}


class Disasters(unittest.TestCase):
    def found(self):
        self.machines = [Machine(self, number) for number in range(1, 6)]
        self.first = self.machines[0]
        self.token = serve(self.first, f"{SERVE} --init")
        for machine in self.machines[1:]:
            serve(machine, f"{SERVE} --join {self.token}")
        self.first.await_settled(5)
        self.api = Api(self.first, self.machines)
        self.first.run("chronon topic create ledger --partitions 1 --dedicated --consensus raft --timeout 60s")
        for topic in "orders", "copies", "ticks":
            self.api.call("PUT", f"/topics/{topic}", {"partitions": 2})
        for topic in TOPICS:
            self.api.call("PUT", f"/topics/{topic}/groups/audit", GROUP_OPTIONS)
        self.api.call("PUT", "/topics/orders/endpoints/copy", {"target": "topic:copies"})
        self.api.call("PUT", "/topics/ticks/schedules/tick", {"every": "1s", "payload": {}})

    def crash(self, *machines):
        for machine in machines:
            machine.kill()
        time.sleep(4)
        for machine in machines:
            serve(machine, SERVE)
        time.sleep(4)

    def pause(self, machine):
        machine.process.send_signal(signal.SIGSTOP)
        time.sleep(6)
        machine.process.send_signal(signal.SIGCONT)
        time.sleep(2)

    def cause_faults(self, producer):
        """Returns the ids that were accepted before the backup began."""
        self.crash(self.first)
        self.pause(self.machines[1])
        self.api.call("POST", "/topics/orders/split", {})
        self.crash(*self.machines[1:3])
        self.machines[3].wipe()
        time.sleep(5)
        serve(self.machines[3], f"{SERVE} --join {self.token}")
        self.pause(self.machines[4])
        self.first.await_settled(5)
        saved = list(producer.accepted)
        self.first.run("chronon cluster backup ~/backup --timeout 120s")
        self.first.run("chronon cluster drain 5 --timeout 150s")
        self.crash(*self.machines)
        return saved

    def assert_complete(self, consumers, ids):
        consumers["orders"].receive(ids)
        orders = set(consumers["orders"].places)
        consumers["copies"].receive(orders)
        consumers["ledger"].receive(pairs(orders))
        self.assertEqual(set(consumers["copies"].places), orders)
        self.assertEqual(set(consumers["ledger"].places), pairs(orders))
        consumers["ticks"].receive([])
        ticks = sorted(datetime.fromisoformat(due).timestamp() for due in consumers["ticks"].places)
        self.assertEqual(round(ticks[-1] - ticks[0]) + 1, len(ticks), "a schedule has missed an occurrence")
        self.assertGreater(ticks[-1], time.time() - 10)
        for consumer in consumers.values():
            self.assertTrue(consumer.settled, consumer.path)
        print({topic: len(consumer.places) for topic, consumer in consumers.items()})

    @only_in_full
    def test_nothing_is_lost_early_or_doubled_in_the_cluster_or_its_restored_backup(self):
        self.found()
        producer = Producer(self.api)
        consumers = {topic: Consumer(self.api, topic, "workers") for topic in TOPICS}
        ended = threading.Event()

        def repeat(client):
            while not ended.is_set():
                client.step()

        with ThreadPoolExecutor(8) as pool:
            runs = [pool.submit(repeat, client) for client in [*[producer] * 4, *consumers.values()]]
            try:
                saved = self.cause_faults(producer)
            finally:
                ended.set()
        for run in runs:
            run.result()
        self.assertGreater(len(saved), 100)
        self.assert_complete(consumers, producer.accepted)

        for machine in self.machines:
            machine.kill()
        heir = Machine(self, 6)
        serve(heir, f"{SERVE} --init")
        api = Api(heir, [heir])
        api.call("PUT", "/topics/probe", {})
        heir.run(f"chronon cluster restore {self.first.root}/backup --timeout 120s")
        self.assert_complete({topic: Consumer(api, topic, "audit") for topic in TOPICS}, saved)
