"""The pages that tell why a job has failed or waits, and that cancel and redrive it."""

import re

from api_client import escaped
from harness import ConsoleTest
from jobs.worker import Queue, advance, start_hour
from playwright.sync_api import expect

STACK = "Traceback (most recent call last):\n  File \"billing.py\", line 7, in charge\nKeyError: 'card'"


class Jobs(ConsoleTest):
    def setUp(self) -> None:
        super().setUp()
        self.queue = Queue(self.api, "orders").create(lease="1h")

    def test_an_event_shows_its_failure_is_redriven_and_shows_its_result(self) -> None:
        queue = self.queue
        queue.fill({"id": "a", "flow": "acme", "priority": 1, "timeout": "5m"})
        queue.settle(queue.next(worker="web-1"), "fail", reason="no card", stack=STACK, give_up=True)
        self.open("event", topic="orders", id="a")
        expect(self.card("History")).to_contain_text(re.compile(r"on web-1 · took \d.*no card"))
        self.assertEqual(self.page.get_by_label("Stack trace").text_content(), STACK)
        expect(self.card("Details")).to_contain_text(re.compile("Flowacme.*Priority1.*Timeout5m"))
        expect(self.button("Cancel event")).to_have_count(0)
        self.button("Redrive").click()
        delivery = queue.next(worker="web-2")
        expect(self.button("Cancel event")).to_be_visible()
        queue.settle(delivery, "ack", result={"receipt": 12345678901234567890})
        expect(self.card("Result of g")).to_contain_text('"receipt": 12345678901234567890')
        expect(self.card("History")).to_contain_text("on web-2")

    def test_a_group_shows_its_workers_limits_and_counts_and_cancels_a_running_event(self) -> None:
        queue = self.queue
        queue.limit(flow_concurrency=2, rate="600/m", max_lost_leases=0)
        queue.fill({"id": "running"}, {}, {})
        delivery = queue.next(worker="web-1")
        self.open("groups")
        self.link("g").click()
        expect(self.card("Workers").locator("tbody td")).to_have_text(["web-1", "1"])
        expect(self.card("Limits").locator("dd")).to_have_text(["600 in 1m", "2", "Up to 0"])
        tabs = self.page.get_by_label("State").get_by_role("link")
        expect(tabs).to_have_text(["Waiting2", "In flight1", "In backoff0", "Dead letter0", "Processed"])
        self.button("Cancel", self.row("running")).click()
        self.confirm("Cancel event")
        expect(self.page.get_by_role("status")).to_contain_text("may still finish the work")
        self.assertTrue(queue.settle(delivery, "renew", 409)["cancelled"])

    def test_a_group_shows_the_runs_and_the_limits_of_its_tasks(self) -> None:
        queue = self.queue
        queue.limit(tasks={"<b>pdf": {"concurrency": 2, "rate": "600/m"}})
        queue.fill(*({"meta": {"task": "<b>pdf"}} for _ in range(2)))
        queue.settle(queue.next(), "ack")
        self.open("group", topic="orders", group="g")
        expect(self.card("Tasks").locator("tbody td").first).to_have_text("<b>pdf")
        expect(self.card("Tasks")).to_contain_text("Oldest waiting event")
        expect(self.card("Limits")).to_contain_text("Task <b>pdf2 at once, 600 in 1m")

    def test_a_search_filters_by_each_criterion_and_cancels_the_matches(self) -> None:
        queue = self.queue
        queue.add(
            {"id": "keyed", "key": "k", "in": "1h"},
            {"id": "flowing", "flow": "f", "in": "1h"},
            {"id": "marked", "meta": {"tenant": "a=b"}, "in": "1h"},
            {"id": "far", "at": "2090-01-01T00:00:00Z"},
        )
        queue.fill({"id": "due", "meta": {"tenant": "a=b"}})
        self.open("search")
        self.page.get_by_label("Topic", exact=True).select_option("orders")
        # The browser is in Tokyo, nine hours ahead.
        for label, text, found in [
            ("Key", "k", ["keyed"]),
            ("Flow", "f", ["flowing"]),
            ("Due from", "2090-01-01 09:00", ["far"]),
            ("Due before", "2090-01-01 09:00", ["keyed", "flowing", "marked"]),
        ]:
            expect(self.listed()).to_have_count(4)
            self.filter(label, text)
            expect(self.listed()).to_have_text(found)
            self.link("Clear").click()

        self.expected_failures = ["400"]
        expect(self.listed()).to_have_count(4)
        self.filter("Meta", "tenant")
        expect(self.main.get_by_role("alert")).to_contain_text("NAME=VALUE")
        self.filter("Meta", "tenant=a=b")
        expect(self.listed()).to_have_text(["marked"])
        self.link("Ready").click()
        expect(self.listed()).to_have_text(["due"])
        self.button("Cancel matching").click()
        expect(self.page.get_by_role("dialog")).to_contain_text("Cancel 2 events?")
        self.confirm("Cancel events")
        self.assertEqual(queue.search("") + queue.search("state=ready"), ["far", "flowing", "keyed"])

    def test_dead_letters_are_sorted_by_time_filtered_and_redriven(self) -> None:
        queue = self.queue
        queue.fill(*({"id": id, "key": id} for id in "abc"))
        a, b, c = queue.claim(3)
        for delivery in b, a, c:
            queue.settle(delivery, "fail", reason=f"{delivery['id']} has failed", give_up=True)
            advance(self.api, "1s")
        self.open("dead-letters", topic="orders", group="g")
        expect(self.listed()).to_have_text(["c", "a", "b"])
        self.filter("Key", "b")
        expect(self.listed()).to_have_text(["b"])
        self.shows("1 of 3 dead letters matches", "b has failed")
        self.page.get_by_label("Select b", exact=True).check()
        self.button("Redrive").click()
        self.assertEqual(queue.next()["id"], "b")
        self.open("group", topic="orders", group="g", state="dead")
        self.button("Redrive", self.row("c has failed")).click()
        self.assertEqual(queue.next()["id"], "c")

    def test_a_schedule_shows_its_payload_and_its_runs(self) -> None:
        queue = self.queue
        start_hour(self.api)
        schedule = {"every": "1h", "overlap": "skip", "payload": {"report": 12345678901234567890}}
        self.api.put(f"{queue.topic}/schedules/{escaped('daily/eu')}", schedule)
        self.open("schedules")
        self.link("daily/eu").click()
        self.shows("No run is known", "A run is skipped", '"report": 12345678901234567890')
        advance(self.api, "1h")
        queue.settle(queue.next(), "fail", reason="no data", give_up=True)
        advance(self.api, "2h")
        runs = self.card("Recent runs")
        expect(runs.locator(".badge")).to_have_text(["Skipped", "Ready", "Dead letter"])
        self.button("Cancel", runs).click()
        self.confirm("Cancel event")
        expect(runs.locator(".badge")).to_have_text(["Skipped", "Cancelled", "Dead letter"])
        runs.get_by_role("link").last.click()
        self.shows("Attempt 1 failed", "no data")
        self.page.go_back()
        self.button("Delete").click()
        self.confirm("Delete")
        self.shows("No schedules")
