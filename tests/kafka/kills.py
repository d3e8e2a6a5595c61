"""Runs a consume-transform-produce loop on librdkafka while nodes and workers are killed.

usage: kills.py CHRONON [KILLS [SEED]]

Two workers copy a topic in transactions, on three nodes. Each kill is a SIGKILL of a node or of a
worker, and follows new output. At the end, each input must be in both output topics exactly once.
"""

import collections
import contextlib
import multiprocessing
import random
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import confluent_kafka as ck
import suite
from cluster import bootstrap, cluster
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS = 4
OUTPUTS = ("left", "right")
WAIT_SECONDS_MAX = 120


def settings(servers, **more):
    named = {key.replace("_", "."): value for key, value in more.items()}
    return {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 500, **named}


def work(servers, name):
    """Any error ends the process, and the next one resumes from the committed offsets."""
    producer = ck.Producer(settings(servers, transactional_id=name))
    producer.init_transactions(WAIT_SECONDS_MAX)
    # One member is static. The other causes a rebalance whenever it is killed.
    member = {"group_instance_id": name} if name == "static" else {}
    member |= {"session_timeout_ms": 3000, "heartbeat_interval_ms": 500, "enable_auto_commit": False}
    consumer = ck.Consumer(settings(servers, group_id="copy", auto_offset_reset="earliest", **member))
    consumer.subscribe(["input"])
    while True:
        # A batch call could return records from before a rebalance.
        record = consumer.poll(0.1)
        if record is None or record.error():
            continue
        position = [ck.TopicPartition("input", record.partition(), record.offset() + 1)]
        try:
            producer.begin_transaction()
            for topic in OUTPUTS:
                producer.produce(topic, record.value(), key=record.value())
            producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata())
            producer.commit_transaction()
        except ck.KafkaException as error:
            sys.exit(f"worker {name} restarts after {error.args[0].name()}")


class Loop:
    def __init__(self, servers):
        self.servers, self.sent = servers, 0
        self.workers, self.seen = {}, collections.Counter()
        admin = AdminClient(settings(servers))
        for made in admin.create_topics([NewTopic(of, PARTITIONS) for of in ("input", *OUTPUTS)]).values():
            made.result(WAIT_SECONDS_MAX)
        self.feeder = ck.Producer(settings(servers, enable_idempotence=True))
        self.reader = ck.Consumer(settings(servers, group_id="reader", auto_offset_reset="error"))
        self.reader.assign([ck.TopicPartition(of, at, 0) for of in OUTPUTS for at in range(PARTITIONS)])

    def turn(self, feeds):
        for name in ("static", "dynamic"):
            if name not in self.workers or not self.workers[name].is_alive():
                self.workers[name] = multiprocessing.Process(
                    target=work, args=(self.servers, name), daemon=True
                )
                self.workers[name].start()
        # A backlog keeps the workers inside transactions.
        while feeds and self.sent < len(self.seen) // len(OUTPUTS) + 200:
            self.feeder.produce("input", b"%d" % self.sent, partition=self.sent % PARTITIONS)
            self.sent += 1
        self.feeder.poll(0)
        for record in self.reader.consume(1000, 0.05):
            assert not record.error(), record.error()
            self.seen[record.topic(), int(record.value())] += 1

    def run(self, seconds, outputs=0, feeds=True):
        """Runs for at least this long, and until there are this many outputs."""
        began = time.monotonic()
        while time.monotonic() < began + seconds or len(self.seen) < outputs:
            assert time.monotonic() < began + WAIT_SECONDS_MAX, f"{len(self.seen)} of {outputs} outputs came"
            self.turn(feeds)

    def close(self):
        for worker in self.workers.values():
            worker.kill()
        self.reader.close()


def main(binary, kills=100, seed=1):
    draw, killed = random.Random(seed), collections.Counter()
    with cluster(binary, 3) as nodes, contextlib.closing(Loop(bootstrap(nodes))) as loop:
        for _ in range(kills):
            loop.run(draw.random() / 2, len(loop.seen) + 10)
            kind = draw.choice(["nodes", "workers"])
            victim = draw.choice(nodes if kind == "nodes" else list(loop.workers.values()))
            victim.kill()
            killed[kind] += 1
            if kind == "nodes":
                loop.run(draw.random())
                victim.start()
                victim.wait_ready()
        loop.run(0, loop.sent * len(OUTPUTS), feeds=False)
        loop.run(5, feeds=False)
    repeated = [output for output, count in loop.seen.items() if count > 1]
    assert not repeated, f"repeated outputs: {repeated[:20]}"
    assert set(loop.seen) == {(topic, number) for topic in OUTPUTS for number in range(loop.sent)}
    print(f"{loop.sent} inputs came out exactly once; kills: {dict(killed)}")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4 or not all(word.isdecimal() for word in sys.argv[2:]):
        sys.exit(__doc__)
    multiprocessing.set_start_method("spawn")
    suite.single(main, sys.argv[1], *map(int, sys.argv[2:]))
