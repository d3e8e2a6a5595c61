"""Writes the state of Kafka clients into a fixture, and checks it value by value."""

import socket
import struct
from contextlib import closing
from typing import Any

from confluent_kafka import (  # type: ignore[import-not-found, unused-ignore]
    OFFSET_BEGINNING,
    Consumer,
    Producer,
    TopicPartition,
    admin,
)
from kafka.record.default_records import (  # type: ignore[import, unused-ignore]
    DefaultRecordBatchBuilder,
)
from nodes import WAIT_SECONDS_MAX, WRITTEN_AT, Cluster, Failure, wait_until

TIMESTAMP_MS = 1_700_000_000_000
LOG_SETTINGS = {"retention.ms": "-1", "max.message.bytes": "70000", "segment.bytes": "2000000"}
TABLE_SETTINGS = {"cleanup.policy": "compact", "min.compaction.lag.ms": "0", "max.compaction.lag.ms": "1"}
HEADERS: Any = [("twice", b"1"), ("twice", b"\xff"), ("null", None)]
# API keys, each with the version that is used here.
PRODUCE = (0, 3)
METADATA = (3, 1)
API_VERSIONS = (18, 0)
INIT_PRODUCER_ID = (22, 0)


def write(cluster: Cluster, part: str) -> None:
    log = f"{part}-log"
    table = f"{part}-table"
    client = admin.AdminClient(settings(cluster))
    for topic, config in {log: LOG_SETTINGS, table: TABLE_SETTINGS}.items():
        client.create_topics([admin.NewTopic(topic, 1, config=config)])[topic].result(WAIT_SECONDS_MAX)
    producer = Producer(settings(cluster) | {"compression.type": "zstd", "enable.idempotence": True})
    producer.produce(log, b"truncated")
    producer.produce(log, b"z" * 1000, b"\xfe", headers=HEADERS, timestamp=TIMESTAMP_MS)
    producer.produce(log, None, b"null")
    for key, value in [("a", "old"), ("b", "only"), ("a", "new")]:
        producer.produce(table, value, key)
    expect("unsent records", producer.flush(WAIT_SECONDS_MAX), 0)
    producer.produce(log, b"later", headers={"chronon-id": "later", "chronon-deliver-at": "4891363200000"})
    expect("unsent records", producer.flush(WAIT_SECONDS_MAX), 0)
    for deletion in client.delete_records([TopicPartition(log, 0, 1)]).values():
        deletion.result(WAIT_SECONDS_MAX)
    producer_id, _ = init_producer(cluster, None)
    cluster.ask("kv", "set", f"{part}-producer", str(producer_id))
    expect("the offset of a first batch", produce_first_batch(cluster, log, producer_id), 3)
    write_transactions(cluster, part)
    wait_until("the table is compacted", lambda: read(cluster, table, 1)[0].offset() == 1)


def write_transactions(cluster: Cluster, part: str) -> None:
    """Commits a record together with a group's offset, aborts a second, and leaves a third open."""
    log = f"{part}-log"
    producer = Producer(settings(cluster) | {"transactional.id": part, "transaction.timeout.ms": 900_000})
    producer.init_transactions(WAIT_SECONDS_MAX)
    for fate in ("committed", "aborted", "open"):
        producer.begin_transaction()
        producer.produce(log, fate)
        expect("unsent records", producer.flush(WAIT_SECONDS_MAX), 0)
        if fate == "committed":
            with consumer(cluster, f"{part}-readers") as reader:
                offsets = [TopicPartition(log, 0, 2, "a note")]
                producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata())
            producer.commit_transaction(WAIT_SECONDS_MAX)
        elif fate == "aborted":
            producer.abort_transaction(WAIT_SECONDS_MAX)


def check_logs(cluster: Cluster, part: str, end: int) -> None:
    """Checks the settings, the records and the committed offset. A backup has these too."""
    log = f"{part}-log"
    table = f"{part}-table"
    client = admin.AdminClient(settings(cluster))
    for topic, config in {log: LOG_SETTINGS, table: TABLE_SETTINGS}.items():
        [description] = client.describe_configs([admin.ConfigResource("topic", topic)]).values()
        entries = description.result(WAIT_SECONDS_MAX)
        expect(f"the settings of {topic}", {key: entries[key].value for key in config}, config)
    with consumer(cluster, f"{part}-readers") as reader:
        [committed] = reader.committed([TopicPartition(log, 0)], WAIT_SECONDS_MAX)
        expect("the committed offset", (committed.offset, committed.metadata), (2, "a note"))
        # The open transaction has timed out, and holds back the end until the coordinator has aborted it.
        wait_until("the log is stable", lambda: reader.get_watermark_offsets(committed, WAIT_SECONDS_MAX)[1] >= end)
        expect(f"the bounds of {log}", reader.get_watermark_offsets(committed, WAIT_SECONDS_MAX), (1, end))
    cluster.ask("schedule", "run-now", log, "later")
    records = read(cluster, log, 5)
    stated = [(1, b"\xfe", b"z" * 1000), (2, b"null", None), (3, None, b"once"), (4, None, b"committed")]
    expect(log, contents(records), [*stated, (end, None, b"later")])
    expect(
        "the headers and the time", (records[0].headers(), records[0].timestamp()[1]), (HEADERS, TIMESTAMP_MS)
    )
    expect(table, contents(read(cluster, table, 2)), [(1, b"b", b"only"), (2, b"a", b"new")])


def check_producers(cluster: Cluster, part: str) -> None:
    """Checks that sequences, producer ids and epochs go on. Only a data directory has these."""
    producer_id = int(cluster.ask("kv", "get", f"{part}-producer")["value"])
    expect("the offset of a repeated batch", produce_first_batch(cluster, f"{part}-log", producer_id), 3)
    transactional_id, epoch = init_producer(cluster, part)
    # A new id would be this run's time in microseconds.
    is_stored = producer_id < transactional_id < (WRITTEN_AT.timestamp() + 600) * 1e6
    expect(f"the transactional producer {transactional_id} is the stored one", is_stored, True)
    expect(f"epoch {epoch} fences the stored one", epoch > 0, True)
    expect("a new producer gets a new id", init_producer(cluster, None)[0] > transactional_id, True)


def check_scram(cluster: Cluster, part: str, token: dict[str, str]) -> None:
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        login = {"sasl.mechanism": mechanism, "sasl.username": token["id"], "sasl.password": token["token"]}
        client = admin.AdminClient(settings(cluster) | login | {"security.protocol": "SASL_PLAINTEXT"})
        visible = sorted(client.list_topics(timeout=WAIT_SECONDS_MAX).topics)
        expect(f"the topics of a token under {mechanism}", visible, [f"{part}-log", f"{part}-orders"])


def wait_announced(cluster: Cluster) -> None:
    """Waits until the nodes have replaced the stored addresses, which clients would otherwise dial."""
    addresses = [node.address("kafka").split(":") for node in cluster.nodes.values()]
    brokers = [string(host) + struct.pack(">i", int(port)) for host, port in addresses]
    wait_until(
        "every node is listed", lambda: all(broker in call(cluster, METADATA, bytes(4)) for broker in brokers)
    )


def api_versions(cluster: Cluster) -> set[str]:
    ranges = struct.iter_unpack(">hhh", call(cluster, API_VERSIONS, b"")[6:])
    return {
        f"key {key:02} version {version:02}" for key, low, high in ranges for version in range(low, high + 1)
    }


def settings(cluster: Cluster) -> dict[str, Any]:
    return {"bootstrap.servers": cluster.nodes[1].address("kafka"), "log_level": 3}


def consumer(cluster: Cluster, group: str) -> closing[Any]:
    options = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    return closing(Consumer(settings(cluster) | options))


def read(cluster: Cluster, topic: str, count: int) -> Any:
    with consumer(cluster, "unused") as reader:
        reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return reader.consume(count, WAIT_SECONDS_MAX)


def contents(records: list[Any]) -> list[tuple[int, bytes | None, bytes | None]]:
    return [(record.offset(), record.key(), record.value()) for record in records]


def init_producer(cluster: Cluster, transactional_id: str | None) -> tuple[int, int]:
    answer = call(cluster, INIT_PRODUCER_ID, string(transactional_id) + struct.pack(">i", 60_000))
    _, error, producer_id, epoch = struct.unpack(">ihqh", answer)
    expect("the error of InitProducerId", error, 0)
    return producer_id, epoch


def produce_first_batch(cluster: Cluster, topic: str, producer_id: int) -> int:
    """Sends a producer's sequence number 0, which no client repeats on demand. Returns its offset."""
    builder = DefaultRecordBatchBuilder(2, 0, False, producer_id, 0, 0, 1000)
    builder.append(0, TIMESTAMP_MS, None, b"once", [])
    partition = struct.pack(">ii", 1, 0) + sized(bytes(builder.build()))
    answer = call(
        cluster, PRODUCE, string(None) + struct.pack(">hii", -1, 30_000, 1) + string(topic) + partition
    )
    error, offset, _, _ = struct.unpack(">hqqi", answer[-22:])
    expect("the error of Produce", error, 0)
    return int(offset)


def call(cluster: Cluster, api: tuple[int, int], body: bytes) -> bytes:
    host, port = cluster.nodes[1].address("kafka").split(":")
    with socket.create_connection((host, int(port)), WAIT_SECONDS_MAX) as link, link.makefile("rb") as answer:
        link.sendall(sized(struct.pack(">hhi", *api, 1) + string("compat") + body))
        return answer.read(int.from_bytes(answer.read(4)))[4:]


def string(text: str | None) -> bytes:
    return struct.pack(">h", -1) if text is None else struct.pack(">h", len(text)) + text.encode()


def sized(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


def expect(subject: str, found: object, stated: object) -> None:
    if found != stated:
        raise Failure(f"{subject}: expected {stated!r}, found {found!r}")
