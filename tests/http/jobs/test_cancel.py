"""Cancels in each state and by filter, and the search that takes the same filter."""

from nodes import Receiver, until

from jobs.worker import QueueTest, ids

FAR = "2099-01-01T00:00:00Z"


class ById(QueueTest):
    def test_each_unfinished_state_is_cancelled_and_never_delivered_again(self) -> None:
        queue = self.queue.create()
        queue.fill({"id": "running"}, {"id": "resting"}, {"id": "waiting"}, {"id": "kept"})
        queue.add({"id": "scheduled", "in": "1h"})
        running, resting = queue.claim(2)
        queue.settle(resting, "fail", retry_in="1h")
        self.assertEqual(queue.cancel("waiting", "only=scheduled", 409)["code"], "not_scheduled")
        for id in "scheduled", "waiting", "resting", "running":
            self.assertEqual(queue.cancel(id)["was"], "waiting" if id == "resting" else id)
            self.assertEqual(queue.event(id)["state"], "cancelled")
            self.assertEqual(queue.cancel(id, status=409)["code"], "not_scheduled")
        for action in "renew", "ack", "fail":
            problem = queue.settle(running, action, 409)
            self.assertEqual((problem["code"], problem.get("cancelled")), ("lease_lost", True), action)
        self.assertEqual(ids(queue.claim(10)), ["kept"])
        group = self.api.get(queue.group)
        self.assertEqual([group[count] for count in ("lag", "open", "resting", "dead")], [1, 1, 0, 0])

    def test_only_the_query_decides_whether_a_due_event_is_cancelled(self) -> None:
        self.queue.create().fill({"id": "a"})
        event = f"{self.topic}/events/a"
        self.api.call("DELETE", f"{event}?only=scheduled", status=409)
        self.api.call("DELETE", event, headers={"user-agent": "chronon-python"})

    def test_a_finished_event_is_not_cancelled(self) -> None:
        queue = self.queue.create()
        queue.fill({"id": "processed"}, {"id": "dead"})
        processed, dead = queue.claim(2)
        queue.settle(processed, "ack")
        queue.settle(dead, "fail", give_up=True)
        for id in "processed", "dead":
            self.assertIn(id, queue.cancel(id, status=409)["detail"])
            self.assertEqual(queue.event(id)["state"], id)
        self.assertNotIn("cancelled", queue.settle(processed, "renew", 409))
        queue.cancel("unknown", status=404)

    def test_a_cancel_frees_the_key_of_an_ordered_group_and_marks_only_its_renewal(self) -> None:
        queue = self.queue.create(ordered=True)
        queue.fill({"id": "first", "key": "k"}, {"id": "second", "key": "k"}, {"id": "other", "key": "o"})
        held = queue.claim(3)
        self.assertEqual(ids(held), ["first", "other"])
        queue.cancel("first")
        renewals = [{"delivery_id": delivery["delivery_id"], "action": "renew"} for delivery in held]
        first, other = self.api.post("/v1/settlements", {"settlements": renewals})["results"]
        self.assertTrue(first["problem"]["cancelled"])
        self.assertTrue(other["ok"])
        self.assertEqual(queue.next()["id"], "second")

    def test_a_webhook_that_backs_off_is_cancelled(self) -> None:
        receiver = Receiver(self.addCleanup)
        self.api.put(f"{self.topic}/endpoints/e", {"target": f"{receiver.url}/500"})
        self.publish("a", backoff="1h", max_backoff="1h")
        until(lambda: self.queue.event("a")["attempts"])
        self.assertEqual(self.queue.cancel("a")["was"], "waiting")
        self.assertEqual(self.api.get(f"{self.topic}/groups/endpoint:e")["lag"], 0)


class ByFilter(QueueTest):
    def cancel(self, status: int = 200, **criteria: object) -> dict:
        return self.api.post(f"{self.topic}/cancel", criteria, status)

    def test_a_dry_run_counts_what_the_cancel_then_takes_from_all_partitions(self) -> None:
        queue = self.queue.create(partitions=3)
        queue.fill({"id": "held", "meta": {"tenant": "a"}})
        queue.next()
        queue.fill(
            *({"id": f"{tenant}{n}", "meta": {"tenant": tenant}} for tenant in "ab" for n in range(300))
        )
        queue.add(*({"in": "1h", "meta": {"tenant": tenant}} for tenant in "aab"))
        counts = {"scanned": 604, "matched": 303, "cancelled": 0, "scheduled": 0, "waiting": 0, "running": 0}
        self.assertEqual(self.cancel(meta={"tenant": "a"}, dry_run=True), counts)
        counts |= {"cancelled": 303, "scheduled": 2, "waiting": 300, "running": 1}
        self.assertEqual(self.cancel(meta={"tenant": "a"}), counts)
        self.assertEqual(queue.search("state=ready"), sorted(f"b{n}" for n in range(300)))

    def test_a_search_and_a_cancel_select_the_same_events(self) -> None:
        queue = self.queue.create(partitions=2)
        queue.add(
            {"id": "keyed", "key": "k", "in": "1h"},
            {"id": "flowing", "flow": "f", "in": "1h"},
            {"id": "both", "meta": {"a": "1", "b": "x=y"}, "in": "1h"},
            {"id": "half", "meta": {"a": "1"}, "in": "1h"},
            {"id": "far", "at": FAR},
        )
        for id, query, criteria in [
            ("keyed", "key=k", {"key": "k"}),
            ("flowing", "flow=f", {"flow": "f"}),
            ("both", "meta=a=1&limit=9&meta=b=x=y", {"meta": {"a": "1", "b": "x=y"}}),
            ("half", f"due_before={FAR}", {"due_before": FAR}),
            ("far", f"due_from={FAR}", {"due_from": FAR}),
        ]:
            self.assertEqual(queue.search(query), [id])
            self.assertEqual(self.cancel(**criteria)["cancelled"], 1)
            self.assertEqual(queue.event(id)["state"], "cancelled")

    def test_dead_letters_are_searched_too(self) -> None:
        queue = self.queue.create()
        queue.fill({"id": "a", "flow": "a"}, {"id": "b", "flow": "b"})
        for delivery in queue.claim(2):
            queue.settle(delivery, "fail", give_up=True)
        self.assertEqual(queue.search("state=dead&group=g&flow=b"), ["b"])
        self.assertEqual(queue.search(f"state=dead&group=g&due_before={FAR}"), ["a", "b"])

    def test_only_all_cancels_everything_and_it_spares_what_a_schedule_has_planned(self) -> None:
        queue = self.queue.create()
        self.api.put(f"{self.topic}/schedules/s", {"cron": "0 0 1 1 *"})
        planned = until(lambda: queue.search(""))
        queue.fill({}, {})
        for field, criteria in [
            ("all", {}),
            ("all", {"meta": {}}),
            ("all", {"all": True, "key": "k"}),
            ("flow", {"flow": "", "due_before": FAR}),
            ("filter", {"due_from": FAR, "due_before": FAR}),
            ("filter", {"key": "k" * 5000}),
        ]:
            self.assertEqual(self.cancel(400, **criteria)["field"], field)
        self.assertEqual(self.api.get(f"{self.topic}/events?meta=a", 400)["field"], "meta")
        job = self.api.post(f"{self.topic}/cancel", {"all": True}, 202, {"Prefer": "respond-async"})
        result = until(lambda: self.api.get(f"/v1/jobs/{job['id']}")["result"])
        self.assertEqual(result["cancelled"], 2)
        self.assertLessEqual(set(planned), set(queue.search("")))
