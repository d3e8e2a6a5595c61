"""The data that each page shows, and the changes that it makes."""

import json
import re
import subprocess

from harness import PAGES, ConsoleTest, new_tab
from nodes import Receiver, until
from playwright.sync_api import expect


class Pages(ConsoleTest):
    def test_empty_pages_suggest_a_command_that_works(self):
        hints = {
            "": "Schedule your first webhook",
            "timeline": "/v1/webhooks",
            "search": "Enter an id",
            "cluster": "The cluster is healthy",
            "topics": "/v1/topics/reminders/events",
            "schedules": '"cron"',
            "publish": "The same with curl",
            "groups": "/claim",
            "endpoints": "No endpoints",
            "dead-letters": "No dead letters",
        }
        self.open()
        for page, title in PAGES.items():
            self.page.get_by_label("Main").get_by_role("link", name=title).press("Enter")
            expect(self.page.locator("h1")).to_have_text(title)
            self.shows(hints[page])
        expect(self.main).to_be_focused()
        self.open("constructor")
        self.shows("No such page")

        self.open()
        command = self.main.locator(".command pre").text_content()
        self.assertEqual(re.findall(r"http://[^/]+", command), [self.origin] * 2)
        subprocess.run(["sh", "-c", f"{command} --noproxy '*'"], check=True, capture_output=True)
        self.open("search", id="hello")
        self.shows(f"Webhook to {self.origin}/health")

    def test_a_webhook_waits_arrives_and_succeeds(self):
        receiver = Receiver(self.addCleanup)
        body = '{"big": 12345678901234567890}'
        self.open("publish")
        self.page.get_by_label("URL", exact=True).fill(f"{receiver.url}/in")
        self.page.get_by_label("Body").fill(body)
        self.page.get_by_label("Headers").fill("X-Order: 7")
        delay = self.page.get_by_label("Delay", exact=True)
        self.expected_failures = ["400"]
        delay.fill("soon")
        delay.press("Enter")
        expect(delay).to_have_attribute("aria-invalid", "true")
        expect(self.main.get_by_role("alert")).to_contain_text("soon")
        delay.fill("2h")
        delay.press("Enter")

        progress = self.page.get_by_label("Progress")
        expect(progress).to_contain_text(re.compile("Waiting.*Due in (2h|1h 59m)"))
        expect(self.card("Payload")).to_contain_text('"big": 12345678901234567890')
        self.assertTrue(receiver.requests.empty())
        self.button("Advance clock").click()
        self.confirm("Advance", "1h")
        expect(progress).to_contain_text(re.compile("Due in (1h|59m)"))
        # The page learns of this advance only by polling.
        self.api.post("/v1/dev/clock", {"advance": "1h"})
        expect(progress).to_contain_text("Succeeded")
        expect(self.card("History")).to_contain_text("Attempt 1 succeeded HTTP 200")
        path, headers, received = receiver.next()
        self.assertEqual((path, received.decode()), ("/in", body))
        self.assertEqual((headers["x-order"], headers["content-type"]), ("7", "application/json"))

    def test_events_are_listed_in_pages_moved_and_cancelled(self):
        events = [{"id": f"e{n:03}", "at": f"2090-01-01T{n // 60:02}:{n % 60:02}:00Z"} for n in range(105)]
        self.api.post("/v1/topics/orders/batch", {"events": events})
        self.open("timeline")
        expect(self.main.locator("tbody tr")).to_have_count(100)
        expect(self.card("Time until due").locator("circle").first).to_be_visible()
        expect(self.row("e000")).to_contain_text("2090-01-01 09:00:00")
        self.page.locator("button.clock").click()
        expect(self.row("e000")).to_contain_text("2090-01-01 00:00:00")
        self.link("Next").click()
        expect(self.main.locator("tbody tr")).to_have_count(5)
        expect(self.link("Previous")).to_be_visible()

        self.link("e104").click()
        self.button("Reschedule").click()
        self.confirm("Reschedule", "2091-02-03 04:05")
        self.assertEqual(self.api.get("/v1/topics/orders/events/e104")["due"], "2091-02-03T04:05:00.000Z")
        self.button("Cancel event").click()
        self.confirm("Cancel event")
        expect(self.page.locator("h1")).to_contain_text("Cancelled")

        self.api.post("/v1/topics/other/events", {"id": "e104", "in": "1d"}, 201)
        self.page.get_by_label("Find an event by id").fill("e104")
        self.page.keyboard.press("Enter")
        expect(self.row("orders")).to_contain_text("Cancelled")
        expect(self.row("other")).to_contain_text("Scheduled")

    def test_schedules_are_created_paused_run_and_deleted(self):
        self.open("publish", topic="reports")
        self.page.get_by_label("Cron", exact=True).check()
        self.page.get_by_label("Cron expression").fill("30 2 1 1 *")
        self.page.get_by_label("Name of the schedule").fill("yearly")
        self.button("Publish event").click()
        row, route = self.row("yearly"), "/v1/topics/reports/schedules"
        expect(row).to_contain_text(re.compile("Asia/Tokyo.*Active(.*-01-01 02:30:00){3}"))
        self.button("Run now").click()
        self.confirm("Run now")
        until(lambda: self.api.get("/v1/topics/reports")["counters"]["due_total"] == 1)
        self.button("Pause").click()
        expect(row).to_contain_text("Paused")
        self.assertTrue(self.api.get(f"{route}/yearly")["paused"])
        self.button("Delete").click()
        self.confirm("Delete")
        self.shows("No schedules")
        self.assertEqual(self.api.get(route)["schedules"], [])

    def test_an_endpoint_shows_its_attempts_and_its_breaker(self):
        receiver = Receiver(self.addCleanup)
        self.api.send("PUT", "/v1/topics/orders", {"partitions": 1})
        settings = {"target": f"{receiver.url}/500", "breaker_failures": 1, "backoff": "10m"}
        self.api.send("PUT", "/v1/topics/orders/endpoints/shop", settings)
        self.api.post("/v1/topics/orders/events", {"id": "first"}, 201)
        until(lambda: self.api.get("/v1/topics/orders/events/first")["attempts"])
        self.open("endpoints")
        expect(self.row("shop")).to_contain_text(re.compile("Open|Half open"))
        self.link("shop").click()
        self.shows("1 failure in a row")
        expect(self.row("first").locator(".attempts li")).to_have_text(["500"])
        self.button("Pause").click()
        expect(self.page.locator("h1")).to_contain_text("Paused")
        self.assertTrue(self.api.get("/v1/topics/orders/groups/endpoint:shop")["paused"])
        self.link("first").click()
        self.shows("Attempt 1 failed HTTP 500", "Next attempt")

    def test_dead_letters_are_redriven_and_discarded(self):
        self.dead_letters("orders", "mailer", ["one", "two", "three", "four"], "no such mailbox")

        def state(id):
            return self.api.get(f"/v1/topics/orders/events/{id}")["state"]

        self.open("groups")
        self.link("4").click()
        expect(self.row("two")).to_contain_text("no such mailbox")
        self.page.get_by_label("Select one").check()
        self.button("Redrive").click()
        expect(self.row("one")).to_have_count(0)
        self.page.get_by_label("Select two").check()
        self.button("Discard").click()
        self.confirm("Discard")
        self.assertEqual([state(id) for id in ("one", "two", "three")], ["ready", "discarded", "dead"])
        self.button("Redrive all").click()
        self.confirm("Redrive all")
        self.shows("No dead letters")
        self.assertEqual([state(id) for id in ("three", "four")], ["ready", "ready"])

    def test_charts_follow_the_counters(self):
        self.open()
        expect(self.card("Lag").locator(".legend")).to_contain_text("Unsettled0")
        self.api.send("PUT", "/v1/topics/orders/groups/mailer", {})
        self.api.post("/v1/topics/orders/batch", {"events": [{"id": str(n)} for n in range(7)]})
        self.api.post("/v1/topics/orders/groups/mailer/claim", {"wait": "10s"})
        expect(self.card("Lag").locator(".legend")).to_contain_text("Unsettled7")
        # A point above the axis has a y below 100.
        above_axis = re.compile(r" \d?\d\.\d\d")
        for chart in ("Rates", "Lateness"):
            expect(self.card(chart).locator(".line").first).to_have_attribute("d", above_axis)

    def test_the_cluster_page_shows_zones_and_moves_under_placement(self):
        self.api.patch("/v1/placement", {"replicas": 1, "zones": {"1": "west"}}, 204)
        self.open("cluster")
        expect(self.row("west")).to_contain_text("Active")
        # A single node has nowhere to move a replica.
        move = {"group": 4, "from": "1", "to": "2", "reason": "drain", "stage": "copying", "lag": 1200}
        moving = self.api.get("/v1/placement") | {"settled": False, "moves": [move]}
        self.page.route("**/v1/placement", lambda route: route.fulfill(json=moving))
        self.shows("Rebalancing", "1 in progress, 0 planned")
        expect(self.row("Copying")).to_contain_text("1,200")

    def test_the_cluster_page_works_without_a_quorum(self):
        # The answers of a node whose two peers are down.
        cluster = self.api.get("/v1/cluster") | {"silent_nodes": ["2", "3"]}
        for group in cluster["groups"]:
            group["view"] = str((2 << 40) + 3)
            group["members"] += [{"node": node, "votes": True, "lag": None} for node in "23"]
        problem = {"code": "unavailable", "detail": "this node is cut off", "retry": "elsewhere"}
        refusal = {"status": 503, "content_type": "application/problem+json", "body": json.dumps(problem)}
        self.page.route("**/v1/cluster", lambda route: route.fulfill(json=cluster))
        self.page.route("**/v1/me", lambda route: route.fulfill(**refusal))
        self.expected_failures = ["503"]
        self.open()
        self.shows("The node cannot answer", "This node is cut off")
        self.link("See the cluster's state.").click()
        self.shows("The cluster is failing", "Node 3 does not report")
        expect(self.row("catalog")).to_contain_text("No quorum")
        expect(self.row("catalog").locator("td[data-title=View]")).to_have_text("2.3")


class Polling(ConsoleTest):
    # A fake clock cannot be removed from a tab.
    tab = staticmethod(new_tab)

    def test_polls_keep_the_input_pause_when_hidden_and_report_a_lost_node(self):
        for name in ("apples", "pears"):
            self.api.send("PUT", f"/v1/topics/{name}", {})
        self.page.clock.install()
        self.open("topics")
        field = self.page.get_by_label("Filter by name")
        field.press_sequentially("pea")
        self.api.send("PUT", "/v1/topics/peaches", {})
        self.page.clock.fast_forward(2_000)
        expect(self.main.locator("tbody td:first-child")).to_have_text(["peaches", "pears"])
        expect(field).to_be_focused()
        expect(self.page).to_have_url(re.compile("filter=pea$"))

        set_hidden = """(value) => {
            Object.defineProperty(document, "hidden", { value, configurable: true });
            document.dispatchEvent(new Event("visibilitychange"));
        }"""
        self.page.evaluate(set_hidden, True)
        self.page.evaluate("""() => {
            const real = fetch;
            window.calls = 0;
            window.fetch = (...given) => (window.calls++, real(...given));
        }""")
        self.page.clock.fast_forward(60_000)
        self.assertEqual(self.page.evaluate("window.calls"), 0)

        self.expected_failures = ["net::ERR_"]
        self.node.kill()
        self.page.evaluate(set_hidden, False)
        self.shows("The node is unreachable", "The data below is 1m", "peaches")
        self.assertGreater(self.page.evaluate("window.calls"), 0)
