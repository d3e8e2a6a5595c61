#!/usr/bin/env python3
"""Counts a node's instructions per event with callgrind, and compares them with a budget.

One `serve --dev` node accepts events in batches over gRPC, delivers them, and takes their
acknowledgements. The client works in lockstep, so batching hardly depends on the machine's speed.
The result is the difference between a long and a short run, in which start-up and shutdown cancel.
It needs valgrind, and the packages grpcio and grpcio-tools.
"""

import argparse
import json
import platform
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import grpc  # type: ignore[import-untyped]

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

from launcher import ENVIRONMENT, Node
from waiting import until

BUDGET = Path(__file__).with_name("instructions.json")
# The fraction by which a count may exceed the budget.
TOLERANCE = 0.05
# No budget lifts this limit.
BATCHED_MAX = 25_000
BATCH = 100
SHORT_BATCHES, LONG_BATCHES = 10, 60
PAYLOAD = b"7" * 256
TOPIC = "bench"
# The limit for start-up and for each response.
TIMEOUT_S = 120


class Failure(Exception):
    """The count could not be taken."""


def single_consumer(channel: grpc.Channel, subscription: object) -> Callable[[], None]:
    """Returns a function that receives and acknowledges one batch, with a message for each event."""
    pb, services = grpc.protos_and_services("cronos_db.proto")
    stub = services.EventServiceStub(channel)
    deliveries = stub.Subscribe(iter([subscription]), timeout=TIMEOUT_S)
    deliveries.initial_metadata()

    def consume() -> None:
        acks = [pb.AckRequest(delivery_id=next(deliveries).delivery_id, success=True) for _ in range(BATCH)]
        if sum(answer.success for answer in stub.Ack(iter(acks), timeout=TIMEOUT_S)) != BATCH:
            raise Failure("the node refused an acknowledgement")

    return consume


def batched_consumer(channel: grpc.Channel, subscription: object) -> Callable[[], None]:
    """Like `single_consumer`, through BatchService."""
    ext, services = grpc.protos_and_services("cronos_db_ext.proto")
    stub = services.BatchServiceStub(channel)
    batches = stub.Subscribe(ext.SubscribeTopicsRequest(subscription=subscription), timeout=TIMEOUT_S)
    batches.initial_metadata()

    def consume() -> None:
        request = ext.AckRangesRequest()
        while sum(each.count for each in request.ranges) < BATCH:
            for run in next(batches).runs:
                first = f"{run.id_prefix}{run.first_ready_seq}{run.id_suffix}"
                request.ranges.add(first_delivery_id=first, count=len(run.events))
        if stub.AckRanges(request, timeout=TIMEOUT_S).failures:
            raise Failure("the node refused an acknowledgement")

    return consume


def work(address: str, batches: int, is_batched: bool) -> None:
    """Publishes, receives and acknowledges each batch before the next, in one partition."""
    pb, services = grpc.protos_and_services("cronos_db.proto")
    ext, ext_services = grpc.protos_and_services("cronos_db_ext.proto")
    with grpc.insecure_channel(address) as channel:
        request = ext.CreateTopicRequest(topic=TOPIC, partitions=1)
        ext_services.TopicServiceStub(channel).CreateTopic(request, timeout=TIMEOUT_S)
        stub = services.EventServiceStub(channel)
        # Spare credits keep a batch from being granted in parts.
        request = pb.SubscribeRequest(consumer_group="bench", topic=TOPIC, max_buffer_size=10 * BATCH)
        consume = (batched_consumer if is_batched else single_consumer)(channel, request)
        for first in range(0, batches * BATCH, BATCH):
            ids = (f"bench-{number:08}" for number in range(first, first + BATCH))
            events = [pb.Event(message_id=id, schedule_ts=1, payload=PAYLOAD, topic=TOPIC) for id in ids]
            answer = stub.PublishBatch(pb.PublishBatchRequest(events=events), timeout=TIMEOUT_S)
            if answer.published_count != BATCH:
                raise Failure(f"the node refused a batch: {answer.error}")
            consume()


def count(chronon: Path, batches: int, is_batched: bool, profile: Path) -> int:
    """Returns the instructions of a node's whole run, in all its threads."""
    environment = {
        name: value
        for name, value in ENVIRONMENT.items()
        if not name.startswith(("MIMALLOC_", "VALGRIND_OPTS"))
    }
    # Valgrind does not model io_uring.
    with Node(chronon, "--disk=sync", env=environment) as node:
        node.start(["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={profile}"])
        # Each probe adds to the count, so they are few.
        until(node.is_ready, "the node is ready", TIMEOUT_S, pause=0.25)
        work(node.address("grpc"), batches, is_batched)
        node.stop()
    total = re.search(rb"^(?:summary|totals): (\d+)", profile.read_bytes(), re.MULTILINE)
    if total is None:
        raise Failure(f"callgrind wrote no total to {profile}")
    return int(total[1])


def measure(chronon: Path, is_batched: bool, profile: Path | None) -> int:
    if shutil.which("valgrind") is None:
        raise Failure("valgrind is missing; install it with `apt-get install valgrind`")
    with tempfile.TemporaryDirectory() as folder:
        short = count(chronon, SHORT_BATCHES, is_batched, Path(folder, "short"))
        long = count(chronon, LONG_BATCHES, is_batched, profile or Path(folder, "long"))
    return (long - short) // ((LONG_BATCHES - SHORT_BATCHES) * BATCH)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronon", type=Path, help="a release build of chronon")
    parser.add_argument("--record", action="store_true", help=f"write the count to {BUDGET.name}")
    parser.add_argument("--profile", type=Path, help="keep callgrind's output of the long run in this file")
    parser.add_argument("--batched", action="store_true", help="consume through BatchService")
    args = parser.parse_args()
    budgets: dict[str, int] = json.loads(BUDGET.read_text()) if BUDGET.exists() else {}
    machine = platform.machine() + ("-batched" if args.batched else "")
    # grpcio looks for proto files where Python looks for modules.
    sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))
    each = measure(args.chronon.resolve(), args.batched, args.profile)
    print(f"{each} instructions to publish, deliver and acknowledge an event")
    if args.batched and each > BATCHED_MAX:
        raise Failure(f"that is over the limit of {BATCHED_MAX}; find the cause with --profile")
    if args.record:
        BUDGET.write_text(json.dumps(budgets | {machine: each}, indent=2, sort_keys=True) + "\n")
        return
    if machine not in budgets:
        raise Failure(f"{BUDGET.name} has no budget for {machine}; run this script with --record")
    budget = budgets[machine]
    print(f"{each / budget:.3f} of the budget of {budget}")
    if each > budget * (1 + TOLERANCE):
        raise Failure(f"that is over {TOLERANCE:.0%} too many; find the cause with --profile, or --record it")
    if each < budget * (1 - TOLERANCE):
        print("run this script with --record to keep the gain")


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"error: {failure}")
