"""The console behind a load balancer, and without the right to read metrics."""

import itertools

from harness import ConsoleTest, new_tab
from nodes import Receiver
from playwright.sync_api import Route, expect


class Balancer(ConsoleTest):
    # A fake clock cannot be removed from a tab.
    tab = staticmethod(new_tab)

    def test_the_rates_of_nodes_that_answer_in_turn_are_added(self) -> None:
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
        for seconds in (0, 2):
            self.page.clock.set_fixed_time(1_000_000 + seconds)
            sample = self.page.evaluate("""async () => {
                const { sample, sampledNodes, samples } = await import("./console/lib/samples.js");
                await sample(new AbortController().signal);
                return [sampledNodes(), samples().at(-1).succeeded];
            }""")
        self.assertEqual(sample, ["nodes 1, 2, 3", 6])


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
