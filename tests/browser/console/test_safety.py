"""Login, rights, hostile text, and the files that the node serves."""

from pathlib import Path

from api_client import escaped
from harness import ConsoleTest
from nodes import Node, Receiver, chronon, until
from playwright.sync_api import expect

ASSETS = Path(__file__).resolve().parents[3] / "src/frontend/http/console/assets"
MARKUP = "<img src=x onerror=alert(1)>\"'&amp;/../?a=b#c%2F+ é"


class Safety(ConsoleTest):
    def test_every_file_is_served_with_a_strict_policy(self):
        files = [file for file in ASSETS.rglob("*") if file.is_file()]
        self.assertIn(ASSETS / "index.html", files)
        for file in files:
            path = "/" if file.name == "index.html" else f"/console/{file.relative_to(ASSETS).as_posix()}"
            response = self.api.exchange("GET", path)
            self.assertEqual(response.status, 200, f"add {path} to ASSETS in console/mod.rs")
            self.assertTrue(response.body == file.read_bytes(), f"the binary has another version of {path}")
            self.assertEqual(response.headers["x-content-type-options"], "nosniff")
            policy = response.headers["content-security-policy"]
            for directive in ("default-src 'none'", "script-src 'self';", "frame-ancestors 'none'"):
                self.assertIn(directive, policy)
            self.assertNotIn("unsafe", policy)
        for method, path in (("POST", "/"), ("GET", "/console/"), ("GET", "/console/../mod.rs")):
            self.assertEqual(self.api.exchange(method, path).status, 404)

        # The policy works in the browser, and the harness notices a violation.
        self.open()
        with self.page.expect_console_message(lambda message: message.text.startswith("violates")):
            self.page.evaluate("document.body.setAttribute('style', 'color: red')")
        self.page.goto("about:blank")
        self.assertTrue(self.complaints)
        self.complaints[:] = [text for text in self.complaints if "style" not in text]

    def test_the_console_is_served_only_where_the_api_is_on(self):
        node = Node(self.addCleanup, dev=False)
        until(lambda: node.api.exchange("GET", "/v1/me").status == 404)
        for path in ("/", "/console/main.js"):
            response = node.api.exchange("GET", path)
            self.assertEqual((response.status, response.json["code"]), (404, "no_route"))
        chronon("auth", "enable", "--server", f"http://{node.grpc}")
        until(lambda: node.api.exchange("GET", "/").status == 200)

    def test_hostile_names_and_payloads_stay_text(self):
        topic, group, schedule = f"t{MARKUP}", f"g{MARKUP}", f"s{MARKUP}"
        route = f"/v1/topics/{escaped(topic)}"
        content = {"payload": f"</pre><script>alert(2)</script>{'w' * 300}", "meta": {MARKUP: MARKUP}}
        self.dead_letters(escaped(topic), escaped(group), [MARKUP], MARKUP, **content)
        self.api.put(f"{route}/groups/{escaped(group)}/limits", {"concurrency": 9})
        for id, report in (
            ("failed", {"action": "fail", "stack": MARKUP * 9, "retry_in": "1h"}),
            ("done", {"action": "ack", "result": MARKUP}),
        ):
            self.api.post(f"{route}/events", {"id": id, "flow": f"f{MARKUP}"}, 201)
            claim = {"wait": "30s", "worker": f"w{MARKUP}"}
            [delivery] = self.api.post(f"{route}/groups/{escaped(group)}/claim", claim)["deliveries"]
            settlement = {"delivery_id": delivery["delivery_id"], **report}
            self.api.post("/v1/settlements", {"settlements": [settlement]})
        self.api.post(f"{route}/events", {"id": "..", "in": "1h", "payload_base64": "/wA="}, 201)
        self.api.post(f"{route}/events", {"id": schedule, "every": "1d", "payload": {MARKUP: MARKUP}}, 201)
        target = f"{Receiver(self.addCleanup).url}/in"
        self.api.send("PUT", f"{route}/endpoints/hook", {"target": target})

        self.page.set_viewport_size({"width": 360, "height": 700})
        for page, parameters, texts in (
            ("", {}, ["Next due", topic]),
            ("timeline", {}, ["Time until due", topic, schedule]),
            ("topics", {}, ["1 topic", topic]),
            ("topic", {"topic": topic}, ["Deduplication", topic, group]),
            ("groups", {}, ["2 groups", group]),
            ("schedules", {}, ["1 schedule", schedule]),
            ("schedule", {"topic": topic, "name": schedule}, ["Recent runs", schedule, "<img src=x"]),
            ("group", {"topic": topic, "group": group}, ["Concurrency", group, f"w{MARKUP}", f"f{MARKUP}"]),
            ("event", {"topic": topic, "id": "failed"}, [MARKUP * 9, f"w{MARKUP}", f"f{MARKUP}"]),
            ("event", {"topic": topic, "id": "done"}, [f"Result of {group}"]),
            (
                "search",
                {"topic": topic, "group": group, "state": "resting", "flow": f"f{MARKUP}"},
                ["failed", f"f{MARKUP}"],
            ),
            ("endpoints", {}, ["1 endpoint", topic]),
            ("endpoint", {"topic": topic, "name": "hook"}, ["Concurrency", topic]),
            ("dead-letters", {"topic": topic, "group": group}, ["1 dead letter", group, "<script>alert(2)"]),
            ("search", {"id": f"x{MARKUP}"}, ["No event has this id", f"x{MARKUP}"]),
            ("search", {"id": MARKUP}, ["Attempt 1 failed", topic, group, content["payload"]]),
            ("publish", {"topic": topic}, ["The same with curl"]),
        ):
            with self.subTest(page):
                self.open(page, **parameters)
                self.shows(*texts)
                expect(self.main.locator("img, script")).to_have_count(0)
                self.assertEqual(self.page.evaluate("document.documentElement.scrollWidth"), 360)

        self.open("timeline")
        self.link("..").click()
        self.shows("Binary, as base64", "/wA=")
        self.button("Cancel event").click()
        self.confirm("Cancel event")
        self.assertEqual(self.api.get(f"{route}/events/=..")["state"], "cancelled")

    def test_a_login_gives_exactly_the_rights_of_its_token(self):
        self.dead_letters("orders", "mailer", ["lost"])
        self.api.post("/v1/topics/secrets/events", {"id": "hidden", "in": "1h"}, 201)
        admin = self.api.using(self.api.send("POST", "/v1/auth/enable").json["token"])
        rights = [{"action": "read", "topics": "ord*"}]
        reader = admin.send("POST", "/v1/tokens", {"identity": "reader", "rights": rights}).json

        self.expected_failures = ["401"]
        self.open("dead-letters", topic="orders", group="mailer")
        self.log_in("wrong")
        expect(self.page.get_by_role("alert")).to_be_visible()
        self.log_in(reader["token"])
        expect(self.row("lost")).to_be_visible()
        session, local_count = self.page.evaluate("[{...sessionStorage}, localStorage.length]")
        # The charts store their first sample in the background, at any time after the login.
        self.assertNotIn(reader["token"], session.pop("chronon.samples", ""))
        self.assertEqual(list(session.values()), [reader["token"]])
        self.assertEqual((local_count, self.page.context.cookies()), (0, []))

        # No page makes a call that the node refuses, or the harness would see a 403.
        expect(self.button("Advance clock")).to_be_disabled()
        expect(self.page.get_by_role("link", name="Publish")).to_have_count(0)
        expect(self.button("Redrive all")).to_be_disabled()
        self.button("Redrive all").press("Enter")
        expect(self.page.get_by_role("status")).to_contain_text("“manage” on the group mailer of orders")
        for page, text in (
            ("", "in 1 topic"),
            ("cluster", "“read” on all topics, which reader does not have"),
            ("endpoints", "“manage” on a topic"),
            ("publish", "“publish” on a topic"),
            ("schedules", "No schedules"),
            ("timeline", "Nothing is scheduled"),
            ("topics", "orders"),
        ):
            self.open(page)
            self.shows(text)
            expect(self.main).not_to_contain_text("secrets")
        self.open("group", topic="orders", group="mailer", key="k")
        self.shows("Workers", "No event matches")
        expect(self.button("Cancel matching")).to_be_disabled()
        self.open("event", topic="orders", id="lost")
        expect(self.button("Redrive")).to_be_disabled()
        self.expected_failures.append("403")
        self.open("event", topic="secrets", id="hidden")
        self.shows("Not allowed", "`read`")

        admin.delete(f"/v1/tokens/{reader['id']}")
        self.open("event", topic="secrets", id="hidden", partition_key="")
        expect(self.page.locator("h1")).to_have_text("Log in")
        self.log_in(admin.token)
        expect(self.button("Cancel event")).to_be_enabled()
        self.button("Log out").click()
        expect(self.page.locator("h1")).to_have_text("Log in")
        self.assertEqual(self.page.evaluate("sessionStorage.length"), 0)
