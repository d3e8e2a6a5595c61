"""Records, groups, transactions and administration."""

import time

import confluent_kafka as ck
import nodes
from cluster import bootstrap, cluster
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from kafka_case import WAIT, KafkaCase
from waiting import slowdown

import kafka


class Records(KafkaCase):
    def setUp(self):
        super().setUp()
        self.create()
        self.events = f"/v1/topics/{self.name}/events"

    def test_every_codec_keeps_keys_nulls_and_headers(self):
        headers = [("a", b"\xff" * 300), ("null", None), ("a", b"")]
        sent = {"gzip": (None, b""), "snappy": (b"", None), "lz4": (b"\0\xff", b"\x80"), "zstd": (b"k", b"v")}
        for codec, (key, value) in sent.items():
            self.send(self.producer(compression_type=codec), value, key=key, headers=headers)
        read = [
            (record.offset(), (record.key(), record.value()), record.headers()) for record in self.take(4)
        ]
        self.assertEqual(read, [(offset, pair, headers) for offset, pair in enumerate(sent.values())])

    def test_kafka_and_http_share_a_topic(self):
        self.send(self.producer(), b"from Kafka", headers={"chronon-id": "k", "colour": "red"})
        self.node.api.post(self.events, {"id": "h", "payload": "from HTTP"}, 201)
        self.assertEqual(self.values(2), [b"from Kafka", b"from HTTP"])
        event = self.node.api.get(f"{self.events}/k")
        self.assertEqual((event["payload"], event["meta"]["colour"]), ("from Kafka", "red"))

    def test_outputs_with_the_headers_of_a_native_event_are_no_duplicates(self):
        self.node.api.post(self.events, {"id": "h", "payload": "input"}, 201)
        [record], producer = self.take(1), self.producer()
        self.assertEqual(dict(record.headers())["chronon-event-id"], b"h")
        for value in (b"a", b"b"):
            self.send(producer, value, headers=record.headers())
        self.assertEqual(self.values(3), [b"input", b"a", b"b"])

    def test_a_scheduled_record_comes_when_due_unless_cancelled(self):
        producer, began = self.producer(), time.time()
        seconds = 3 * slowdown()
        delay = {"chronon-delay-ms": str(seconds * 1000)}
        self.send(producer, b"cancelled", headers={"chronon-id": "c\n", **delay})
        self.node.api.delete(f"{self.events}/c")
        self.send(producer, b"later", headers=delay)
        self.send(producer, b"now")
        self.assertEqual(self.values(2), [b"now", b"later"])
        self.assertGreaterEqual(time.time(), began + seconds)
        with self.refused("INVALID_RECORD"):
            self.send(producer, headers={"chronon-delay-ms": "soon"})
        self.assertIn("must be a whole decimal number", self.node.log.read_text())

    def test_one_client_resumes_the_group_of_the_other(self):
        producer = kafka.KafkaProducer(bootstrap_servers=self.servers)
        self.addCleanup(producer.close)
        self.assertEqual(producer.send(self.name, b"first").get(WAIT).offset, 0)
        options = {"group_id": self.name, "auto_offset_reset": "earliest", "consumer_timeout_ms": WAIT * 1000}
        first = kafka.KafkaConsumer(self.name, bootstrap_servers=self.servers, **options)
        self.assertEqual(next(first).value, b"first")
        first.commit()
        first.close()
        producer.send(self.name, b"second").get(WAIT)
        second, admin = self.consumer(client_id="second"), self.admin()
        second.subscribe([self.name])
        self.assertEqual(self.values(1, second), [b"second"])
        group = admin.describe_consumer_groups([self.name])[self.name].result(WAIT)
        self.assertEqual([member.client_id for member in group.members], ["second"])
        with self.refused("NON_EMPTY_GROUP"):
            admin.delete_consumer_groups([self.name])[self.name].result(WAIT)

    def test_records_and_offsets_commit_together(self):
        producer, consumer = self.producer(transactional_id=self.name), self.consumer()
        producer.init_transactions(WAIT)
        for offset, end in enumerate([producer.commit_transaction, producer.abort_transaction] * 2):
            producer.begin_transaction()
            self.send(producer, b"%d" % offset)
            offsets = [ck.TopicPartition(self.name, 0, offset)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), WAIT)
            end(WAIT)
        self.assertEqual(self.values(2), [b"0", b"2"])
        self.assertEqual(consumer.committed(offsets, WAIT)[0].offset, 2)

    def test_a_topic_is_configured_truncated_grown_and_deleted(self):
        admin, name = self.admin(), self.name

        def result(futures):
            return next(iter(futures.values())).result(WAIT)

        def change(key, value, operation):
            entries = [ConfigEntry(key, value, incremental_operation=operation)]
            result(
                admin.incremental_alter_configs([ConfigResource("topic", name, incremental_configs=entries)])
            )
            return result(admin.describe_configs([ConfigResource("topic", name)]))[key].value

        self.send(self.producer())
        self.assertEqual(result(admin.delete_records([ck.TopicPartition(name, 0, 1)])).low_watermark, 1)
        self.assertEqual(change("cleanup.policy", "compact", AlterConfigOpType.APPEND), "delete,compact")
        with self.refused("INVALID_CONFIG"):
            change("retention.ms", "long", AlterConfigOpType.SET)
        result(admin.create_partitions([NewPartitions(name, 3)]))
        before = result(admin.describe_topics(ck.TopicCollection([name])))
        self.assertEqual(len(before.partitions), 3)
        result(admin.delete_topics([name]))
        with self.refused("UNKNOWN_TOPIC_OR_PART"):
            result(admin.delete_topics([name]))
        with self.refused("INVALID_REPLICA_ASSIGNMENT"):
            result(admin.create_topics([NewTopic(name, 1, replica_assignment=[[1]])]))
        self.create()
        after = result(admin.describe_topics(ck.TopicCollection([name])))
        self.assertNotEqual(str(after.topic_id), str(before.topic_id))


class ThreeNodes(KafkaCase):
    def test_an_idempotent_producer_survives_the_loss_of_its_leader(self):
        three = self.enterContext(cluster(nodes.BINARY, 3))
        self.servers = bootstrap(three)
        self.create()
        producer, admin = self.producer(enable_idempotence=True, batch_num_messages=10), self.admin()
        nodes.until(lambda: len(admin.list_topics(timeout=WAIT).brokers) == 3)
        self.consumer().commit(offsets=[ck.TopicPartition(self.name, 0, 0)], asynchronous=False)
        self.assertEqual([of.group_id for of in admin.list_consumer_groups().result(WAIT).valid], [self.name])
        leader = producer.list_topics(self.name, WAIT).topics[self.name].partitions[0].leader
        values, reports = [b"%d" % number for number in range(1000)], []
        for value in values:
            producer.produce(self.name, value, on_delivery=lambda error, _: reports.append(error))
        while not reports:
            self.assertTrue(producer.poll(WAIT))
        three[leader - 1].kill()
        self.assertEqual((producer.flush(2 * WAIT), set(reports)), (0, {None}))
        self.assertEqual(self.values(len(values)), values)
