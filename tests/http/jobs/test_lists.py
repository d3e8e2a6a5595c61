"""The lists of dead letters and of schedules, as the operator of jobs reads them."""

import json

from nodes import SharedNodeTest, chronon


class Lists(SharedNodeTest):
    def test_dead_letters_are_newest_first_across_pages_and_partitions(self) -> None:
        group = f"{self.topic}/groups/g"
        self.api.put(self.topic, {"partitions": 3})
        self.api.post(f"{self.topic}/batch", {"events": [{"id": str(id)} for id in range(7)]})
        claimed = self.api.post(f"{group}/claim", {"count": 7, "options": {"max_attempts": 1}})["deliveries"]
        deliveries = {row["id"]: row["delivery_id"] for row in claimed}
        newest = list("3061524")
        for id in reversed(newest):
            failure = {"delivery_id": deliveries[id], "action": "fail"}
            self.api.post("/v1/settlements", {"settlements": [failure]})

        pages = [self.api.get(f"{group}/dead-letters?limit=2&newest_first=true")]
        while token := pages[-1]["next_page"]:
            pages.append(self.api.get(f"{group}/dead-letters?limit=2&page={token}"))
        self.assertEqual([row["id"] for page in pages for row in page["dead_letters"]], newest)
        listed = chronon(
            "dlq", "list", self.name, "g", "--newest-first", "--json", "--server", self.node.grpc
        )
        self.assertEqual([row["id"] for row in json.loads(listed)], newest)
        token = self.api.get(f"{group}/dead-letters?limit=2")["next_page"]
        self.api.get(f"{group}/dead-letters?newest_first=true&page={token}", 400)

    def test_a_list_of_schedules_shows_their_job_options(self) -> None:
        options = {"priority": 1, "overlap": "skip"}
        self.api.put(f"{self.topic}/schedules/rare", {"cron": "0 0 29 2 *"} | options)
        [row] = self.api.get(f"{self.topic}/schedules")["schedules"]
        self.assertEqual({name: row[name] for name in options}, options)
        command = ["schedule", "recurring", self.name, "--server", self.node.grpc]
        self.assertIn("; priority 1, overlap skip", chronon(*command))
        self.assertEqual(json.loads(chronon(*command, "--json"))[0]["job"], options)
