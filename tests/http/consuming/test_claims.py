"""A claim reaches every partition and every event that is ready."""

from nodes import SharedNodeTest


class Claims(SharedNodeTest):
    def test_groups_that_are_polled_in_turn_each_reach_all_partitions(self):
        self.api.put(self.topic, {"partitions": 2})
        self.api.post(f"{self.topic}/batch", {"events": [{"id": str(n)} for n in range(200)]})
        reached = set()
        for group in "ab" * 30:
            (delivery,) = self.api.post(f"{self.topic}/groups/{group}/claim", {})["deliveries"]
            reached.add((group, delivery["partition"]))
        self.assertEqual(len(reached), 4)

    def test_a_claim_without_options_keeps_the_order_that_the_first_claim_chose(self):
        self.api.put(self.topic, {"partitions": 2})
        events = [{"id": str(n), "key": f"k{n % 16}"} for n in range(64)]
        self.api.post(f"{self.topic}/batch", {"events": events})
        path = f"{self.topic}/groups/g/claim"
        first = self.api.post(path, {"options": {"ordered": True}})["deliveries"]
        others = self.api.post(path, {"count": 64})["deliveries"]
        self.assertEqual(sorted(int(delivery["id"]) for delivery in first + others), list(range(16)))
        self.api.post(path, {"options": {"ordered": True}})

    def test_a_claim_without_a_wait_is_idle_only_after_the_last_match(self):
        self.api.put(self.topic, {"partitions": 1})
        matches = [{"id": name, "meta": {"kind": "mail"}} for name in "abc"]
        self.api.post(f"{self.topic}/batch", {"events": [{}] * 2000 + matches + [{}] * 100})
        seen = []
        for _ in range(30):
            claimed = self.api.post(f"{self.topic}/groups/g/claim", {"options": {"filter": {"kind": "mail"}}})
            self.assertLessEqual(len(claimed["deliveries"]), 1)
            seen += [(delivery["id"], delivery["attempt"]) for delivery in claimed["deliveries"]]
            if not claimed["deliveries"] and not claimed.get("more"):
                break
        self.assertEqual(seen, [("a", 1), ("b", 1), ("c", 1)])
        self.assertEqual(claimed, {"deliveries": []})

    def test_large_events_that_keep_failing_leave_room_for_a_new_one(self):
        self.api.put(self.topic, {"partitions": 1})
        # An answer has room for one of these, so each claim releases the others.
        for name in "abc":
            self.api.post(f"{self.topic}/events", {"id": name, "payload": "x" * 2_500_000}, 201)
        options = {"max_attempts": 0, "backoff": "1ms", "max_backoff": "1ms"}

        def fail_claimed():
            request = {"count": 10, "wait": "5s", "options": options}
            deliveries = self.api.post(f"{self.topic}/groups/g/claim", request)["deliveries"]
            steps = [{"delivery_id": delivery["delivery_id"], "action": "fail"} for delivery in deliveries]
            self.api.post("/v1/settlements", {"settlements": steps})
            return [delivery["id"] for delivery in deliveries]

        for _ in range(3):
            fail_claimed()
        self.api.post(f"{self.topic}/events", {"id": "new", "payload": "x" * 2_500_000}, 201)
        self.assertTrue(any("new" in fail_claimed() for _ in range(40)))

    def test_a_claim_is_filled_with_small_events_after_large_ones(self):
        self.api.put(self.topic, {"partitions": 1})
        for name in "ab":
            self.api.post(f"{self.topic}/events", {"id": name, "payload": "x" * 2_500_000}, 201)

        def claim():
            deliveries = self.api.post(f"{self.topic}/groups/g/claim", {"count": 10, "wait": "5s"})["deliveries"]
            return [delivery["id"] for delivery in deliveries]

        self.assertEqual([claim(), claim()], [["a"], ["b"]])
        names = [str(number) for number in range(12)]
        self.api.post(f"{self.topic}/batch", {"events": [{"id": name} for name in names]})
        self.assertEqual([claim(), claim()], [names[:10], names[10:]])

    def test_a_conflict_of_options_names_the_call_that_changes_them(self):
        self.publish("a")
        self.api.post(f"{self.topic}/groups/g/claim", {})
        refusal = self.api.post(f"{self.topic}/groups/g/claim", {"options": {"max_attempts": 3}}, 400)
        self.assertIn("groups.update", refusal["detail"])

    def test_a_renewal_tells_the_current_lease(self) -> None:
        self.publish("a")
        (delivery,) = self.api.post(f"{self.topic}/groups/g/claim", {"options": {"lease": "9m"}})[
            "deliveries"
        ]
        self.api.patch(f"{self.topic}/groups/g", {"lease": "1m"}, 204)
        steps = [{"delivery_id": delivery["delivery_id"], "action": action} for action in ("renew", "ack")]
        results = self.api.post("/v1/settlements", {"settlements": steps})["results"]
        self.assertEqual(results, [{"ok": True, "lease_ms": 60_000}, {"ok": True}])
