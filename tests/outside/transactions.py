"""Transactions through generated gRPC stubs. Imported once there are stubs."""

import cronos_db_ext_pb2 as ext
import cronos_db_ext_pb2_grpc as ext_rpc
import cronos_db_pb2 as pb
import cronos_db_pb2_grpc as rpc
import grpc
import suite
from services import HOUR_MS, WAIT_S, refused_with
from waiting import slowdown

INVALID = grpc.StatusCode.INVALID_ARGUMENT


class Transaction:
    def __init__(self, client, id):
        self.client, self.id = client, id
        self.options = {"metadata": [("chronon-transaction-id", id)], "timeout": WAIT_S}

    def step(self, name, timeout_ms=None):
        call = getattr(rpc.TransactionServiceStub(self.client.channel), f"{name}Transaction")
        request = getattr(pb, f"{name}TransactionRequest")(transaction_id=self.id)
        metadata = [("chronon-transaction-timeout-ms", timeout_ms)] if timeout_ms else []
        return call(request, metadata=metadata, timeout=WAIT_S)

    def publish(self, event):
        return self.client.events.Publish(pb.PublishRequest(event=event), **self.options)

    def publish_batch(self, events):
        return self.client.events.PublishBatch(pb.PublishBatchRequest(events=events), **self.options)

    def ack(self, delivery, success=True):
        request = pb.AckRequest(delivery_id=delivery.delivery_id, success=success)
        [answer] = self.client.events.Ack(iter([request]), **self.options)
        return answer


def check(client):
    for test in (commit_and_abort, recovery, refusals, flow):
        suite.test(test, client)


def begin(client, id, timeout_ms=None):
    transaction = Transaction(client, id)
    answer = transaction.step("Begin", timeout_ms)
    assert answer.success and answer.created_ts > 0, answer
    return transaction


def event(topic, id):
    return pb.Event(topic=topic, message_id=str(id), schedule_ts=1, payload=b"x")


def ready(client, topic):
    request = ext.DescribeTopicRequest(topic=topic)
    info = ext_rpc.TopicServiceStub(client.channel).DescribeTopic(request, timeout=WAIT_S)
    return sum(partition.next_ready_seq for partition in info.partitions)


def commit_and_abort(client):
    assert client.publish("input", topic="tx-in").success
    member = client.subscribe("g", topic="tx-in", backoff_ms=1, ack_timeout_ms=HOUR_MS)
    for end, other, outputs in (("Abort", "Commit", 0), ("Commit", "Abort", 10)):
        delivery, transaction = member.take(), begin(client, end)
        refused_with(INVALID, lambda of=transaction, held=delivery: of.ack(held, success=False))
        assert transaction.ack(delivery).success
        assert transaction.publish(event("tx-out", "single")).success
        assert transaction.publish_batch([event("tx-out", n) for n in range(9)]).published_count == 9
        assert "open transaction" in client.publish("single", topic="tx-out").error
        assert transaction.step("Prepare").vote
        refused_with(INVALID, lambda of=transaction: of.publish(event("tx-out", "late")))
        assert ready(client, "tx-out") == 0
        assert [transaction.step(name).success for name in (end, end, other, "Begin")] == [
            True,
            True,
            False,
            False,
        ]
        assert ready(client, "tx-out") == outputs

    doomed = begin(client, "doomed")
    assert doomed.publish(event("tx-out", "again")).success
    assert not doomed.ack(delivery).success
    assert "was refused" in doomed.step("Commit").error
    assert ready(client, "tx-out") == 10
    member.close()


def recovery(client):
    def prepared():
        stub = ext_rpc.TransactServiceStub(client.channel)
        answer = stub.ListPrepared(ext.ListPreparedRequest(), timeout=WAIT_S)
        return [transaction.transaction_id for transaction in answer.transactions]

    # The coordinator lists 64 at a time.
    ids, still_open = [f"forgotten-{n}" for n in range(66)], begin(client, "still-open")
    assert all(begin(client, id).step("Prepare").vote for id in ids)
    assert prepared() == ids
    assert all(Transaction(client, id).step("Abort").success for id in ids)
    assert prepared() == []
    assert still_open.step("Abort").success


def refusals(client):
    unknown = Transaction(client, "unknown")
    refused_with(grpc.StatusCode.NOT_FOUND, lambda: unknown.publish(event("tx-bad", 1)))
    assert "no such transaction" in unknown.step("Commit").error
    for timeout_ms in ("0", "-1", "1s", "900001", str(2**64 - 1)):
        assert "timeout" in unknown.step("Begin", timeout_ms).error, timeout_ms
    for id in ("", "a b", "é", "x" * 256):
        assert "ASCII" in Transaction(client, id).step("Begin").error, id
    refused_with(INVALID, lambda: Transaction(client, "").publish(event("tx-bad", 1)))

    brief, transaction = begin(client, "brief", "1"), begin(client, "open")
    refused_with(INVALID, lambda: transaction.publish_batch([event("tx-bad", 1), event("tx-bad", "")]))
    stream = ext_rpc.EventStreamStub(client.channel).PublishStream
    streamed = [ext.StreamedEvent(event=event("tx-bad", 2))]
    refused_with(INVALID, lambda: list(stream(iter(streamed), **transaction.options)))
    assert transaction.publish(event("tx-bad", 3)).success
    assert transaction.step("Commit").success
    assert ready(client, "tx-bad") == 1
    assert "timed out" in brief.step("Commit").error


def flow(client, count=20):
    """A subscriber with one credit gets it back from each transaction."""
    inputs = pb.PublishBatchRequest(events=[event("tx-flow", n) for n in range(count)])
    assert client.events.PublishBatch(inputs, timeout=WAIT_S).success
    member = client.subscribe("g", topic="tx-flow", max_buffer_size=1, ack_timeout_ms=HOUR_MS)
    transact = ext_rpc.TransactServiceStub(client.channel).Transact
    for n in range(count):
        delivery = member.take(5 * slowdown())
        request = ext.TransactRequest(acks=[delivery.delivery_id], events=[event("tx-flowed", n)])
        assert transact(request, timeout=WAIT_S).results[0].success
    refused_with(grpc.StatusCode.FAILED_PRECONDITION, lambda: transact(request, timeout=WAIT_S))
    assert ready(client, "tx-flowed") == count
    member.close()
