"""An action does what the screen says, and a list shows what its heading says."""

import re
from datetime import datetime, timedelta

from api_client import escaped
from harness import ConsoleTest
from jobs.worker import Queue, seconds, start_hour
from nodes import Receiver, until
from operating import grpc_calls
from playwright.sync_api import expect

TOPIC = "/v1/topics/orders"
# 2090-01-01T00:00:00Z
DISTANT_MS = 3_786_912_000_000


class Filters(ConsoleTest):
    def setUp(self) -> None:
        super().setUp()
        self.queue = Queue(self.api, "orders").create(lease="1h")

    def test_cancel_matching_takes_the_filter_of_the_form_and_names_it(self) -> None:
        self.queue.add(*({"id": flow, "flow": flow, "in": "1h"} for flow in ("acme", "zeta")))
        self.open("topic", topic="orders", flow="acme")
        expect(self.listed()).to_have_text(["acme"])
        self.field("Flow").fill("zeta ")
        self.button("Cancel matching").click()
        expect(self.dialog().locator("dl")).to_have_text("Flowzeta")
        expect(self.listed()).to_have_text(["zeta"])
        self.confirm("Cancel events")
        self.assertEqual(self.queue.search(""), ["acme"])

    def test_a_redrive_under_a_filter_takes_its_matches_on_all_pages_and_no_others(self) -> None:
        self.dead_letters("orders", "g", [f"a{n}" for n in range(55)], flow="acme")
        self.dead_letters("orders", "g", ["z"], flow="zeta")
        self.open("dead-letters", topic="orders", group="g")
        self.field("Flow").fill("acme")
        expect(self.button("Redrive all")).to_have_count(0)
        self.button("Redrive matching").click()
        expect(self.dialog()).to_contain_text(re.compile("Redrive 55 dead letters.*Flowacme"))
        self.confirm("Redrive matching")
        self.assertEqual(self.queue.search("state=dead&group=g"), ["z"])

    def test_a_cancel_counts_the_dead_letters_of_other_groups_that_it_deletes(self) -> None:
        self.dead_letters("orders", "billing", ["a", "b", "c"], flow="acme")
        self.queue.add({"id": "d", "flow": "acme", "in": "1h"})
        finished = self.queue.next()
        self.queue.settle(finished, "ack")
        self.open("group", topic="orders", group="g", state="buffered", flow="acme")
        self.button("Cancel", self.main.locator("tbody tr").last).click()
        expect(self.dialog()).to_contain_text("also deletes 1 dead letter of billing")
        self.button("Close").click()
        self.button("Cancel matching").click()
        expect(self.dialog()).to_contain_text(
            re.compile("Cancel 3 events.*deletes 2 dead letters of billing")
        )
        self.confirm("Cancel events")
        self.assertEqual(self.queue.search("state=dead&group=billing"), [finished["id"]])

    def test_a_dead_letter_is_not_ready_and_a_typed_filter_follows_to_its_tab(self) -> None:
        self.dead_letters("orders", "g", ["lost"], key="k")
        self.dead_letters("orders", "g", ["other"])
        self.queue.fill({"id": "waiting"})
        self.open("topic", topic="orders", state="ready")
        expect(self.listed()).to_have_text(["waiting"])
        self.field("Key").fill("k")
        self.main.get_by_role("link", name="Dead in g").click()
        expect(self.listed()).to_have_text(["lost"])
        expect(self.field("Key")).to_have_value("k")

    def test_an_address_with_a_time_means_the_same_in_another_zone(self) -> None:
        self.queue.add(*({"id": f"h{hour}", "at": f"2090-01-01T0{hour}:00:00Z"} for hour in (0, 5)))
        self.open("topic", topic="orders")
        self.filter("Due from", "2090-01-01 12:00")
        expect(self.listed()).to_have_text(["h5"])
        self.page.locator("button.clock").click()
        self.page.reload()
        expect(self.field("Due from")).to_have_value("2090-01-01 03:00:00")
        expect(self.listed()).to_have_text(["h5"])

    def test_a_group_of_a_paused_topic_is_not_active(self) -> None:
        self.api.post(f"{TOPIC}/pause")
        self.open("groups")
        expect(self.row("orders").locator(".badge")).to_have_text("Topic paused")
        self.link("g").click()
        expect(self.page.locator("h1")).to_contain_text("Topic paused")


class Changes(ConsoleTest):
    def test_publish_keeps_a_schedule_of_the_same_name(self) -> None:
        url = f"{Receiver(self.addCleanup).url}/in"
        yearly = {"id": "report", "cron": "0 0 1 1 *", "priority": 1}
        for kind, route, target in (
            ("Event in a topic", f"{TOPIC}/events", {}),
            ("Webhook", "/v1/webhooks", {"url": url}),
        ):
            topic = self.api.post(route, yearly | target, 201)["topic"]
            before = self.api.get(f"/v1/topics/{topic}/schedules/report")
            self.open("publish", topic=topic)
            # The form of the last round stays until the page has followed its address.
            expect(self.field("Topic")).to_have_value(topic)
            self.field(kind).check()
            if target:
                self.field("URL").fill(url)
            self.field("Cron").check()
            self.filter("Name of the schedule", "report ")
            expect(self.main.get_by_role("alert")).to_contain_text("exists already")
            self.assertEqual(self.api.get(f"/v1/topics/{topic}/schedules/report"), before)

    def test_publish_refuses_a_past_time_and_makes_no_name_of_blanks(self) -> None:
        self.open("publish", topic="orders ")
        self.field("At a time").check()
        self.filter("Time", "2020-02-01 09:00")
        expect(self.main.get_by_role("alert")).to_contain_text(re.compile("2020-02-01 09:00:00 .* ago"))
        self.assertEqual(self.api.get("/v1/topics")["topics"], [])
        self.filter("Time", "2090-02-01 09:00")
        self.shows("Event in orders", "2090-02-01 09:00:00 Asia/Tokyo")
        self.assertEqual([topic["name"] for topic in self.api.get("/v1/topics")["topics"]], ["orders"])

        self.api.put(f"/v1/topics/{escaped('orders ')}", {})
        self.open("topics")
        expect(self.main.locator("tbody q")).to_have_count(1)

    def test_reschedule_takes_any_zone_or_span_but_no_past_time(self) -> None:
        due = self.api.post(f"{TOPIC}/events", {"id": "a", "in": "1d"}, 201)["due"]
        self.open("event", topic="orders", id="a")
        self.button("Reschedule").click()
        self.filter("Delay or time", "2020-02-01 09:00")
        expect(self.dialog().get_by_role("alert")).to_contain_text("choose “Run now”")
        self.assertEqual(self.api.get(f"{TOPIC}/events/a")["due"], due)
        self.confirm("Reschedule", "2090-02-01 09:00 Europe/Berlin")
        self.assertEqual(self.api.get(f"{TOPIC}/events/a")["due"], "2090-02-01T08:00:00.000Z")
        self.button("Reschedule").click()
        before = seconds(self.api.get("/v1/clock")["time"])
        self.confirm("Reschedule", "01:30:00")
        after = seconds(self.api.get("/v1/clock")["time"])
        self.assertTrue(before - 1 <= seconds(self.api.get(f"{TOPIC}/events/a")["due"]) - 5400 <= after + 1)

    def test_each_event_of_one_id_opens_itself_and_a_cancel_counts_them(self) -> None:
        for index, payload in enumerate((b"first", b"second")):
            event = grpc_calls.encode({1: b"twin", 2: DISTANT_MS + index, 3: payload, 4: b"orders"})
            with grpc_calls.call(self.node, "none", "EventService/Publish", {1: event, 2: 1}) as answer:
                self.assertIsNotNone(answer)
        self.open("topic", topic="orders")
        self.row("second").get_by_role("link").click()
        expect(self.card("Payload")).to_contain_text("second")
        self.button("Cancel event").click()
        expect(self.dialog()).to_contain_text("All 2 unfinished events with the id twin")

        self.page.go_back()
        expect(self.dialog()).to_have_count(0)
        expect(self.listed()).to_have_count(2)

    def test_the_next_times_of_a_schedule_follow_its_cancelled_and_moved_occurrences(self) -> None:
        start_hour(self.api)
        times = self.api.put(f"{TOPIC}/schedules/hourly", {"cron": "0 * * * *"})["next"]
        first, second, third = map(datetime.fromisoformat, times)
        until(lambda: len(self.api.get(f"{TOPIC}/events")["events"]) >= 2)
        cancelled, moved, *_ = (escaped(row["id"]) for row in self.api.get(f"{TOPIC}/events")["events"])
        self.api.delete(f"{TOPIC}/events/{cancelled}?only=unfinished")
        later = second + timedelta(minutes=90)
        self.api.patch(f"{TOPIC}/events/{moved}", {"at": later.isoformat()})
        self.open("schedule", topic="orders", name="hourly")
        in_tokyo = [at + timedelta(hours=9) for at in (third, later, third + timedelta(hours=1))]
        expect(self.card("Details").locator("dd > div:not(.stacked)")).to_have_text(
            [f"{at:%Y-%m-%d %H:%M:%S}" for at in in_tokyo]
        )

        self.open("topic", topic="orders", due_from=first.isoformat())
        self.button("Cancel matching").click()
        expect(self.toasts()).to_contain_text("leaves out the planned occurrences of a schedule")

    def test_the_webhook_of_an_identity_opens_after_a_publish_and_after_a_search(self) -> None:
        admin = self.api.using(self.api.send("POST", "/v1/auth/enable").json["token"])
        shop = {"identity": "shop", "rights": [{"action": "manage", "topics": "webhook.*"}]}
        self.expected_failures = ["401"]
        self.open("publish")
        self.log_in(admin.send("POST", "/v1/tokens", shop).json["token"])
        self.field("URL").fill(f"{Receiver(self.addCleanup).url}/in")
        self.filter("Id", "reminder")
        self.shows("Webhook to")
        self.open("search", id="reminder")
        expect(self.page).to_have_url(re.compile("#/event.*partition_key=shop"))
