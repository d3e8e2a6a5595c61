"""Dead letters: one is looked at, and some are redriven. Imported once there are stubs."""

import time

import cronos_db_ext_pb2 as ext
import cronos_db_ext_pb2_grpc as ext_rpc
import grpc
from services import WAIT_S, refused_with

OF = dict(topic="letters", consumer_group="g")


def of_one_node(client):
    ext_rpc.TopicServiceStub(client.channel).CreateTopic(ext.CreateTopicRequest(topic="letters", partitions=2), timeout=WAIT_S)
    service = ext_rpc.DeadLetterServiceStub(client.channel)
    member = client.subscribe("g", topic="letters", max_deliver=1)
    for number in range(8):
        assert client.publish(f"d{number}", topic="letters", meta={"region": "us" if number % 2 else "eu"}).success
        assert member.ack(member.take().delivery_id, success=False, error="status 503" if number < 4 else "poison").success
        time.sleep(0.002)  # No two die in one millisecond.
    chosen(service)
    paced(client, service, member)
    member.close()


def dead(service):
    return {letter.event.message_id: letter for letter in service.List(ext.ListDeadRequest(**OF), timeout=WAIT_S).letters}


def name(letter):
    return ext.LetterName(partition_id=letter.event.partition_id, ready_seq=letter.ready_seq)


def redrive(service, **wanted):
    return service.RedriveMatching(ext.RedriveRequest(**(OF | wanted)), timeout=WAIT_S)


def chosen(service):
    before = dead(service)

    def matching(**wanted):
        steps = list(redrive(service, dry_run=True, **wanted))
        names = [each for step in steps for each in step.letters]
        assert (steps[-1].matched, steps[-1].redriven) == (len(names), 0), steps
        return sorted(message_id for message_id, letter in before.items() if name(letter) in names)

    assert len(matching(all=True)) == 8 and matching(why_contains="never said") == []
    assert matching(filter={"region": "eu"}, why_contains="503") == ["d0", "d2"]
    assert matching(died_from_ts=before["d3"].died_ts, died_before_ts=before["d5"].died_ts) == ["d3", "d4"]
    assert matching(letters=[name(before["d6"])]) == ["d6"]
    refused_with(grpc.StatusCode.INVALID_ARGUMENT, lambda: matching(died_from_ts=2, died_before_ts=1))
    refused_with(grpc.StatusCode.NOT_FOUND, lambda: matching(consumer_group="none", all=True))
    refused_with(grpc.StatusCode.INVALID_ARGUMENT, matching)
    for call in service.Discard, service.Redrive:
        for selection in {}, {"all": True, "letters": [name(before["d0"])]}:
            refused_with(grpc.StatusCode.INVALID_ARGUMENT, lambda: call(ext.ReviveRequest(**OF, **selection), timeout=WAIT_S))
    # The partition of another topic names no letter of this one, though the two share a group.
    foreign = name(before["d0"])
    foreign.partition_id -= 1000
    refused_with(grpc.StatusCode.NOT_FOUND, lambda: service.Discard(ext.ReviveRequest(**OF, letters=[foreign]), timeout=WAIT_S))
    assert dead(service) == before, "nothing was to change"
    get = lambda: service.Get(ext.GetDeadRequest(**OF, letter=name(before["d0"])), timeout=WAIT_S)
    assert get() == before["d0"]
    service.Discard(ext.ReviveRequest(**OF, letters=[name(before["d0"])]), timeout=WAIT_S)
    assert "no dead letter" in refused_with(grpc.StatusCode.NOT_FOUND, get)


def paced(client, service, member):
    assert client.publish("late", topic="letters").success
    late, began = member.take(), time.monotonic()
    steps = redrive(service, all=True, rate_per_s=10)
    assert next(steps).matched == 7
    # What dies meanwhile stays dead, for the first time or again.
    assert member.ack(late.delivery_id, success=False).success
    for _ in range(7):
        assert member.ack(member.take().delivery_id, success=False).success
    assert time.monotonic() - began >= 0.6
    assert [step.redriven for step in steps] == [1, 2, 3, 4, 5, 6, 7] and len(dead(service)) == 8
    # It ends with its call.
    began = time.monotonic()
    steps = redrive(service, all=True, rate_per_s=1)
    first = member.take()
    steps.cancel()
    assert member.ack(first.delivery_id).success
    # Each whole second before the cancellation arrived may have let one more through.
    for _ in range(int(time.monotonic() - began)):
        member.nothing_comes(1.2)
    assert member.nothing_comes(1.2) is None
