"""Kafka clients on librdkafka, which fill the log `records`, copy it in transactions, and judge all logs."""

import itertools
import json
import random
import threading
import time
from concurrent.futures import Future

import confluent_kafka as ck
from confluent_kafka.admin import AdminClient, NewTopic
from history import History, assert_not_early
from machines import SECONDS_MAX
from witness import KAFKA_PORT, draw_due

PARTITIONS = 3
INPUT = "records"
OUTPUTS = ("left", "right")
LOGS = (INPUT, *OUTPUTS)
OFFSETS_SECONDS_MAX = 30
CONSUMER_SETTINGS = {"isolation.level": "read_committed", "auto.offset.reset": "earliest"}


def connection_settings(api):
    return {
        "bootstrap.servers": ",".join(f"{machine.address}:{KAFKA_PORT}" for machine in api.machines),
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(api.authority),
        "sasl.mechanism": "PLAIN",
        "sasl.username": "witness",
        "sasl.password": api.token,
        "reconnect.backoff.max.ms": 1000,
        "log_level": 0,
    }


def create_logs(api):
    admin = AdminClient(connection_settings(api))
    topics = [NewTopic(name, PARTITIONS) for name in LOGS]
    for creation in admin.create_topics(topics, request_timeout=SECONDS_MAX).values():
        creation.result()


def fetch(consumer):
    """Returns the next records. The client recovers by itself from an error that is not fatal."""
    records = consumer.consume(500, 0.3)
    for record in records:
        assert not (record.error() and record.error().fatal()), record.error()
    return [record for record in records if not record.error()]


def send_offsets(producer, offsets, membership):
    """Adds offsets to the open transaction, or raises TimeoutError.

    librdkafka ignores this call's timeout, and waits forever if the group's coordinator has left the cluster,
    as a wiped node does. The call therefore gets a thread that can be abandoned.
    """
    outcome = Future()

    def send():
        try:
            outcome.set_result(producer.send_offsets_to_transaction(offsets, membership, SECONDS_MAX))
        except ck.KafkaException as error:
            outcome.set_exception(error)

    threading.Thread(target=send, daemon=True).start()
    outcome.result(OFFSETS_SECONDS_MAX)


class KafkaProducer:
    """An idempotent producer. Its records have no message ids, so only their sequence numbers stop repeats."""

    def __init__(self, api):
        settings = {"enable.idempotence": True, "compression.type": "lz4", "message.timeout.ms": 0}
        self.producer = ck.Producer(connection_settings(api) | settings)
        self.numbers = itertools.count()
        self.history = History()

    def step(self):
        number = next(self.numbers)
        is_delayed = random.random() < 0.25
        due = draw_due() if is_delayed else time.time()
        headers = {"chronon-deliver-at": str(int(due * 1000))} if is_delayed else {}
        id = f"record-{number}"
        value = json.dumps({"id": id, "due": due, "sequence": None if is_delayed else number})
        self.history.begin(id, due)
        partition = number % PARTITIONS
        self.producer.produce(INPUT, value, partition=partition, headers=headers, on_delivery=self.confirm)
        self.producer.poll(0)
        time.sleep(0.05)

    def confirm(self, error, record):
        assert error is None, f"{record.value()} is refused: {error}"
        self.history.confirm(json.loads(record.value())["id"])

    def flush(self):
        unanswered = self.producer.flush(SECONDS_MAX)
        assert unanswered == 0, f"{unanswered} records have no answer"


class KafkaCopier:
    """Copies the input to both outputs, and commits its offsets in the same transactions."""

    def __init__(self, api):
        self.settings = connection_settings(api)
        self.consumer = None
        self.producer = None
        self.batch_numbers = itertools.count()
        self.aborts = 0

    def step(self):
        try:
            if self.consumer is None:
                self.start()
            if records := fetch(self.consumer):
                if next(self.batch_numbers) % 5 == 0:
                    self.abort_one()
                self.copy(records)
        except (ck.KafkaException, TimeoutError) as error:
            # The next start ends the open transaction, and resumes from the committed offsets.
            print(f"the copier restarts after {error!r}")
            self.close()

    def start(self):
        self.producer = ck.Producer(self.settings | {"transactional.id": "copier"})
        self.producer.init_transactions(SECONDS_MAX)
        membership = {"group.id": "copier", "enable.auto.commit": False}
        self.consumer = ck.Consumer(self.settings | CONSUMER_SETTINGS | membership)
        self.consumer.assign([ck.TopicPartition(INPUT, index) for index in range(PARTITIONS)])

    def copy(self, records):
        self.producer.begin_transaction()
        for record in records:
            for topic in OUTPUTS:
                self.producer.produce(topic, record.value(), partition=record.partition())
        ends = {record.partition(): record.offset() + 1 for record in records}
        offsets = [ck.TopicPartition(INPUT, index, end) for index, end in ends.items()]
        send_offsets(self.producer, offsets, self.consumer.consumer_group_metadata())
        self.producer.commit_transaction(SECONDS_MAX)

    def abort_one(self):
        """Aborts records that the cluster has taken. No history has their id, so no reader may see it."""
        self.producer.begin_transaction()
        value = json.dumps({"id": f"aborted-{self.aborts}", "due": 0, "sequence": None})
        for topic in OUTPUTS:
            self.producer.produce(topic, value)
        self.producer.flush(SECONDS_MAX)
        self.producer.abort_transaction(SECONDS_MAX)
        self.aborts += 1

    def close(self):
        if self.consumer is not None:
            self.consumer.close()
        self.consumer = None
        self.producer = None


class KafkaReader:
    """A member of a Kafka group. Fails if a record is early, is stored twice, or is out of order."""

    def __init__(self, api, group):
        membership = {"group.id": group, "session.timeout.ms": 10_000}
        self.consumer = ck.Consumer(connection_settings(api) | CONSUMER_SETTINGS | membership)
        self.consumer.subscribe(list(LOGS))
        self.places = {topic: {} for topic in LOGS}
        self.arrivals = {}
        self.last_sequences = {}

    def step(self):
        for record in fetch(self.consumer):
            self.judge(record)

    def judge(self, record):
        topic = record.topic()
        value = json.loads(record.value())
        id = value["id"]
        place = (record.partition(), record.offset())
        # After a rebalance, the member reads again from its committed offsets.
        if first_place := self.places[topic].get(id):
            assert place == first_place, f"{topic}: {id} is stored at {first_place} and {place}"
            return
        assert_not_early(topic, id, value["due"], time.time())
        if value["sequence"] is not None:
            last_sequence = self.last_sequences.get((topic, record.partition()), -1)
            assert value["sequence"] > last_sequence, f"{topic}: {id} follows record-{last_sequence}"
            self.last_sequences[topic, record.partition()] = value["sequence"]
        self.places[topic][id] = place
        self.arrivals[topic, id] = time.time()

    def assert_offsets_kept(self, original, cut):
        """Compares the records that the original cluster has served before its backup."""
        for (topic, id), arrival in original.arrivals.items():
            if arrival < cut.begin:
                old_place = original.places[topic][id]
                new_place = self.places[topic].get(id)
                assert new_place == old_place, f"{topic}: {id} has moved from {old_place} to {new_place}"

    def close(self):
        self.consumer.close()
