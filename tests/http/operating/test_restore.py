"""A restore brings access control and prepared transactions back, resumes, and says what it leaves out."""

import io
import json
import re

import ed25519
import kafka_requests
import test_issuers
from api_client import Client
from nodes import Node, until

from operating import grpc_calls

Fields = dict[int, int | bytes]


def succeeds(node: Node, method: str, fields: Fields, transaction: str = "") -> bool:
    with grpc_calls.call(node, "none", method, fields, transaction=transaction) as answer:
        return answer is not None and answer.startswith(grpc_calls.encode({1: True}))


def step(node: Node, name: str, transaction: str) -> bool:
    return succeeds(node, f"TransactionService/{name}Transaction", {1: transaction.encode()})


def download(api: Client, query: str = "") -> bytes:
    return bytes(api.exchange("GET", f"/v1/backup{query}").body)


def messages_of(file: bytes) -> list[Fields]:
    """Returns the records of a file as the messages of gRPC's `Restore`, without the end."""
    stream = io.BytesIO(file)
    stream.readline()
    messages: list[Fields] = []
    while length := int.from_bytes(stream.read(4), "little"):
        messages.append({201: stream.read(length)})
    return messages


def protect(node: Node) -> Client:
    return node.api.using(node.api.post("/v1/auth/enable", None, 201)["token"])


class Restore(test_issuers.CommandTest):
    def setUp(self) -> None:
        super().setUp()
        self.source = Node(self.addCleanup, *kafka_requests.FLAGS)
        self.target = Node(self.addCleanup, *kafka_requests.FLAGS)

    def test_access_control_returns_but_undoes_nothing_in_the_target(self) -> None:
        admin = protect(self.source)
        rights = [{"action": "read", "topics": "t"}]
        admin.put(
            "/v1/identities/ada", {"rights": rights, "quota": {"partitions": 3}, "accepts_jwt": True}, 204
        )
        admin.put("/v1/identities/bob", {"rights": rights}, 204)
        admin.put("/v1/identities/join", {"admin": True}, 204)
        tokens = {name: admin.post("/v1/tokens", {"identity": name}, 201) for name in ("ada", "bob", "join")}
        (self.folder / "keys").write_text(json.dumps(ed25519.key_set(ed25519.SECRET)))
        source = f"--server {self.source.grpc} --token {admin.token}"
        self.command(f"auth jwt --issuer i --audience a --keys keys {source}")
        self.command(f"cluster backup file {source}")
        self.assertIn(
            "on; identities: 4; tokens: 4; issuer of JWTs: i", self.command("cluster backup --verify file")
        )

        api = self.target.api
        restore = f"cluster restore file --server {self.target.grpc}"
        self.command(f"{restore} --without-access")
        self.assertEqual(api.get("/v1/tokens")["tokens"], [])
        api.put("/v1/identities/bob", {"rights": [{"action": "read", "topics": "*"}]}, 204)
        said = self.command(restore, 5)
        operator = api.using(re.findall(r"^chronon_\w+$", said, re.MULTILINE)[0])
        for warning in "access control is on", "tokens of identity bob are left out", "join tokens":
            self.assertIn(warning, said)
        api.get("/v1/topics", 401)
        for name in "bob", "join":
            api.using(tokens[name]["token"]).get("/v1/topics", 401)
        for token in admin.token, tokens["ada"]["token"], test_issuers.jwt():
            self.assertEqual(
                api.using(token).get("/v1/me")["identity"], admin.using(token).get("/v1/me")["identity"]
            )

        self.command(
            f"token revoke {tokens['ada']['id']} --server {self.target.grpc} --token {operator.token}"
        )
        self.assertIn(tokens["ada"]["id"], operator.post("/v1/restore", download(admin))["warning"])
        api.using(tokens["ada"]["token"]).get("/v1/topics", 401)

    def test_restored_topics_are_protected_although_the_administrators_token_has_expired(self) -> None:
        admin = protect(self.source)
        [first] = admin.get("/v1/tokens")["tokens"]
        brief = admin.using(admin.post("/v1/tokens", {"identity": "admin", "expires_in": "1d"}, 201)["token"])
        brief.call("DELETE", f"/v1/tokens/{first['id']}", None, 200)
        brief.post("/v1/topics/payroll/events", {"id": "ada", "in": "30d"}, 201)
        self.target.api.post("/v1/dev/clock", {"advance": "2d"})
        restored = self.target.api.post("/v1/restore", download(brief))
        self.assertIn("chronon auth recover", restored["warning"])
        self.assertFalse(restored["incomplete"])
        self.target.api.get("/v1/topics/payroll/events/ada", 401)

    def test_a_restore_is_protected_before_its_end_and_goes_on_without_a_token(self) -> None:
        admin = protect(self.source)
        admin.post("/v1/topics/payroll/events", {"id": "ada", "in": "1h"}, 201)
        self.interrupt(download(admin))
        self.target.api.get("/v1/topics/payroll/events/ada", 401)
        self.target.api.using(admin.token).get("/v1/topics/payroll/events/ada")

        # These need several calls of the broker.
        admin.post("/v1/topics/payroll/batch", {"events": [{"in": "1h", "payload": "x" * 500_000}] * 6})
        self.assertEqual(Node(self.addCleanup).api.post("/v1/restore", download(admin))["events"], 7)

    def test_a_prepared_transaction_returns_whole_or_is_named(self) -> None:
        source = self.source
        source.api.post("/v1/topics/a/events", {"id": "input"}, 201)
        [delivery] = source.api.post("/v1/topics/a/groups/g/claim", {"wait": "15s"})["deliveries"]
        for name in "acks", "commits", "aborts":
            self.assertTrue(step(source, "Begin", name))
            if name == "acks":
                ack: Fields = {2: delivery["delivery_id"].encode(), 3: True}
                self.assertTrue(succeeds(source, "EventService/Ack", ack, name))
            for topic in b"a", b"b":
                event = grpc_calls.encode({1: name.encode(), 2: 1, 3: b"x", 4: topic})
                self.assertTrue(succeeds(source, "EventService/Publish", {1: event}, name))
            self.assertTrue(step(source, "Prepare", name))
        (self.folder / "part").write_bytes(download(source.api, "?topic=b"))
        self.assertIn(
            "commits is left out, because it has work in", self.command("cluster backup --verify part")
        )

        api = self.target.api
        self.assertIsNone(api.post("/v1/restore", download(source.api)).get("warning"))
        self.assertEqual(api.post("/v1/topics/a/groups/g/claim", {"wait": "200ms"})["deliveries"], [])
        api.get("/v1/topics/b/events/commits", 404)
        self.assertTrue(step(self.target, "Commit", "commits"))
        self.assertTrue(step(self.target, "Abort", "aborts"))
        for _ in range(2):
            self.assertTrue(step(self.target, "Commit", "acks"))
        for path, status in ("commits", 200), ("aborts", 404), ("acks", 200):
            api.get(f"/v1/topics/a/events/{path}", status)
            api.get(f"/v1/topics/b/events/{path}", status)
        self.assertEqual(api.get("/v1/topics/a/events/input")["state"], "processed")
        self.assertEqual(api.get("/v1/topics/b")["counters"]["due_total"], 2)
        self.assertEqual(api.get("/v1/topics/a/groups/g")["lag"], 2)

    def test_the_abort_of_a_restored_transaction_delivers_its_input_again(self) -> None:
        source = self.source
        source.api.post("/v1/topics/a/events", {"id": "input"}, 201)
        [delivery] = source.api.post("/v1/topics/a/groups/g/claim", {"wait": "15s"})["deliveries"]
        self.assertTrue(step(source, "Begin", "x"))
        self.assertTrue(
            succeeds(source, "EventService/Ack", {2: delivery["delivery_id"].encode(), 3: True}, "x")
        )
        self.assertTrue(step(source, "Prepare", "x"))
        api = self.target.api
        api.post("/v1/restore", download(source.api))
        self.assertTrue(step(self.target, "Abort", "x"))
        [again] = api.post("/v1/topics/a/groups/g/claim", {"wait": "15s"})["deliveries"]
        self.assertEqual(again["id"], "input")

    def test_a_restore_resumes_after_any_record_and_keeps_what_clients_have_published(self) -> None:
        source = self.source.api
        kafka_requests.create_log(self.source, "log")
        source.put("/v1/topics/t", {"partitions": 1})
        source.post("/v1/topics/t/split", {})
        source.put("/v1/topics/t/groups/g", {}, 204)
        for delay_ms in 0, 3_600_000, 3_600_000:
            self.assertEqual(kafka_requests.produce(self.source, "log", 0), 0)
            event = grpc_calls.encode({1: b"same", 3: b"x", 4: b"t", 100: delay_ms})
            self.assertTrue(succeeds(self.source, "EventService/Publish", {1: event, 2: True}))
        file = download(source)
        messages = messages_of(file)
        for count in range(1, len(messages) + 1):
            with grpc_calls.call(
                self.target, "none", "ext.v1.ClusterService/Restore", *messages[:count]
            ) as answer:
                self.assertIsNone(answer)

        api = self.target.api
        self.assertIn("already exists", api.post("/v1/restore", download(source), 400)["detail"])
        for client in source, api:
            client.post("/v1/topics/t/events", {"id": "new", "in": "1h"}, 201)
        self.assertEqual(
            api.post("/v1/restore", file),
            {"topics": 2, "events": 6, "expired": 0, "ids": 0, "incomplete": False},
        )
        for path in "/v1/topics/log", "/v1/topics/t":
            for counter in "scheduled", "due_total":
                self.assertEqual(api.get(path)["counters"][counter], source.get(path)["counters"][counter])
        self.assertEqual(len(api.get("/v1/topics/t/layout")["partitions"]), 2)
        self.assertIn("already exists", api.post("/v1/restore", file, 400)["detail"])

    def test_a_kafka_group_skips_no_record_that_was_produced_before_a_resume(self) -> None:
        kafka_requests.create_log(self.source, "log")
        for _ in range(3):
            self.assertEqual(kafka_requests.produce(self.source, "log", 0), 0)
        kafka_requests.commit(self.source, "g", "log", 2)
        file = download(self.source.api)
        with grpc_calls.call(
            self.target, "none", "ext.v1.ClusterService/Restore", messages_of(file)[0]
        ) as answer:
            self.assertIsNone(answer)
        self.assertEqual(kafka_requests.produce(self.target, "log", 0), 0)

        self.assertIn("clients wrote to topic log", self.target.api.post("/v1/restore", file)["warning"])
        (position,) = self.target.api.get("/v1/kafka-groups/g")["offsets"]
        self.assertEqual((position["committed"], position["end"]), ("0", "4"))

    def interrupt(self, file: bytes) -> None:
        """Restores all records of a file without ending the restore."""
        with grpc_calls.call(
            self.target, "none", "ext.v1.ClusterService/Restore", *messages_of(file)
        ) as answer:
            self.assertIsNone(answer)

    def test_a_resume_keeps_groups_and_transactions_and_refuses_to_repeat_a_removed_event(self) -> None:
        source = self.source.api
        source.post("/v1/topics/t/events", {"id": "gone", "in": "1h"}, 201)
        source.post("/v1/topics/u/events", {"id": "kept"}, 201)
        source.put("/v1/topics/u/groups/g", {}, 204)
        self.assertTrue(step(self.source, "Begin", "x"))
        event = grpc_calls.encode({1: b"staged", 2: 1, 3: b"x", 4: b"u"})
        self.assertTrue(succeeds(self.source, "EventService/Publish", {1: event}, "x"))
        self.assertTrue(step(self.source, "Prepare", "x"))
        file = download(source)
        self.interrupt(file)

        api = self.target.api
        self.assertFalse(step(self.target, "Commit", "x"))
        api.patch("/v1/topics/u/groups/g", {"lease": "77s"}, 204)
        api.delete("/v1/topics/t/events/gone")
        self.assertIn("delete the topic", api.post("/v1/restore", file, 400)["detail"])
        api.delete("/v1/topics/t?confirm=t")
        warning = api.post("/v1/restore", file)["warning"]
        self.assertIn("group g of topic u keeps its options", warning)
        self.assertTrue(step(self.target, "Commit", "x"))
        self.assertEqual(api.get("/v1/topics/u")["counters"]["due_total"], 2)

    def test_a_group_that_a_client_creates_first_stops_the_restore_until_it_is_deleted(self) -> None:
        self.source.api.post("/v1/topics/t/events", {"id": "kept"}, 201)
        self.source.api.put("/v1/topics/t/groups/g", {"lease": "77s"}, 204)
        file = download(self.source.api)
        first, *others = messages_of(file)
        api = self.target.api
        with grpc_calls.stream(self.target, "none", "ext.v1.ClusterService/Restore") as restore:
            restore.send(first)
            until(lambda: api.get("/v1/topics")["topics"])
            api.put("/v1/topics/t/groups/g", {}, 204)
            restore.send(*others)
            self.assertIsNone(restore.answer())

        self.assertEqual(api.get("/v1/topics/t")["counters"]["due_total"], 0)
        api.delete("/v1/topics/t/groups/g")
        self.assertEqual(
            api.post("/v1/restore", file),
            {"topics": 1, "events": 1, "expired": 0, "ids": 0, "incomplete": False},
        )
        api.put("/v1/topics/t/groups/g", {"lease": "77s"}, 204)

    def test_a_topic_cannot_be_split_until_its_restore_has_ended(self) -> None:
        self.source.api.post("/v1/topics/t/events", {"id": "kept"}, 201)
        file = download(self.source.api)
        self.interrupt(file)

        api = self.target.api
        self.assertIn("until its restore has ended", api.post("/v1/topics/t/split", {}, 400)["detail"])
        api.post("/v1/restore", file)
        count = len(api.get("/v1/topics/t/layout")["partitions"])
        api.post("/v1/topics/t/split", {})
        self.assertEqual(len(api.get("/v1/topics/t/layout")["partitions"]), 2 * count)

    def test_a_protected_cluster_warns_of_the_old_credentials(self) -> None:
        file = download(protect(self.source))
        warning = protect(self.target).post("/v1/restore", file)["warning"]
        self.assertIn("accepts the old cluster's tokens", warning)
