"""A history keeps what happened, also after a cancel, a pause or an edit."""

import json
import re

from harness import ConsoleTest
from jobs.worker import Queue, advance, start_hour
from nodes import Receiver, chronon, until
from playwright.sync_api import expect


class History(ConsoleTest):
    def test_a_schedule_lists_triggered_runs_and_those_before_a_pause_or_an_edit(self) -> None:
        queue = Queue(self.api, "orders")
        self.api.put(queue.topic, {})
        schedule = f"{queue.topic}/schedules/report"
        start_hour(self.api)
        self.api.put(schedule, {"cron": "0 * * * *"})
        advance(self.api, "3h")
        self.api.post(f"{schedule}/pause")
        advance(self.api, "20h")
        self.open("schedule", topic="orders", name="report")
        runs = self.card("Recent runs").locator("tbody tr")
        expect(runs).to_have_count(3)
        self.api.patch(schedule, {"cron": "0 0 29 2 *"})
        self.button("Run now").click()
        self.confirm("Run now")
        expect(runs).to_have_count(4)
        self.assertEqual(self.api.get(queue.topic)["counters"]["due_total"], 4)

    def test_a_cancelled_webhook_keeps_its_attempts_its_url_and_its_payload(self) -> None:
        url = f"{Receiver(self.addCleanup).url}/500"
        webhook = {"url": url, "id": "hook", "body": "invoice 7", "backoff": "10m", "max_backoff": "10m"}
        topic = self.api.post("/v1/webhooks", webhook, 201)["topic"]
        route = f"/v1/topics/{topic}/events/hook"
        until(lambda: self.api.get(route)["attempts"])
        self.open("event", topic=topic, id="hook")
        self.button("Cancel event").click()
        self.confirm("Cancel event")
        self.shows("Stopped after attempt 1", f"Webhook to {url}", "invoice 7")
        steps = self.card("History").locator("li")
        expect(steps.locator("> strong")).to_have_text(
            ["Accepted", "Fell due", "Attempt 1 failed HTTP 500", "Cancelled"]
        )
        expect(steps.last.locator("time")).to_have_attribute("datetime", self.api.get(route)["cancelled"])
        shown = chronon("event", "show", topic, "hook", "--json", f"--server={self.node.address('grpc')}")
        [delivery] = json.loads(shown)["deliveries"]
        self.assertEqual((delivery["status"], len(delivery["history"])), ("cancelled", 1))

    def test_a_job_shows_a_cut_reason_its_redrive_and_the_worker_that_holds_it(self) -> None:
        queue = Queue(self.api, "orders").create(lease="1h")
        queue.fill({"id": "a"})
        queue.settle(queue.next(worker="web-1"), "fail", reason="é" * 100, give_up=True)
        self.open("event", topic="orders", id="a")
        expect(self.card("History").locator(".reason")).to_have_text("é" * 80 + " … (cut)")
        self.button("Redrive").click()
        queue.next(worker="web-2")
        expect(self.card("History")).to_contain_text(re.compile("failed.*web-1.*Redriven.*In flight.*web-2"))

    def test_a_search_finds_an_id_under_its_partition_keys(self) -> None:
        queue = Queue(self.api, "orders")
        queue.add(*({"id": "a", "in": "1h", "payload": key, "meta": {"partition_key": key}} for key in "xy"))
        self.open("search", id="a")
        expect(self.card("Results").locator("td[data-title=Event] small")).to_have_text(
            ["Partition key x", "Partition key y"]
        )
        self.link("a").last.click()
        expect(self.card("Payload").locator("pre")).to_have_text("y")
