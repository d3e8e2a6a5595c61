"""Share groups, with librdkafka's consumer."""

import confluent_kafka as ck
import nodes
from cluster import bootstrap, cluster
from confluent_kafka.admin import NewTopic
from kafka_case import WAIT, KafkaCase
from nodes import until


class Shares(KafkaCase):
    def member(self, **more):
        settings = self.settings({"group_id": self.name, "fetch_wait_max_ms": 50} | more)
        member = self.enterContext(ck.ShareConsumer(settings))
        member.subscribe([self.name])
        return member

    def test_records_are_delayed_accepted_released_and_rejected(self):
        self.create()
        producer = self.producer()
        self.send(producer, b"later", headers={"chronon-delay-ms": "500"})
        for value in [b"good", b"again", b"bad"]:
            self.send(producer, value, key=b"\xff", headers={"h": b"\0"})
        member = self.member(share_acknowledgement_mode="explicit")
        verdicts = {(b"again", 1): ck.AcknowledgeType.RELEASE, (b"bad", 1): ck.AcknowledgeType.REJECT}
        seen = []

        def work():
            for record in member.poll(0.1):
                seen.append((record.value(), record.delivery_count()))
                member.acknowledge(record, verdicts.get(seen[-1], ck.AcknowledgeType.ACCEPT))
                if record.value() == b"good":
                    self.assertEqual((record.key(), record.headers()), (b"\xff", [("h", b"\0")]))
            self.assertFalse(any(member.commit_sync(WAIT).values()))
            return len(seen) >= 5

        until(work)
        self.assertCountEqual(seen, [(b"good", 1), (b"again", 1), (b"again", 2), (b"bad", 1), (b"later", 1)])
        self.assertIn("has rejected it", str(self.node.api.get(f"/v1/topics/{self.name}/groups/{self.name}/dead-letters")))

    def test_a_record_that_is_always_released_is_a_dead_letter_after_five_deliveries(self):
        self.create()
        self.send(self.producer(), b"bad")
        member = self.member(share_acknowledgement_mode="explicit")
        group = f"/v1/topics/{self.name}/groups/{self.name}"
        counts = []

        def release():
            for record in member.poll(0.1):
                counts.append(record.delivery_count())
                self.node.api.patch(group, {"backoff": "1ms"}, 204)
                member.acknowledge(record, ck.AcknowledgeType.RELEASE)
            member.commit_sync(WAIT)
            return len(counts) > 5 or (counts and self.node.api.get(f"{group}/dead-letters")["dead_letters"])

        until(release)
        self.assertEqual(counts, [1, 2, 3, 4, 5])

    def test_a_group_without_members_does_not_hold_back_retention(self):
        admin = self.admin()
        topic = NewTopic(self.name, 1, config={"retention.bytes": "10000"})
        admin.create_topics([topic])[self.name].result(WAIT)
        producer = self.producer()
        self.send(producer, b"first")
        member = self.member()
        until(lambda: member.poll(0.1))
        member.close()
        for _ in range(100):
            producer.produce(self.name, bytes(1000))
        self.assertEqual(producer.flush(WAIT), 0)
        reader = self.consumer()
        until(lambda: reader.get_watermark_offsets(ck.TopicPartition(self.name, 0), WAIT)[0] > 90)

    def test_two_members_share_the_partitions_of_three_nodes_and_outlive_one(self):
        started = self.enterContext(cluster(nodes.BINARY, 3))
        self.servers = bootstrap(started)
        self.create(3)
        producer = self.producer(enable_idempotence=True)
        members = [self.member(max_poll_records=5) for _ in range(2)]
        seen = []

        def work(count):
            for member in members:
                seen.extend(int(record.value()) for record in member.poll(0.1))
                member.commit_sync(WAIT)
            return len(seen) >= count

        def pass_on(numbers):
            for number in numbers:
                producer.produce(self.name, str(number), partition=number % 3)
            self.assertEqual(producer.flush(WAIT), 0)
            until(lambda: work(numbers.stop))

        pass_on(range(30))
        started[0].kill()
        pass_on(range(30, 60))
        self.assertCountEqual(seen, range(60))
