"""The lists that are whole by default have pages on request."""

import unittest

from nodes import Node

from operating import grpc_calls


class Pages(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.node = Node(cls.addClassCleanup)
        cls.api = cls.node.api.using(cls.node.api.post("/v1/auth/enable", None, 201)["token"])
        for name in "tvu":
            cls.api.put(f"/v1/topics/{name}", {"partitions": 1})
        for name in "tvu":
            cls.api.put(f"/v1/topics/{name}/groups/g", {}, 204)
            cls.api.put(f"/v1/topics/t/endpoints/{name}", {"target": "topic:u"})
            cls.api.put(f"/v1/topics/t/schedules/{name}", {"every": "1000d"})
            cls.api.post("/v1/tokens", {"identity": "admin"}, 201)

    def test_http_pages_add_up_to_the_list(self) -> None:
        def names(answer: dict, path: str) -> list[tuple]:
            return [(row.get("topic"), row.get("name"), row.get("id")) for row in answer[path.split("/")[-1]]]

        of_topic = [f"topics/t/{kind}" for kind in ("groups", "endpoints", "schedules")]
        for path in ["topics", "groups", "endpoints", "tokens", *of_topic]:
            whole = self.api.get(f"/v1/{path}")
            self.assertIsNone(whole["next_page"])
            answer = self.api.get(f"/v1/{path}?limit=2")
            rows = names(answer, path)
            self.assertEqual(len(rows), 2, path)
            while page := answer["next_page"]:
                answer = self.api.get(f"/v1/{path}?limit=2&page={page}")
                rows += names(answer, path)
            self.assertCountEqual(rows, names(whole, path))
        for field, value in [("limit", 0), ("limit", 1001), ("page", "bad")]:
            self.assertEqual(self.api.get(f"/v1/kafka-groups?{field}={value}", 400)["field"], field)

    def test_grpc_pages_add_up_to_the_list(self) -> None:
        def ask(method: str, fields: dict) -> dict[int, list[bytes]]:
            with grpc_calls.call(self.node, self.api.token, method, fields) as message:
                return grpc_calls.decode(message)

        for method, fields, count in [
            ("ConsumerGroupService/ListConsumerGroups", {}, 6),
            ("PartitionService/ListPartitions", {}, 3),
            ("ext.v1.TopicService/ListTopics", {}, 3),
            ("ext.v1.GroupService/ListGroups", {}, 6),
            ("ext.v1.EffectService/ListEndpoints", {}, 3),
            ("ext.v1.WebhookService/ListEndpoints", {}, 3),
            ("ext.v1.ScheduleService/ListRecurring", {1: b"t"}, 3),
            ("ext.v1.RecurringService/List", {1: b"t"}, 3),
            ("ext.v1.AccessService/ListTokens", {}, 4),
        ]:
            self.assertEqual(len(ask(method, fields)[1]), count, method)
            first = ask(method, fields | {200: 2})
            rest = ask(method, fields | {201: first[200][0]})
            self.assertEqual((len(first[1]), len(rest[1]), rest[200]), (2, count - 2, []), method)
            self.assertEqual(len({*first[1], *rest[1]}), count, method)
