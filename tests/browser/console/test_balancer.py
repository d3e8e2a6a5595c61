"""The console behind a load balancer, and without the right to read metrics."""

import itertools
import re

from harness import ConsoleTest, new_tab
from nodes import Receiver
from playwright.sync_api import Route, expect


class Balancer(ConsoleTest):
    # A fake clock cannot be removed from a tab.
    tab = staticmethod(new_tab)

    def test_the_rates_of_the_nodes_that_answer_are_added_and_a_dead_node_counts_no_more(self) -> None:
        turns = itertools.cycle((1, 2, 3))
        seconds = 0

        def answer(route: Route) -> None:
            node = next(turns)
            posts = f'chronon_endpoint_posts_total{{result="done"}} {node * (5000 + seconds)}'
            route.fulfill(body=f'chronon_node_info{{node="{node}"}} 1\n{posts}\n')

        self.page.route("**/metrics", answer)
        # A hidden tab does not poll, so the test takes every sample.
        self.page.add_init_script('Object.defineProperty(document, "hidden", { value: true })')
        self.open()
        for seconds, order, expected in (
            (0, (1, 2, 3), ["nodes 1, 2, 3", None]),
            (2, (1, 1, 2, 2, 3), ["nodes 1, 2, 3", 6]),
            (4, (1, 2), ["nodes 1, 2", 3]),
        ):
            turns = itertools.cycle(order)
            self.page.clock.set_fixed_time(1_000_000 + seconds)
            sample = self.page.evaluate("""async () => {
                const { sample, sampledNodes, samples } = await import("./console/lib/samples.js");
                await sample(new AbortController().signal);
                return [sampledNodes(), samples().at(-1).succeeded];
            }""")
            self.assertEqual(sample, expected)


class WithoutMetrics(ConsoleTest):
    def test_a_failing_endpoint_is_shown(self) -> None:
        denial = {"code": "denied", "detail": "no right"}
        refusal = {"status": 403, "content_type": "application/problem+json", "json": denial}
        self.page.route("**/metrics", lambda route: route.fulfill(**refusal))
        self.expected_failures = ["403"]
        self.api.put("/v1/topics/orders", {})
        endpoint = {"target": f"{Receiver(self.addCleanup).url}/503", "breaker_failures": 1}
        self.api.put("/v1/topics/orders/endpoints/shop", endpoint)
        self.api.post("/v1/topics/orders/events", {}, 201)
        self.open()
        self.shows("Webhooks are failing", "metrics are denied")
        self.open("topic", topic="orders")
        expect(self.row("endpoint:shop")).to_contain_text("Failing")

    def test_a_viewer_of_one_topic_gets_no_chart_of_the_whole_node(self) -> None:
        self.api.put("/v1/topics/orders", {})
        admin = self.api.using(self.api.send("POST", "/v1/auth/enable").json["token"])
        viewer = {"identity": "viewer", "rights": [{"action": "read", "topics": "orders"}]}
        self.page.route("**/metrics", lambda _: self.complaints.append("the viewer's tab read /metrics"))
        self.expected_failures = ["401"]
        self.open()
        self.log_in(admin.send("POST", "/v1/tokens", viewer).json["token"])
        expect(self.card("Rates").locator(".legend li")).to_have_text(
            [re.compile("Published"), re.compile("Due")]
        )
        expect(self.main.locator(".charts h2")).to_have_text(["Rates", "Lag"])
        self.shows("“read” on all topics")
