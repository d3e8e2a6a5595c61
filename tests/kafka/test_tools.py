"""What consoles, monitors and older programs ask for."""

import struct

import nodes
from cluster import cluster
from confluent_kafka import TopicPartition
from confluent_kafka.admin import ConfigResource, NewTopic
from kafka.protocol.admin import DescribeConfigsResponse, DescribeLogDirsResponse
from kafka.protocol.consumer import OffsetFetchResponse
from kafka_case import WAIT, KafkaCase, string

OFFSET_COMMIT, OFFSET_FETCH, DESCRIBE_CONFIGS, DESCRIBE_LOG_DIRS = 8, 9, 32, 35
NULL = struct.pack(">i", -1)


def array(*elements):
    return struct.pack(">i", len(elements)) + b"".join(elements)


class Tools(KafkaCase):
    def create_with(self, config):
        admin = self.admin()
        admin.create_topics([NewTopic(self.name, 1, config=config)])[self.name].result(WAIT)

    def described(self, kind, name):
        admin = self.admin()
        [result] = admin.describe_configs([ConfigResource(kind, name)]).values()
        return {key: entry.value for key, entry in result.result(WAIT).items()}

    def test_a_commit_of_version_1_is_stored(self):
        self.create(2)
        offsets = [struct.pack(">iqq", index, 7 + index, 99) + string(f"note {index}") for index in (0, 1)]
        member = string(self.name) + NULL + string("")
        self.raw().ask(OFFSET_COMMIT, 1, member + array(string(self.name) + array(*offsets)))
        stored = self.consumer().committed([TopicPartition(self.name, index) for index in (0, 1)], WAIT)
        self.assertEqual([(row.offset, row.metadata) for row in stored], [(7, "note 0"), (8, "note 1")])

    def test_one_request_reads_the_offsets_of_several_groups(self):
        self.create()
        wanted = {"tools-a": 3, "tools-b": 5}
        for group, offset in wanted.items():
            position = TopicPartition(self.name, 0, offset)
            self.consumer(group_id=group).commit(offsets=[position], asynchronous=False)
        answer = self.raw().ask(OFFSET_FETCH, 8, b"\0\x03\x08tools-a\0\0\x08tools-b\0\0\0\0")
        groups = OffsetFetchResponse.decode(answer[1:], 8).groups
        found = {group.group_id: group.topics[0].partitions[0].committed_offset for group in groups}
        self.assertEqual(found, wanted)

    def test_settings_of_version_0_tell_defaults_apart(self):
        self.create_with({"retention.ms": "5000"})
        keys = array(string("retention.ms"), string("retention.bytes"))
        answer = self.raw().ask(DESCRIBE_CONFIGS, 0, array(b"\x02" + string(self.name) + keys))
        [result] = DescribeConfigsResponse.decode(answer, 0).results
        found = [(config.value, config.is_default) for config in result.configs]
        self.assertEqual(found, [("5000", False), ("-1", True)])

    def test_a_described_topic_can_be_copied(self):
        self.create()
        original = self.described("topic", self.name)
        self.assertEqual(original["remote.storage.enable"], "false")
        self.name += "-copy"
        self.create_with(original)
        self.assertEqual(self.described("topic", self.name), original)

    def test_a_value_that_would_not_hold_is_refused(self):
        for key, value, reason in [
            ("remote.storage.enable", "true", "no remote storage"),
            ("message.timestamp.after.max.ms", "1000", "any timestamp"),
            ("max.message.bytes", "4194305", "0 to 4194304"),
        ]:
            with self.refused("INVALID_CONFIG") as refusal:
                self.create_with({key: value})
            self.assertIn(reason, str(refusal.exception))

    def test_log_dirs_have_the_sizes_of_the_selected_partitions(self):
        self.create(3)
        self.send(self.producer(), bytes(5000), partition=2)
        selection = array(string(self.name) + array(struct.pack(">i", 1), struct.pack(">i", 2)))
        for topics, expected in [(selection, {1: 0, 2: 5}), (NULL, {0: 0, 1: 0, 2: 5})]:
            answer = self.raw().ask(DESCRIBE_LOG_DIRS, 1, topics)
            [directory] = DescribeLogDirsResponse.decode(answer, 1).results
            [topic] = [topic for topic in directory.topics if topic.name == self.name]
            sizes = {row.partition_index: row.partition_size // 1000 for row in topic.partitions}
            self.assertEqual(sizes, expected)

    def test_the_defaults_hold_and_a_dead_node_stays_a_replica(self):
        first, _, third = self.enterContext(cluster(nodes.BINARY, 3))
        self.use(first)
        self.create(-1)

        def partitions():
            return self.admin().list_topics(self.name, WAIT).topics[self.name].partitions

        def replicas():
            return {(len(row.replicas), len(row.isrs)) for row in partitions().values()}

        nodes.until(lambda: replicas() == {(3, 3)})
        defaults = self.described("broker", "1")
        self.assertEqual(defaults["default.replication.factor"], "3")
        self.assertEqual(int(defaults["num.partitions"]), len(partitions()))
        third.kill()
        nodes.until(lambda: replicas() == {(3, 2)})
