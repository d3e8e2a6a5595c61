"""A test case with clients of confluent-kafka, and with raw connections."""

import atexit
import functools
import logging
import socket
import struct
import unittest

import confluent_kafka as ck
from confluent_kafka.admin import AdminClient, NewTopic
from nodes import WAIT_SECONDS_MAX as WAIT
from nodes import Node, until

# Many tests provoke errors, which the clients would print.
QUIET = logging.getLogger("kafka")
QUIET.addHandler(logging.NullHandler())


def kafka_node(clean_up, *flags):
    return Node(clean_up, "--kafka=127.0.0.1:0", *flags)


@functools.cache
def shared_node():
    return kafka_node(atexit.register)


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def sized(data):
    return struct.pack(">i", len(data)) + data


def frame(key, version, body=b"", id=7):
    return sized(struct.pack(">hhi", key, version, id) + string("test") + body)


class Raw(socket.socket):
    def read(self):
        """Returns the next frame, or None once the node has closed the connection."""
        size = self.exactly(4)
        return self.exactly(int.from_bytes(size)) if size else None

    def ask(self, *request):
        """Returns the body of a request's answer."""
        self.sendall(frame(*request))
        answer = self.read()
        return answer and answer[4:]

    def exactly(self, count):
        data = b""
        while len(data) < count and (more := self.recv(count - len(data))):
            data += more
        return data


class KafkaCase(unittest.TestCase):
    """Each test has a name of its own for its topic, group and transactional id."""

    node = None

    def setUp(self):
        self.use(self.node or shared_node())

    def use(self, node):
        self.node, self.servers, self.name = node, node.address("kafka"), self._testMethodName

    def settings(self, more):
        named = {key if key.endswith("_cb") else key.replace("_", "."): value for key, value in more.items()}
        return {"bootstrap.servers": self.servers, "logger": QUIET, **named}

    def admin(self, **more):
        return AdminClient(self.settings(more))

    def producer(self, **more):
        return ck.Producer(self.settings(more))

    def consumer(self, **more):
        own = {"group_id": self.name, "auto_offset_reset": "earliest", "fetch_wait_max_ms": 50}
        consumer = ck.Consumer(self.settings(own | more))
        self.addCleanup(consumer.close)
        return consumer

    def create(self, partitions=1, **more):
        admin = self.admin(**more)
        admin.create_topics([NewTopic(self.name, partitions)])[self.name].result(WAIT)

    def send(self, producer, value=b"v", **fields):
        """Produces one record, and returns its delivery report."""
        reports = []
        producer.produce(self.name, value, on_delivery=lambda _, sent: reports.append(sent), **fields)
        self.assertEqual(producer.flush(WAIT), 0)
        if reports[0].error():
            raise ck.KafkaException(reports[0].error())
        return reports[0]

    def take(self, count, consumer=None, **more):
        """Returns the next records of a consumer, or else the first ones of partition 0."""
        if consumer is None:
            consumer = self.consumer(enable_auto_commit=False, **more)
            consumer.assign([ck.TopicPartition(self.name, 0, ck.OFFSET_BEGINNING)])
        records = []

        def has_all():
            for record in consumer.consume(count - len(records), 0.05):
                if record.error():
                    raise ck.KafkaException(record.error())
                records.append(record)
            return len(records) == count

        until(has_all)
        return records

    def values(self, count, consumer=None, **more):
        return [record.value() for record in self.take(count, consumer, **more)]

    def refused(self, code):
        return self.assertRaisesRegex(ck.KafkaException, f"code={code},")

    def raw(self):
        connection = self.enterContext(Raw())
        connection.settimeout(WAIT)
        connection.connect(("127.0.0.1", int(self.node.address("kafka").split(":")[1])))
        return connection

    def metric(self, name, api=None):
        response = (api or self.node.api).exchange("GET", "/metrics")
        self.assertEqual(response.status, 200)
        lines = response.body.decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(f"chronon_kafka_{name}"))
