"""The offsets, timestamps, sizes and headers of records, and further listeners."""

import time

import confluent_kafka as ck
import nodes
from confluent_kafka.admin import NewPartitions, NewTopic
from kafka_case import WAIT, KafkaCase, kafka_node
from ports import reserve_port


class Records(KafkaCase):
    def create_with(self, key, value):
        admin = self.admin()
        admin.create_topics([NewTopic(self.name, 1, config={key: value})])[self.name].result(WAIT)

    def bounds(self, **more):
        return self.consumer(**more).get_watermark_offsets(ck.TopicPartition(self.name, 0), WAIT)

    def test_a_transaction_gets_its_offsets_at_once_and_holds_up_readers(self):
        self.create()
        producer = self.producer(transactional_id=self.name)
        producer.init_transactions(WAIT)
        producer.begin_transaction()
        self.assertEqual(self.send(producer, b"aborted").offset(), 0)
        self.assertEqual(self.send(self.producer(), b"plain").offset(), 1)
        self.assertEqual(self.bounds(), (0, 0))
        self.assertEqual(self.bounds(isolation_level="read_uncommitted"), (0, 2))
        claim = f"/v1/topics/{self.name}/groups/native/claim"
        self.assertEqual(self.node.api.post(claim, {})["deliveries"], [])

        producer.abort_transaction(WAIT)
        producer.begin_transaction()
        self.assertEqual(self.send(producer, b"committed").offset(), 2)
        producer.commit_transaction(WAIT)
        self.assertEqual([record.offset() for record in self.take(2)], [1, 2])
        deliveries = self.node.api.post(claim, {"count": 5})["deliveries"]
        self.assertEqual([delivery["payload"] for delivery in deliveries], ["plain", "committed"])

    def test_headers_cancel_and_reschedule(self):
        self.create(2)
        producer = self.producer(enable_idempotence=True)
        for headers in [
            {"chronon-id": "gone", "chronon-delay-ms": "900000"},
            {"chronon-id": "moved", "chronon-delay-ms": "900000"},
            {"chronon-cancel": "gone"},
            {"chronon-reschedule": "gone", "chronon-delay-ms": "0"},
            {"chronon-reschedule": "moved", "chronon-delay-ms": "0"},
        ]:
            self.send(producer, headers.get("chronon-id"), key=b"k", partition=0, headers=headers)
        self.assertEqual((self.values(1), self.bounds()), ([b"moved"], (0, 1)))
        for key, name in [(None, "chronon-cancel"), (b"k", "chronon_cancel"), (b"k", "chronon-reschedule")]:
            with self.subTest(name), self.refused("INVALID_RECORD"):
                self.send(self.producer(), key=key, headers={name: "moved"})

    def test_a_change_finds_its_id_after_partitions_were_added(self):
        self.create()
        producer = self.producer(enable_idempotence=True)
        for id in ["gone", "moved"]:
            self.send(producer, id, key=b"k", headers={"chronon-id": id, "chronon-delay-ms": "900000"})
        admin = self.admin()
        admin.create_partitions([NewPartitions(self.name, 3)])[self.name].result(WAIT)
        producer = self.producer(enable_idempotence=True)
        for partition, headers in [
            (1, {"chronon-cancel": "gone"}),
            (2, {"chronon-cancel": "unknown"}),
            (2, {"chronon-reschedule": "moved", "chronon-delay-ms": "0"}),
        ]:
            self.send(producer, key=b"k", partition=partition, headers=headers)
        self.assertEqual(self.values(1), [b"moved"])
        self.assertEqual(self.node.api.get(f"/v1/topics/{self.name}/events/gone")["state"], "cancelled")

    def test_an_id_needs_a_key_once_the_topic_has_several_partitions(self):
        self.create(2)
        with self.refused("INVALID_RECORD"):
            self.send(self.producer(), b"keyless", partition=0, headers={"chronon-id": "7"})
        producer = self.producer(linger_ms=60_000)
        producer.list_topics(self.name, WAIT)
        producer.produce(self.name, b"plain", partition=0)
        self.send(producer, b"keyed", key=b"k", partition=0, headers={"chronon-id": "7"})
        self.assertEqual(self.values(2), [b"plain", b"keyed"])

    def test_a_record_with_the_headers_of_a_consumed_one_is_no_duplicate(self):
        self.create()
        producer = self.producer()
        self.send(producer, b"first", headers=[("Chronon-Id", "7"), ("chronon-event-id", "old"), ("a", "b")])
        headers = self.take(1)[0].headers()
        self.assertEqual(headers, [("a", b"b"), ("chronon-event-id", b"7")])
        self.send(producer, b"retry", headers=headers)
        self.assertEqual(self.values(2), [b"first", b"retry"])

    def test_native_meta_cannot_pass_for_a_header_that_cancels(self):
        self.create()
        meta = {"Chronon-Cancel": "victim", "chronon-reschedule": "victim", "plain": "kept"}
        self.node.api.post(f"/v1/topics/{self.name}/events", {"payload": "p", "meta": meta}, 201)
        self.assertEqual([name for name, _ in self.take(1)[0].headers()], ["plain", "chronon-event-id"])

    def test_a_batch_whose_ids_exceed_a_command_is_too_large(self):
        self.create()
        limits = {"batch_num_messages": 65536, "batch_size": 16_000_000, "message_max_bytes": 16_000_000}
        producer = self.producer(linger_ms=60_000, compression_type="zstd", **limits)
        producer.list_topics(self.name, WAIT)
        errors = set()
        for number in range(40_000):
            headers = {"chronon-id": f"{number:0128}"}
            producer.produce(self.name, headers=headers, partition=0, on_delivery=lambda error, _: errors.add(error))
        self.assertEqual(producer.flush(WAIT), 0)
        self.assertEqual({error and error.name() for error in errors}, {"MSG_SIZE_TOO_LARGE"})

    def test_log_append_time_replaces_the_timestamp(self):
        self.create_with("message.timestamp.type", "LogAppendTime")
        self.send(self.producer(), timestamp=1234)
        kind, timestamp = self.take(1, check_crcs=True)[0].timestamp()
        self.assertEqual(kind, ck.TIMESTAMP_LOG_APPEND_TIME)
        self.assertAlmostEqual(timestamp / 1000, time.time(), delta=600)

    def test_compressed_records_fit_their_limit_also_after_a_restore(self):
        self.create_with("retention.bytes", "30000")
        producer = self.producer(compression_type="zstd", linger_ms=5000)
        for _ in range(2000):
            producer.produce(self.name, b"v" * 100, headers={"name": "value"})
        self.assertEqual(producer.flush(WAIT), 0)
        self.assertEqual(self.bounds(), (0, 2000))
        file = self.node.folder / "compressed.backup"
        nodes.chronon("cluster", "backup", file, "--topic", self.name, "--server", self.node.grpc)
        self.use(kafka_node(self.addCleanup))
        nodes.chronon("cluster", "restore", file, "--server", self.node.grpc)
        self.assertEqual(self.bounds(), (0, 2000))

    def test_each_listener_tells_its_own_address(self):
        port = reserve_port()
        self.use(kafka_node(self.addCleanup, f"--kafka-listeners=outside=127.0.0.1:{port}/localhost:{port}"))
        for dialled, told in [(self.servers, self.servers), (f"127.0.0.1:{port}", f"localhost:{port}")]:
            [broker] = self.admin(bootstrap_servers=dialled).list_topics(timeout=WAIT).brokers.values()
            self.assertEqual(f"{broker.host}:{broker.port}", told)
