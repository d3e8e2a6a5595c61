"""Gives each test a node, and fails it on any error, violation or outside request."""

import functools
import unittest
from urllib.parse import urlencode

import kafka_requests
import launcher
from api_client import Client
from nodes import WAIT_SECONDS_MAX, Node, until
from playwright.sync_api import Browser, Locator, expect

PAGES = {
    "": "Overview",
    "timeline": "Timeline",
    "search": "Search",
    "cluster": "Cluster",
    "topics": "Topics",
    "schedules": "Schedules",
    "publish": "Publish",
    "groups": "Consumer groups",
    "endpoints": "Endpoints",
    "dead-letters": "Dead letters",
}
# The groups before the catalog run demos.
CATALOG = 3
HISTORY_SCHEMA = 4
REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) => console.error(`violates ${event.violatedDirective}`))
"""

expect.set_options(timeout=WAIT_SECONDS_MAX * 1000)


def new_tab():
    page = ConsoleTest.browser.new_page(timezone_id="Asia/Tokyo")
    page.add_init_script(REPORT_VIOLATIONS)
    page.set_default_timeout(WAIT_SECONDS_MAX * 1000)
    return page


class ConsoleTest(unittest.TestCase):
    browser: Browser
    # A new tab is slow, so the tests share one. Each node is another origin, with its own storage.
    tab = staticmethod(functools.cache(new_tab))

    def start_node(self) -> launcher.Node:
        """Returns the ready node that serves the console."""
        node = Node(self.addCleanup, *kafka_requests.FLAGS)

        def keeps_history() -> bool:
            groups = node.api.exchange("GET", "/status").json["groups"]
            return all(group["schema"] >= HISTORY_SCHEMA for group in groups if group["group"] >= CATALOG)

        # A new node is ready a moment before its groups have left their first schema.
        until(keeps_history)
        return node

    def setUp(self):
        self.node = self.start_node()
        self.api = Client(self.node.ports["http"])
        self.origin = f"http://127.0.0.1:{self.api.port}"
        self.complaints = []
        # Chromium logs each failed request. A test lists those that it provokes, by status or error.
        self.expected_failures = []
        self.addCleanup(lambda: self.assertEqual(self.complaints, []))
        self.page = self.tab()
        self.page.set_viewport_size({"width": 1100, "height": 700})
        listeners = {
            "pageerror": lambda error: self.complaints.append(str(error)),
            "dialog": lambda dialog: self.complaints.append(f"a script opened {dialog.message}"),
            "console": self.on_console,
            "request": self.on_request,
        }
        for event, listener in listeners.items():
            self.page.on(event, listener)
            self.addCleanup(self.page.remove_listener, event, listener)
        self.addCleanup(self.page.unroute_all)
        self.addCleanup(self.page.goto, "about:blank")
        self.main = self.page.locator("main")

    def on_console(self, message):
        is_failed_request = message.text.startswith("Failed to load resource")
        is_expected = is_failed_request and any(word in message.text for word in self.expected_failures)
        if message.type in ("error", "warning", "assert") and not is_expected:
            self.complaints.append(f"{message.text} ({message.location['url']})")

    def on_request(self, request):
        if not request.url.startswith(f"{self.origin}/"):
            self.complaints.append(f"a request left the node: {request.url}")

    def open(self, page="", /, **parameters):
        self.page.goto(f"{self.origin}/#/{page}" + (f"?{urlencode(parameters)}" if parameters else ""))

    def shows(self, *texts):
        for text in texts:
            expect(self.main).to_contain_text(text)

    def card(self, title):
        return self.page.get_by_role("region", name=title, exact=True)

    def row(self, text):
        return self.main.locator("tbody tr").filter(has_text=text)

    def button(self, name, within=None):
        return (within or self.page).get_by_role("button", name=name, exact=True)

    def link(self, name):
        return self.main.get_by_role("link", name=name, exact=True)

    def listed(self) -> Locator:
        return self.main.locator("tbody td[data-title=Event]")

    def field(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def filter(self, label: str, text: str) -> None:
        self.field(label).fill(text)
        self.field(label).press("Enter")

    def dialog(self) -> Locator:
        return self.page.get_by_role("dialog")

    def toasts(self) -> Locator:
        return self.page.get_by_role("status")

    def log_in(self, token: str) -> None:
        self.page.get_by_label("API token").fill(token)
        self.page.keyboard.press("Enter")

    def confirm(self, verb, value=None):
        """Answers the open dialog, and waits until its change has succeeded."""
        dialog = self.dialog()
        if value:
            dialog.get_by_role("textbox").fill(value)
        self.button(verb, dialog).click()
        expect(dialog).to_have_count(0)

    def dead_letters(self, topic, group, ids, reason="refused", **fields):
        """Publishes events and gives up on them. `topic` and `group` are segments of a path."""
        self.api.post(f"/v1/topics/{topic}/batch", {"events": [{"id": id, **fields} for id in ids]})
        remaining = len(ids)
        while remaining:
            claim = {"count": remaining, "wait": f"{WAIT_SECONDS_MAX}s"}
            deliveries = self.api.post(f"/v1/topics/{topic}/groups/{group}/claim", claim)["deliveries"]
            self.assertTrue(deliveries)
            failure = {"action": "fail", "give_up": True, "reason": reason}
            failures = [{"delivery_id": each["delivery_id"], **failure} for each in deliveries]
            self.api.post("/v1/settlements", {"settlements": failures})
            remaining -= len(deliveries)
