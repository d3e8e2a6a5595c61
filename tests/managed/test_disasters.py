"""Five protected nodes under load and faults, and the restore of a backup that is taken meanwhile."""

import signal
import time
import unittest

from history import Span
from machines import Machine, only_in_full
from test_machines import SERVE, serve
from webhook_witness import Receiver
from witness import KAFKA_PORT, Api


class Disasters(unittest.TestCase):
    def set_up_node(self, machine, role):
        """Starts a node on an empty disk. It keeps these flags for its restarts."""
        features = f"--kafka {machine.address}:{KAFKA_PORT} --webhooks {self.receiver.url}/"
        return serve(machine, f"{SERVE} {role} {features}")

    def found(self):
        self.receiver = Receiver(self)
        self.machines = [Machine(self, number) for number in range(1, 6)]
        self.first = self.machines[0]
        self.token = self.set_up_node(self.first, "--init")
        for machine in self.machines[1:]:
            self.set_up_node(machine, f"--join {self.token}")
        self.first.await_settled(5)
        self.api = Api(self.first, self.machines)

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

    def cause_faults(self):
        """Returns the span of the backup."""
        self.crash(self.first)
        self.pause(self.machines[1])
        self.api.call("POST", "/topics/orders/split", {"from_partitions": 2})
        self.crash(*self.machines[1:3])
        self.machines[3].wipe()
        time.sleep(5)
        self.set_up_node(self.machines[3], f"--join {self.token}")
        self.pause(self.machines[4])
        self.first.await_settled(5)
        begin = time.time()
        self.first.run("chronon cluster backup ~/backup --timeout 120s")
        backup = Span(begin, time.time())
        self.first.run("chronon cluster drain 5 --timeout 150s")
        self.crash(*self.machines)
        return backup

    def restore(self):
        """Replaces the cluster with one node, and returns a client that still has its old token."""
        for machine in self.machines:
            machine.kill()
        heir = Machine(self, 6)
        self.set_up_node(heir, "--init")
        api = Api(heir, [heir])
        api.call("PUT", "/topics/probe", {})
        # A late repeat from the old cluster must not count for the new one.
        while not self.receiver.posts.empty():
            self.receiver.posts.get()
        heir.run(f"chronon cluster restore {self.first.root}/backup --timeout 120s")
        api.token = self.api.token
        return api

    @only_in_full
    def test_nothing_is_lost_early_or_doubled_in_the_cluster_or_its_restored_backup(self):
        # Only a full run has the Kafka client that this module needs.
        from workload import Audit, Workload

        self.found()
        workload = Workload(self.first, self.api, self.receiver)
        original = Audit(workload, self.api)
        with original.reading(), workload.publishing():
            backup = self.cause_faults()
        print(f"original: {original.judge()}")

        cancels = [span for span in workload.native.orders.cancels.values() if span.end < backup.begin]
        print(f"backup: {backup.end - backup.begin:.1f} s, after {len(cancels)} cancels")
        print(f"Kafka: {original.copier.aborts} aborted transactions")
        self.assertGreater(len(workload.native.orders.required(backup)), 100)
        self.assertTrue(cancels)
        self.assertTrue(original.copier.aborts)

        restored = Audit(workload, self.restore(), original, backup)
        restored.read_all()
        print(f"restored: {restored.judge()}")
