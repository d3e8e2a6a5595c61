"""What programs expect because Kafka does it."""

import json
import struct
import time

import confluent_kafka as ck
import nodes
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from kafka.protocol.admin import (
    DescribeProducersRequest,
    DescribeTransactionsRequest,
    ListTransactionsRequest,
)
from kafka.protocol.consumer import FetchRequest, OffsetDeleteRequest
from kafka.protocol.metadata import MetadataRequest
from kafka_case import WAIT, KafkaCase, kafka_node
from test_versions import MESSAGES

GROUP_ID_NOT_FOUND, GROUP_SUBSCRIBED_TO_TOPIC, UNKNOWN_TOPIC_ID, TRANSACTIONAL_ID_NOT_FOUND = 69, 86, 100, 105
CONTROL_BATCH = 0x20


class Habits(KafkaCase):
    def ask(self, request, connection=None):
        connection = connection or self.raw()
        request.with_header(correlation_id=1)
        connection.sendall(request.encode(header=True, framed=True))
        return MESSAGES[request.API_KEY, False].decode(connection.read(), request.version, header=True)

    def command(self, *words):
        return nodes.chronon(*words, f"--server=http://{self.node.grpc}")

    def commit(self, offset):
        self.consumer().commit(offsets=[ck.TopicPartition(self.name, 0, offset)], asynchronous=False)

    def recreate(self):
        admin = self.admin()
        admin.delete_topics([self.name])[self.name].result(WAIT)
        self.create()

    def topic_id(self):
        topics = [MetadataRequest.MetadataRequestTopic(name=self.name)]
        return self.ask(MetadataRequest(version=12, topics=topics)).topics[0].topic_id

    def fetch(self, topic_id, offset, connection=None, bytes_max=1000):
        partition = FetchRequest.FetchTopic.FetchPartition(fetch_offset=offset, partition_max_bytes=bytes_max)
        topics = [FetchRequest.FetchTopic(topic_id=topic_id, partitions=[partition])]
        [topic] = self.ask(FetchRequest(version=16, topics=topics), connection).responses
        self.assertEqual(topic.topic_id, topic_id)
        return topic.partitions[0]

    def configure(self, **settings):
        entries = [
            ConfigEntry(key.replace("_", "."), value, incremental_operation=AlterConfigOpType.SET)
            for key, value in settings.items()
        ]
        admin, broker = self.admin(), ConfigResource("broker", "1", incremental_configs=entries)
        admin.incremental_alter_configs([broker])[broker].result(WAIT)

    def test_a_producer_goes_on_after_its_topic_is_created_again(self):
        self.create()
        producer = self.producer(enable_idempotence=True)
        for _ in range(3):
            self.send(producer, b"old")
        self.recreate()
        self.assertEqual([self.send(producer, b"new").offset() for _ in range(2)], [0, 1])
        self.assertEqual(self.values(2), [b"new"] * 2)

    def test_a_fetch_by_id_ends_with_its_topic(self):
        self.create()
        self.send(self.producer(), b"first")
        connection, first_id = self.raw(), self.topic_id()
        self.assertIn(b"first", bytes(self.fetch(first_id, 0, connection).records))
        self.recreate()
        self.send(self.producer(), b"second")
        self.assertEqual(self.fetch(first_id, 0, connection).error_code, UNKNOWN_TOPIC_ID)
        self.assertIn(b"second", bytes(self.fetch(self.topic_id(), 0, connection).records))
        self.assertEqual(self.fetch(first_id, 0, connection).error_code, UNKNOWN_TOPIC_ID)

    def test_a_fetch_can_exceed_a_page(self):
        self.create()
        producer = self.producer()
        for _ in range(10):
            self.send(producer, bytes(900_000))
        self.assertEqual(len(self.fetch(self.topic_id(), 0, bytes_max=8_000_000).records) // 900_000, 8)

    def test_an_answer_with_only_a_hole_has_a_control_record(self):
        self.create()
        events = f"/v1/topics/{self.name}/events"
        self.node.api.post(events, {"id": "stays"}, 201)
        self.node.api.post(events, {"id": "expires", "ttl": "200ms"}, 201)
        topic_id = self.topic_id()
        nodes.until(lambda: b"expires" not in bytes(self.fetch(topic_id, 1).records))
        header = bytes(self.fetch(topic_id, 1).records)
        base, attributes, last_delta, count = struct.unpack_from(">q13xhi30xi", header)
        self.assertEqual((base, attributes, last_delta, count), (0, CONTROL_BATCH, 1, 1))

    def test_a_group_commits_past_an_aborted_transaction_at_the_end(self):
        self.create()
        self.send(self.producer(), b"plain")
        producer = self.producer(transactional_id=self.name)
        producer.init_transactions(WAIT)
        producer.begin_transaction()
        self.send(producer, b"aborted")
        producer.abort_transaction(WAIT)
        consumer = self.consumer(enable_auto_commit=True, auto_commit_interval_ms=50)
        consumer.assign([ck.TopicPartition(self.name, 0, 0)])
        self.assertEqual(self.values(1, consumer), [b"plain"])

        def committed():
            self.assertIsNone(consumer.poll(0.05))
            return consumer.committed([ck.TopicPartition(self.name, 0)], WAIT)[0].offset

        nodes.until(lambda: committed() == 2)

    def test_a_queue_keeps_what_a_kafka_group_has_yet_to_read(self):
        self.command("topic", "create", self.name, "--partitions=1")
        self.command("topic", "alter", self.name, "--retained=2")
        producer, consumer = self.producer(), self.consumer()
        self.send(producer)
        self.commit(1)
        for _ in range(9):
            self.send(producer)
        self.command("subscribe", self.name, "--group=native", "--count=10")
        first = ck.TopicPartition(self.name, 0)
        self.assertEqual(consumer.get_watermark_offsets(first, WAIT), (1, 10))
        nodes.until(lambda: self.metric(f'group_lag{{topic="{self.name}"') == 9)
        self.commit(10)
        nodes.until(lambda: consumer.get_watermark_offsets(first, WAIT) == (8, 10))

    def test_a_queue_keeps_its_start_when_its_first_event_is_cancelled(self):
        self.command("topic", "create", self.name, "--partitions=1")
        for name in ("first", "second"):
            self.node.api.post(f"/v1/topics/{self.name}/events", {"id": name, "payload": name}, 201)
        self.command("event", "cancel", self.name, "first")
        consumer = self.consumer(auto_offset_reset="error")
        consumer.assign([ck.TopicPartition(self.name, 0, 0)])
        self.assertEqual(self.values(1, consumer), [b"second"])

    def test_the_command_line_creates_a_log(self):
        self.command("topic", "create", self.name, "--log")
        described = json.loads(self.command("topic", "describe", self.name, "--json"))
        self.assertEqual((described["log"], described["retain_age_ms"]), (True, 7 * 86_400_000))

    def test_offsets_can_be_deleted_unless_a_member_subscribes(self):
        self.create()
        topic_type = OffsetDeleteRequest.OffsetDeleteRequestTopic
        topics = [topic_type(name=self.name, partitions=[topic_type.OffsetDeleteRequestPartition()])]

        def delete():
            answer = self.ask(OffsetDeleteRequest(version=0, group_id=self.name, topics=topics))
            return answer.error_code or answer.topics[0].partitions[0].error_code

        self.assertEqual(delete(), GROUP_ID_NOT_FOUND)
        self.send(self.producer())
        member = self.consumer(enable_auto_commit=False)
        member.subscribe([self.name])
        member.commit(self.take(1, member)[0], asynchronous=False)
        self.assertEqual(delete(), GROUP_SUBSCRIBED_TO_TOPIC)
        member.close()
        self.assertEqual(delete(), 0)
        self.assertEqual(
            self.consumer().committed([ck.TopicPartition(self.name, 0)], WAIT)[0].offset, ck.OFFSET_INVALID
        )

    def test_tools_see_a_transaction_and_its_producer(self):
        self.create()
        producer = self.producer(transactional_id=self.name, transaction_timeout_ms=50_000)
        producer.init_transactions(WAIT)
        producer.begin_transaction()
        self.send(producer)

        def listed(**filters):
            answer = self.ask(ListTransactionsRequest(version=1, **filters))
            return [
                row.transaction_state
                for row in answer.transaction_states
                if row.transactional_id == self.name
            ]

        self.assertEqual(listed(state_filters=["Ongoing"]), ["Ongoing"])
        self.assertEqual(listed(state_filters=["Empty"]) + listed(duration_filter=600_000), [])
        request = DescribeTransactionsRequest(version=0, transactional_ids=[self.name, "unknown"])
        known, unknown = self.ask(request).transaction_states
        self.assertEqual(
            (known.transaction_timeout_ms, unknown.error_code), (50_000, TRANSACTIONAL_ID_NOT_FOUND)
        )
        self.assertAlmostEqual(known.transaction_start_time_ms / 1000, time.time(), delta=WAIT)
        producer.commit_transaction(WAIT)
        nodes.until(lambda: listed() == ["CompleteCommit"])
        topics = [DescribeProducersRequest.TopicRequest(name=self.name, partition_indexes=[0])]
        [partition] = self.ask(DescribeProducersRequest(version=0, topics=topics)).topics[0].partitions
        found = [(row.producer_id, row.last_sequence) for row in partition.active_producers]
        self.assertEqual(found, [(known.producer_id, 0)])

    def test_the_settings_of_the_cluster_take_effect(self):
        self.use(kafka_node(self.addCleanup))
        patient = {"transactional_id": self.name, "transaction_timeout_ms": 3_600_000}
        with self.refused("INVALID_TRANSACTION_TIMEOUT"):
            self.producer(**patient).init_transactions(WAIT)
        self.configure(transaction_max_timeout_ms="3600000", num_partitions="5", log_retention_ms="-1")
        self.producer(**patient).init_transactions(WAIT)
        self.send(self.producer())
        admin, topic, broker = self.admin(), ConfigResource("topic", self.name), ConfigResource("broker", "1")
        self.assertEqual(len(admin.list_topics(self.name, WAIT).topics[self.name].partitions), 5)
        self.assertEqual(admin.describe_configs([topic])[topic].result(WAIT)["retention.ms"].value, "-1")
        entry = admin.describe_configs([broker])[broker].result(WAIT)["num.partitions"]
        self.assertEqual((entry.value, entry.is_default, entry.is_read_only), ("5", False, False))
        self.configure(auto_create_topics_enable="false")
        self.assertEqual(
            admin.list_topics("other", WAIT).topics["other"].error.name(), "UNKNOWN_TOPIC_OR_PART"
        )
        with self.refused("INVALID_CONFIG"):
            self.configure(num_partitions="0")

    def test_a_readmitted_producer_loses_no_record_that_had_to_wait(self):
        self.create()
        producer = self.producer(enable_idempotence=True, linger_ms=50, batch_num_messages=1)
        self.send(producer, b"old")
        self.recreate()
        rival = self.producer(transactional_id=self.name)
        rival.init_transactions(WAIT)
        rival.begin_transaction()
        self.send(rival, b"aborted", headers={"chronon-id": "contested"})
        producer.produce(self.name, b"first", headers={"chronon-id": "contested"})
        producer.produce(self.name, b"second")
        self.assertEqual(producer.flush(2), 2)
        rival.abort_transaction(WAIT)
        self.assertEqual(producer.flush(WAIT), 0)
        self.assertEqual(self.values(2), [b"first", b"second"])
