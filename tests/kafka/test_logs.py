"""Key compaction, retention, and backups of logs."""

import json
import tempfile
import time
import urllib.request

import confluent_kafka as ck
import nodes
from confluent_kafka.admin import ConfigResource, NewTopic
from kafka_case import WAIT, KafkaCase, kafka_node


class Logs(KafkaCase):
    def create_with(self, config):
        admin = self.admin()
        admin.create_topics([NewTopic(self.name, 1, config=config)])[self.name].result(WAIT)
        self.first = ck.TopicPartition(self.name, 0)

    def contents(self):
        consumer = self.consumer(enable_partition_eof=True, enable_auto_commit=False, group_id="reader")
        consumer.assign([ck.TopicPartition(self.name, 0, ck.OFFSET_BEGINNING)])
        records = []
        while not (of := consumer.poll(WAIT)).error():
            records.append((of.offset(), of.key(), of.value(), of.headers(), of.timestamp()[1]))
        self.assertEqual(of.error().code(), ck.KafkaError._PARTITION_EOF)
        consumer.unassign()
        return records

    def command(self, *words):
        nodes.chronon(*words, f"--server=http://{self.node.grpc}")

    def test_size_and_age_raise_the_start(self):
        self.create_with({"retention.bytes": "2500", "retention.ms": "2000"})
        producer, consumer = self.producer(), self.consumer()
        for _ in range(5):
            self.send(producer, b"x" * 1000)
        self.assertGreaterEqual(consumer.get_watermark_offsets(self.first, WAIT), (3, 5))
        nodes.until(lambda: consumer.get_watermark_offsets(self.first, WAIT) == (5, 5))

    def test_a_compacted_log_is_restored_with_its_offsets_and_settings(self):
        settings = {"cleanup.policy": "compact", "compression.type": "lz4"}
        self.create_with(settings | {"min.cleanable.dirty.ratio": "0"})
        producer, headers = self.producer(compression_type="lz4"), [("h", None), ("h", b"\xff" * 100_000)]
        for key, value in [(b"a", b"1"), (b"\xff", b""), (b"b", b"1"), (b"a", b"2"), (b"b", None)]:
            self.send(producer, value, key=key, headers=headers, timestamp=7)
        self.send(producer, key=b"a", headers={"chronon-delay-ms": "3600000", "chronon-id": "later"})
        with self.refused("INVALID_RECORD"):
            self.send(producer)
        kept = [(*record, headers, 7) for record in [(1, b"\xff", b""), (3, b"a", b"2"), (4, b"b", None)]]
        nodes.until(lambda: self.contents() == kept)
        self.consumer().commit(offsets=[ck.TopicPartition(self.name, 0, 3)], asynchronous=False)

        file = f"{self.enterContext(tempfile.TemporaryDirectory())}/backup"
        self.command("cluster", "backup", file, f"--topic={self.name}")
        self.use(kafka_node(self.addCleanup))
        self.command("cluster", "restore", file)
        consumer, admin, topic = self.consumer(), self.admin(), ConfigResource("topic", self.name)
        self.assertEqual(self.contents(), kept)
        self.assertEqual(consumer.get_watermark_offsets(self.first, WAIT), (0, 5))
        self.assertEqual(consumer.committed([self.first], WAIT)[0].offset, 3)
        restored = admin.describe_configs([topic])[topic].result(WAIT)
        self.assertEqual({key: restored[key].value for key in settings}, settings)
        self.assertEqual(self.node.api.get(f"/v1/topics/{self.name}/events/later")["state"], "scheduled")

    def test_a_restore_keeps_the_uncompressed_records_that_fit_the_limit_of_bytes(self):
        self.create_with({"retention.bytes": "50000"})
        producer = self.producer(linger_ms=100)
        for number in range(1500):
            producer.produce(self.name, b"v", key=b"%d" % number, headers={"h": "value"})
        self.assertEqual(producer.flush(WAIT), 0)
        kept = self.contents()
        self.assertEqual(len(kept), 1500)

        file = f"{self.enterContext(tempfile.TemporaryDirectory())}/backup"
        self.command("cluster", "backup", file, f"--topic={self.name}")
        self.use(kafka_node(self.addCleanup))
        self.command("cluster", "restore", file)
        self.assertEqual(self.contents(), kept)

    def test_an_expired_record_does_not_stop_key_compaction(self):
        self.create_with({"cleanup.policy": "compact", "min.compaction.lag.ms": "1000"})
        self.command("publish", self.name, "expires", "--key=other", "--ttl=100ms")
        producer = self.producer()
        for value in [b"1", b"2"]:
            self.send(producer, value, key=b"k")
        nodes.until(lambda: [record[2] for record in self.contents()] == [b"2"])

    def test_a_tail_gets_a_transaction_that_a_later_record_has_overtaken(self):
        self.create_with({})
        slow, prompt = self.producer(transactional_id=self.name), self.producer()
        slow.init_transactions(WAIT)
        slow.begin_transaction()
        self.send(slow, b"first")
        self.send(prompt, b"second")
        url = f"http://{self.node.address('http')}/v1/topics/{self.name}/tail?from=earliest"
        with urllib.request.urlopen(url, timeout=WAIT) as stream:
            # A tail that ignored the transaction would send the second record in this time.
            time.sleep(0.5)
            slow.commit_transaction(WAIT)
            self.send(prompt, b"third")
            events = (json.loads(line[5:]) for line in stream if line.startswith(b"data:"))
            payloads = (event["payload"] for event in events if event)
            self.assertEqual([next(payloads), next(payloads)], ["first", "second"])
