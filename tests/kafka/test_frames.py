"""Requests that no client sends at will: malformed, unsupported, pipelined and delayed ones."""

import struct

import nodes
from confluent_kafka.admin import NewTopic
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.legacy_records import LegacyRecordBatchBuilder
from kafka_case import WAIT, KafkaCase, frame, kafka_node, sized, string

PRODUCE, FETCH, METADATA, API_VERSIONS, INIT_PRODUCER, ADD_OFFSETS, END_TXN = 0, 1, 3, 18, 22, 25, 26
OFFSET_COMMIT, OFFSET_FETCH = 8, 9
ONE = struct.pack(">i", 1)


def batch(value, codec=0, producer=(-1, -1, -1), headers=()):
    builder = DefaultRecordBatchBuilder(2, codec, False, *producer, 1 << 30)
    builder.append(0, None, None, value, list(headers))
    return bytes(builder.build())


class Frames(KafkaCase):
    def produce(self, records, acks=-1, partition=0):
        topic = string(self.name) + ONE + struct.pack(">i", partition) + sized(records)
        return struct.pack(">hhi", -1, acks, WAIT * 1000) + ONE + topic

    def outcome(self, body, layout=">hq"):
        """Reads the error and the offset from the answer to a Produce."""
        return struct.unpack_from(layout, body, 14 + len(self.name))

    def test_a_bad_frame_closes_only_its_connection(self):
        bystander = self.raw()
        bystander.ask(METADATA, 1, bytes(4))
        for reason, data in [
            ("too_large", b"\xff\xff\xff\xff"),
            ("too_large", b"GET / HTTP/1.1\r\n\r\n"),
            ("malformed", sized(b"")),
            ("malformed", frame(METADATA, 1, b"\x7f\xff\xff\xff")),
            ("malformed", frame(METADATA, 9, b"\0\xff\xff\xff\xff\x07")),
            ("malformed", frame(METADATA, 1, ONE + b"\0\x01\xff")),
            ("malformed", frame(METADATA, 1, struct.pack(">i", 40_000) + string("") * 40_000)),
            ("unsupported", frame(999, 0)),
            ("unsupported", frame(FETCH, 99)),
        ]:
            with self.subTest(data[:30]):
                series = f'closed_total{{reason="{reason}"}}'
                connection, before = self.raw(), self.metric(series)
                connection.sendall(frame(API_VERSIONS, 0) + data)
                self.assertIsNotNone(connection.read())
                self.assertIsNone(connection.read())
                connection.close()
                nodes.until(lambda series=series, before=before: self.metric(series) == before + 1)
        self.assertEqual(bystander.ask(API_VERSIONS, 0)[:2], b"\0\0")

    def test_a_future_version_gets_error_35(self):
        connection = self.raw()
        self.assertEqual(connection.ask(API_VERSIONS, 99), b"\0\x23" + connection.ask(API_VERSIONS, 0)[2:])

    def test_old_versions_of_produce_take_message_sets(self):
        self.create()
        connection = self.raw()
        expected = []
        for version, magic, codec in [(0, 0, 0), (1, 0, 1), (2, 1, 0), (2, 1, 1)]:
            builder = LegacyRecordBatchBuilder(magic, codec, 1 << 20)
            records = [(b"key", bytes([version]) * 500), (None, None)]
            for offset, (key, value) in enumerate(records):
                builder.append(offset, None, key, value)
            body = self.produce(bytes(builder.build()))
            self.assertEqual(self.outcome(connection.ask(PRODUCE, 3, body)), (43, -1))
            self.assertEqual(self.outcome(connection.ask(PRODUCE, version, body[2:])), (0, len(expected)))
            expected += records
        self.assertEqual([(record.key(), record.value()) for record in self.take(8)], expected)

    def test_each_batch_gets_its_error_and_offset(self):
        self.create()
        cases = [
            ((2, -1), self.produce(batch(b"v")[:-1] + b"x")),
            ((10, -1), self.produce(batch(bytes(17 << 20), codec=1))),
            ((21, -1), self.produce(batch(b"v"), acks=2)),
            ((3, -1), self.produce(batch(b"v"), partition=-1)),
            ((0, -(2**62)), self.produce(batch(b"v", headers=[("chronon-delay-ms", b"900000")]))),
            ((0, 0), self.produce(batch(b"v"))),
        ]
        # The node closes a new connection that stays silent, and the large batch is slow to build.
        connection = self.raw()
        for expected, body in cases:
            self.assertEqual(self.outcome(connection.ask(PRODUCE, 7, body)), expected)
        unknown = connection.ask(PRODUCE, 7, self.produce(batch(b"v", producer=(12345, 0, 5))))
        self.assertEqual(self.outcome(unknown, ">hqqq"), (59, -1, -1, 0))

    def test_pipelined_requests_keep_their_order(self):
        self.create(2)
        connection, ids = self.raw(), range(300)
        connection.sendall(
            b"".join(frame(PRODUCE, 7, self.produce(batch(b"v"), -1, id % 2), id) for id in ids)
        )
        for id in ids:
            answer = connection.read()
            self.assertEqual((int.from_bytes(answer[:4]), self.outcome(answer[4:])), (id, (0, id // 2)))

    def test_pipelined_commits_get_their_own_results_and_pass_no_other_request(self):
        self.create()
        connection, group, topic = self.raw(), string(self.name), ONE + string(self.name) + ONE

        def commit(offset):
            """Every third one is for a partition that does not exist."""
            position = struct.pack(">iqh", offset % 3 == 0, offset, 0)
            return frame(OFFSET_COMMIT, 5, group + struct.pack(">ih", -1, 0) + topic + position)

        runs, fetch = (range(600), range(600, 900)), frame(OFFSET_FETCH, 1, group + topic + bytes(4))
        connection.sendall(b"".join(b"".join(map(commit, run)) + fetch for run in runs))
        for run in runs:
            self.assertEqual([connection.read()[-1] for _ in run], [3, 0, 0] * (len(run) // 3))
            self.assertEqual(self.outcome(connection.read()[4:], ">q"), (run[-1],))

    def test_a_compacted_topic_names_the_records_without_a_key(self):
        admin, topic = self.admin(), NewTopic(self.name, 1, config={"cleanup.policy": "compact"})
        admin.create_topics([topic])[self.name].result(WAIT)
        answer = self.raw().ask(PRODUCE, 8, self.produce(batch(b"v")))
        self.assertEqual(self.outcome(answer, ">h24xii"), (87, 1, 0))

    def test_the_answer_names_a_record_with_a_bad_header(self):
        self.create()
        builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30)
        for index, delay in enumerate([b"5", b"5", b"soon"]):
            builder.append(index, None, None, b"v", [("chronon-delay-ms", delay)])
        answer = self.raw().ask(PRODUCE, 8, self.produce(bytes(builder.build())))
        self.assertEqual(self.outcome(answer, ">h24xii"), (87, 1, 2))

    def test_records_without_acks_outlive_their_connection(self):
        self.create()
        connection, values = self.raw(), [b"%d" % number for number in range(100)]
        connection.sendall(b"".join(frame(PRODUCE, 7, self.produce(batch(value), 0)) for value in values))
        connection.close()
        self.assertEqual(self.values(100), values)

    def test_a_connection_cannot_end_a_transaction_that_is_younger(self):
        own, old, new = self.raw(), self.raw(), self.raw()
        issued = own.ask(INIT_PRODUCER, 1, string(self.name) + struct.pack(">i", 60_000))
        producer = string(self.name) + issued[6:]
        old.ask(API_VERSIONS, 0)
        self.assertEqual(own.ask(ADD_OFFSETS, 1, producer + string("g")), bytes(6))
        self.assertIsNone(old.ask(END_TXN, 1, producer + b"\0"))
        new.ask(API_VERSIONS, 0)
        self.assertEqual(new.ask(END_TXN, 1, producer + b"\1"), bytes(6))


class Settings(KafkaCase):
    def test_metadata_has_the_advertised_address(self):
        self.use(kafka_node(self.addCleanup, "--kafka-advertise=localhost:1234"))
        self.assertIn(string("localhost") + struct.pack(">i", 1234), self.raw().ask(METADATA, 1, bytes(4)))

    def test_the_first_use_creates_a_topic_on_a_development_node(self):
        self.assertIsNone(self.producer().list_topics(self.name, WAIT).topics[self.name].error)

    def test_bad_settings_stop_the_node(self):
        for flags, error in [
            (["--kafka=9092"], "key `kafka`.* is not allowed"),
            (["--kafka-advertise=localhost:1"], "key `kafka` is missing"),
            (
                ["--kafka=127.0.0.1:0", "--kafka-advertise=0.0.0.0:1"],
                "key `kafka_advertise`.* is not allowed",
            ),
            (["--kafka=127.0.0.1:0", "--kafka-client-ca=ca.pem"], "key `kafka_certificate` is missing"),
            ([f"--kafka={self.servers}"], "is taken by another process"),
        ]:
            ports = [f"--{name}=127.0.0.1:0" for name in ("http", "grpc", "requests")]
            with self.assertRaisesRegex(AssertionError, error):
                nodes.chronon("serve", "--dev", *ports, *flags)
