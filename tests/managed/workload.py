"""Publishers that use every feature, and an audit that compares a cluster's deliveries with their histories.

orders     singles, cancels and transactions; forwarded to `copies`, posted to an endpoint, and billed
ledger     the second event of each transaction, in a dedicated Raft group
invoices   one for each order, published together with its acknowledgement
ticks      a schedule with an interval
chimes     a schedule with a cron expression
records    a Kafka log, which transactions copy to `left` and `right`
"""

import math
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from history import ALL_CALLS
from kafka_witness import LOGS, KafkaCopier, KafkaProducer, KafkaReader, create_logs
from machines import SECONDS_MAX
from webhook_witness import ENDPOINT_PATH, SECRET, WEBHOOK_PATH, PostReader, WebhookScheduler
from witness import GROUP_OPTIONS, Biller, Consumer, Producer

TOPICS = ("orders", "copies", "invoices", "ledger", "ticks", "chimes")
# Each cluster is read by groups of its own, which start at the first event.
ORIGINAL_GROUP = "workers"
RESTORED_GROUP = "audit"
SCHEDULES = {"ticks": {"every": "1s"}, "chimes": {"cron": "*/2 * * * * *"}}
PERIOD_SECONDS = {"ticks": 1, "chimes": 2}
ORDER_READERS = ("orders", "copies", "invoices", ENDPOINT_PATH)
# The readers whose events stem from the same publishes.
FAMILIES = ((*ORDER_READERS, "ledger"), LOGS)
# An audit reads on for this long, to see the events that should not come.
LINGER_SECONDS = 6


@contextmanager
def running(clients):
    """Repeats each client's step in a thread. Yields a function that raises a client's failure, if any."""
    has_ended = threading.Event()

    def repeat(client):
        while not has_ended.is_set():
            client.step()

    def check_clients():
        for run in runs:
            if run.done():
                run.result()

    with ThreadPoolExecutor(len(clients)) as pool:
        runs = [pool.submit(repeat, client) for client in clients]
        try:
            yield check_clients
        finally:
            has_ended.set()
    check_clients()


class Workload:
    def __init__(self, founder, api, receiver):
        founder.run("chronon topic create ledger --partitions 1 --dedicated --consensus raft --timeout 60s")
        for topic in TOPICS:
            if topic != "ledger":
                api.call("PUT", f"/topics/{topic}", {"partitions": 2})
            for group in ORIGINAL_GROUP, RESTORED_GROUP:
                api.call("PUT", f"/topics/{topic}/groups/{group}", GROUP_OPTIONS)
        api.call("PUT", "/topics/orders/groups/billing", GROUP_OPTIONS)
        api.call("PUT", "/topics/orders/endpoints/copy", {"target": "topic:copies"})
        endpoint = {"target": receiver.url + ENDPOINT_PATH, "secrets": [SECRET]}
        api.call("PUT", "/topics/orders/endpoints/shop", endpoint)
        for topic, rule in SCHEDULES.items():
            api.call("PUT", f"/topics/{topic}/schedules/beat", rule | {"payload": {}})
        self.start = time.time()
        create_logs(api)
        self.receiver = receiver
        self.native = Producer(api)
        self.webhooks = WebhookScheduler(api, receiver)
        self.kafka = KafkaProducer(api)
        # The history by which each reader is judged.
        self.histories = {
            **dict.fromkeys(ORDER_READERS, self.native.orders),
            **dict.fromkeys(LOGS, self.kafka.history),
            "ledger": self.native.pairs,
            WEBHOOK_PATH: self.webhooks.history,
        }

    @contextmanager
    def publishing(self):
        with running([self.native] * 3 + [self.webhooks, self.kafka]):
            yield
        self.kafka.flush()


class Audit:
    """Reads everything from the original cluster, or from a restored one if it has the `original` audit."""

    def __init__(self, workload, api, original=None, cut=ALL_CALLS):
        group = RESTORED_GROUP if original else ORIGINAL_GROUP
        self.workload = workload
        self.api = api
        self.original = original
        self.cut = cut
        self.consumers = {topic: Consumer(api, topic, group) for topic in TOPICS}
        self.biller = Biller(api)
        self.posts = PostReader(workload.receiver, original and original.posts)
        self.logs = KafkaReader(api, group)
        self.copier = KafkaCopier(api)

    @contextmanager
    def reading(self):
        """Reads during the block, and then until all has come. The publishers must stop within the block."""
        clients = [*self.consumers.values(), self.biller, self.posts, self.logs, self.copier]
        with closing(self.logs), closing(self.copier), running(clients) as check_clients:
            yield
            self.await_all(check_clients)

    def read_all(self):
        with self.reading():
            pass

    def await_all(self, check_clients):
        """Waits until every event is due, and nothing has been missing for a while."""
        last_due = max(time.time(), *(history.last_due for history in self.workload.histories.values()))
        end = last_due + LINGER_SECONDS
        while time.time() < end:
            time.sleep(0.5)
            check_clients()
            if missing := self.missing(last_due):
                assert time.time() < last_due + SECONDS_MAX, f"events are lost or stalled: {missing}"
                end = max(last_due, time.time()) + LINGER_SECONDS

    def received(self):
        """Returns the ids that each reader has got so far."""
        places = {topic: consumer.places for topic, consumer in self.consumers.items()}
        return {reader: set(ids) for reader, ids in (places | self.logs.places | self.posts.arrivals).items()}

    def missing(self, last_due):
        """Describes what each reader still lacks."""
        received = self.received()
        owed = {reader: history.required(self.cut) for reader, history in self.workload.histories.items()}
        # A publish during the backup may be absent, but then from all of its readers.
        for family in FAMILIES:
            seen = set().union(*(received[reader] for reader in family))
            for reader in family:
                owed[reader] |= seen & self.workload.histories[reader].publishes.keys()
        if self.original:
            # The backup may hold these as finished.
            for path in ENDPOINT_PATH, WEBHOOK_PATH:
                owed[path] -= self.original.posts.posted_before(path, self.cut.end)
        for topic, period in PERIOD_SECONDS.items():
            first = math.ceil(self.workload.start / period) * period
            owed[topic] = set(range(first, int(last_due), period))
        return {reader: describe(ids) for reader in owed if (ids := owed[reader] - received[reader])}

    def judge(self):
        """Checks that nothing else has come, and returns each reader's number of events."""
        received = self.received()
        for reader, history in self.workload.histories.items():
            surplus = received[reader] - history.allowed(self.cut)
            assert not surplus, f"{reader} should not get {describe(surplus)}"
            assert received[reader], f"{reader} has got nothing"
        for topic, period in PERIOD_SECONDS.items():
            surplus = {instant for instant in received[topic] if instant % period}
            assert not surplus, f"{topic} should not get {describe(surplus)}"
        for consumer in *self.consumers.values(), self.biller:
            assert consumer.settled, f"{consumer.path} has acknowledged nothing"
        if self.original:
            self.logs.assert_offsets_kept(self.original.logs, self.cut)
        received["tomorrow"] = self.judge_tomorrow()
        return {reader: len(ids) for reader, ids in received.items()}

    def judge_tomorrow(self):
        """Checks the events that are still scheduled, and returns their ids."""
        history = self.workload.native.tomorrow
        ids = self.api.scheduled_ids("orders")
        assert len(ids) == len(set(ids)), "a scheduled event is stored twice"
        missing = history.required(self.cut) - set(ids)
        assert not missing, f"the schedule lacks {describe(missing)}"
        surplus = set(ids) - history.allowed(self.cut)
        assert not surplus, f"the schedule should not have {describe(surplus)}"
        return ids


def describe(ids):
    return f"{len(ids)} events, such as {sorted(ids)[:10]}"
