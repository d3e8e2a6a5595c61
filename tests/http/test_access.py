"""Credentials, rights and quotas."""

import ssl
import tempfile
import time
import unittest

import ed25519
import kafka_requests as kafka
from api_client import escaped
from nodes import Node, chronon, raw_connection

# The identities of the table, each with the most that is still not enough for some operations.
RIGHTS = {
    "not publish": [("consume", "*"), ("read", "*"), ("manage", "other")],
    "not consume": [("publish", "*"), ("read", "*"), ("manage", "other")],
    "not read": [("publish", "*"), ("consume", "*"), ("manage", "other")],
    "not manage": [("publish", "*"), ("consume", "*"), ("read", "*"), ("manage", "other")],
    "publisher": [("publish", "*"), ("manage", "other")],
    "not admin": [("manage", "*")],
    "stranger": [("manage", "other")],
}
# Any identity may call these. The answer must show nothing of the topic `vault`.
FILTERED = "filtered"

# Each operation, the identity that it refuses, and its query or body.
ROWS = {
    "scheduleWebhook": ("not publish", {"url": "http://127.0.0.1:1/"}),
    "publish": ("not publish", {}),
    "publishBatch": ("not publish", {"events": [{}]}),
    "replaceEvent": ("not publish", {"in": "1s"}),
    "moveEvent": ("not publish", {"in": "1s"}),
    "cancelEvent": ("not publish", None),
    "cancelEvents": ("not manage", {"all": True}),
    "getOutcome": ("not read", None),
    "listEvents": ("not read", None),
    "getEvent": ("not read", None),
    "findEvents": (FILTERED, "id=x"),
    "listDue": (FILTERED, None),
    "tail": ("not read", None),
    "replay": ("not read", None),
    "watchEvent": ("not read", None),
    "listSchedules": ("publisher", None),
    "getSchedule": ("publisher", None),
    "listRuns": ("not read", None),
    "setSchedule": ("not manage", {"every": "1h"}),
    "updateSchedule": ("not manage", {"every": "1h"}),
    "deleteSchedule": ("not manage", None),
    "pauseSchedule": ("not manage", None),
    "resumeSchedule": ("not manage", None),
    "triggerSchedule": ("not manage", None),
    "backfillSchedule": ("not manage", {"from": "2020-01-01Z", "to": "2020-01-02Z"}),
    "listTopics": (FILTERED, None),
    "getStats": (FILTERED, None),
    "getTopic": ("stranger", None),
    "createTopic": ("not manage", None),
    "alterTopic": ("not manage", None),
    "deleteTopic": ("not manage", "confirm=vault"),
    "pauseTopic": ("not manage", None),
    "getTopicLayout": ("stranger", None),
    "splitTopic": ("not manage", {}),
    "resumeTopic": ("not manage", None),
    "listAllGroups": (FILTERED, None),
    "listGroups": ("stranger", None),
    "getGroup": ("stranger", None),
    "createGroup": ("not consume", None),
    "alterGroup": ("not manage", None),
    "deleteGroup": ("not manage", None),
    "pauseGroup": ("not manage", None),
    "resumeGroup": ("not manage", None),
    "seekGroup": ("not manage", {"to": "latest"}),
    "getGroupLimits": ("publisher", None),
    "setGroupLimits": ("not manage", None),
    "listWorkers": ("publisher", None),
    "declareTasks": ("not consume", {"tasks": []}),
    "listTasks": ("not read", None),
    "stopSubscription": ("not consume", None),
    "listKafkaGroups": (FILTERED, None),
    "getKafkaGroup": ("stranger", None),
    "deleteKafkaGroup": ("not manage", None),
    "transact": ("not consume", lambda id: {"acks": [id]}),
    "claim": ("not consume", None),
    "claimTopics": ("not consume", {"topics": ["other", "v*"]}),
    "subscribe": ("not consume", {"topics": ["other", "vault"]}),
    "ack": ("not consume", None),
    "renew": ("not consume", None),
    "fail": ("not consume", None),
    "release": ("not consume", None),
    "settle": ("not consume", lambda id: {"settlements": [{"delivery_id": id, "action": "ack"}]}),
    "listDeadLetters": ("not read", None),
    "getDeadLetter": ("not read", None),
    "redriveDeadLetters": ("not manage", {"all": True}),
    "discardDeadLetters": ("not manage", {"all": True}),
    "listAllEndpoints": (FILTERED, None),
    "listEndpoints": ("stranger", None),
    "getEndpoint": ("stranger", None),
    "setEndpoint": ("not manage", {"target": "topic:other"}),
    "deleteEndpoint": ("not manage", None),
    "getEndpointLimits": ("publisher", None),
    "setEndpointLimits": ("not manage", None),
    "getCluster": ("not read", None),
    "transferLeader": ("not admin", {"to": 1}),
    "addNode": ("not admin", {"address": "127.0.0.1:1"}),
    "removeNode": ("not admin", None),
    "getPlacement": ("not read", None),
    "setPlacement": ("not admin", {"replicas": 1}),
    "placeNode": ("not admin", {"address": "127.0.0.1:1"}),
    "drainNode": ("not admin", None),
    "resumeNode": ("not admin", None),
    "decommissionNode": ("not admin", None),
    "backUp": ("not admin", None),
    "restore": ("not admin", None),
    "getClock": (FILTERED, None),
    "advanceClock": ("not admin", {"advance": "1s"}),
    "getMe": (FILTERED, None),
    "enableAuth": ("not admin", None),
    "disableAuth": ("not admin", None),
    "setJwtIssuer": ("not admin", {"issuer": "i", "audience": "a", "jwks": ed25519.key_set()}),
    "deleteJwtIssuer": ("not admin", None),
    "listIdentities": ("not admin", None),
    "setIdentity": ("not admin", None),
    "deleteIdentity": ("not admin", None),
    "listTokens": ("not admin", None),
    "createToken": ("not admin", {"identity": "admin"}),
    "revokeToken": ("not admin", None),
}


class Access(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = Node(cls.addClassCleanup, "--webhooks", "", *kafka.FLAGS)
        cls.node.api.put("/v1/topics/vault")
        kafka.commit(cls.node, "3", "vault", 0)
        cls.admin = cls.node.api.using(cls.node.api.post("/v1/auth/enable", None, 201)["token"])

    def token(self, name, *rights):
        rights = [{"action": action, "topics": topics} for action, topics in rights]
        return self.admin.post("/v1/tokens", {"identity": name, "rights": rights}, 201)

    def test_every_operation_refuses_a_missing_a_wrong_and_a_too_weak_token(self):
        paths = self.node.api.exchange("GET", "/openapi.json").json["paths"].items()
        operations = {
            of["operationId"]: (method.upper(), path) for path, all in paths for method, of in all.items()
        }
        self.assertEqual(set(operations), {*ROWS, "getJob", "cancelJob"}, "each operation needs a row")
        # The id of a job is a secret, which any identity may use.
        for method in "GET", "DELETE":
            self.admin.using(None).call(method, "/v1/jobs/1-0", None, 401)
        clients = {name: self.admin.using(self.token(name, *of)["token"]) for name, of in RIGHTS.items()}
        self.admin.post("/v1/topics/vault/batch", {"events": [{"id": "x", "in": "1h"}, {}]})
        [delivery] = self.admin.post("/v1/topics/vault/groups/3/claim", {"wait": "15s"})["deliveries"]
        self.admin.put("/v1/topics/vault/endpoints/x", {"target": "topic:other"})
        names = {"topic": "vault", "group": "3", "name": "x", "id": "0" * 16, "letter": "1:1", "node": "2"}
        for operation, (weak, given) in ROWS.items():
            method, path = operations[operation]
            path = path.format(**names, delivery_id=escaped(delivery["delivery_id"]))
            path, body = (f"{path}?{given}", None) if isinstance(given, str) else (path, given)
            body = body(delivery["delivery_id"]) if callable(body) else body
            with self.subTest(operation):
                for token in [None, "chronon_" + "0" * 64]:
                    response = self.admin.using(token).send(method, path, body)
                    self.assertEqual((response.status, response.headers["www-authenticate"]), (401, "Bearer"))
                if weak != FILTERED:
                    self.assertEqual(clients[weak].call(method, path, body, 403)["code"], "denied")
                    continue
                self.assertNotIn("vault", str(clients["stranger"].get(path)))
                if operation not in ("getStats", "getClock", "getMe"):
                    self.assertIn("vault", str(self.admin.get(path)))
        self.assertEqual(clients["stranger"].get("/v1/stats")["counters"]["published_total"], 0)
        for path in ["/v1/due", "/v1/events?id=x"]:
            self.assertEqual(clients["not read"].get(path)["events"], [])

    def test_the_right_to_schedule_covers_schedules_and_nothing_else(self):
        scheduler = self.admin.using(self.token("scheduler", ("schedule", "plans"))["token"])
        consumer = self.admin.using(self.token("plans-worker", ("consume", "plans"))["token"])
        topic = "/v1/topics/plans"
        self.admin.put(topic)
        scheduler.put(f"{topic}/schedules/s", {"every": "1h", "meta": {"task": "t"}})
        [row] = consumer.get(f"{topic}/schedules")["schedules"]
        self.assertEqual(row["meta"], {"task": "t"})
        consumer.delete(f"{topic}/schedules/s", 403)
        scheduler.post(f"{topic}/events", {}, 403)
        scheduler.delete(f"{topic}?confirm=plans", 403)
        scheduler.delete(f"{topic}/schedules/s", 204)

    def test_the_calls_about_jobs_work_with_the_least_rights(self):
        publisher, consumer, reader, manager = (
            self.admin.using(self.token(f"jobs-{action}", (action, "jobs"))["token"])
            for action in ("publish", "consume", "read", "manage")
        )
        topic = "/v1/topics/jobs"
        limits = f"{topic}/groups/g/limits"
        manager.put(topic)
        publisher.post(f"{topic}/events", {"id": "a", "flow": "f"}, 201)
        [delivery] = consumer.post(f"{topic}/groups/g/claim", {"wait": "15s"})["deliveries"]
        consumer.post(f"/v1/deliveries/{escaped(delivery['delivery_id'])}/ack", {"result": 1}, 204)
        self.assertEqual(reader.get(f"{topic}/events/a/outcome")["results"][0]["result"], 1)
        self.assertEqual(len(reader.get(f"{topic}/events?state=processed&flow=f")["events"]), 1)
        publisher.get(f"{topic}/events?flow=f", 403)
        publisher.post(f"{topic}/events", {"id": "b"}, 201)
        publisher.delete(f"{topic}/events/b")
        manager.post(f"{topic}/cancel", {"all": True})
        manager.put(f"{topic}/schedules/s", {"every": "1h"})
        manager.patch(f"{topic}/schedules/s", {"priority": 1})
        manager.put(limits, {"concurrency": 1})
        self.assertEqual(manager.put(limits, {"failure_topic": "vault"}, 403)["code"], "denied")
        self.assertEqual(reader.get(limits)["concurrency"], 1)

    def test_a_request_is_refused_before_its_body(self):
        head = "POST /v1/topics/t/events HTTP/1.1\r\nContent-Length: 1000\r\nExpect: 100-continue"
        with raw_connection(self.node, head) as connection:
            self.assertIn(b" 401 ", connection.recv(20))
        self.node.api.post("/v1/topics/t/events", {"payload": "x" * 3_000_000}, 401)

    def test_a_revocation_ends_streams(self):
        token = self.token("leaver", ("manage", "t"))
        api = self.admin.using(token["token"])
        self.assertEqual(
            api.get("/v1/me")["identity"]["rights"], [{"action": "manage", "topics": "t", "groups": "*"}]
        )
        api.post("/v1/topics/t/events", {"id": "a", "in": "1h"}, 201)
        self.assertNotIn(token["token"], str(self.admin.get("/v1/tokens")))
        with (
            api.stream("/v1/topics/t/tail") as tail,
            api.stream("/v1/topics/t/events/a/watch") as watch,
            api.stream("/v1/groups/g/subscribe", {"topics": ["t"]}) as deliveries,
        ):
            self.admin.delete(f"/v1/tokens/{token['id']}")
            for events in (tail, watch, deliveries):
                name, _, problem = list(events)[-1]
                self.assertEqual((name, problem["code"]), ("problem", "unauthenticated"))

    def test_a_quota_says_when_to_retry(self):
        identity = {"rights": [{"action": "publish", "topics": "q"}], "quota": {"bytes": 10}}
        self.admin.put("/v1/identities/slow", identity, 204)
        api = self.admin.using(
            self.admin.post("/v1/tokens", {"identity": "slow", "expires_in": "1h"}, 201)["token"]
        )
        api.post("/v1/topics/q/events", {"payload": "x" * 10_000}, 201)
        response = api.send("POST", "/v1/topics/q/events", {})
        self.assertEqual((response.status, response.json["retry"]), (429, "later"))
        self.assertEqual(int(response.headers["retry-after"]), -(-response.json["retry_after_ms"] // 1000))
        self.assertGreater(response.json["retry_after_ms"], 100_000)
        self.assertIn("slow", [of["name"] for of in self.admin.get("/v1/identities")["identities"]])
        self.admin.delete("/v1/identities/slow", 204)
        api.get("/v1/me", 401)

    def test_a_jwt_is_accepted_while_its_issuer_is(self):
        self.admin.put("/v1/auth/jwt", {"issuer": "i", "audience": "a", "jwks": ed25519.key_set()}, 204)
        self.admin.put("/v1/identities/ada", {"accepts_jwt": True}, 204)
        claims = {"iss": "i", "aud": "a", "sub": "ada", "exp": time.time() + 600}
        api = self.admin.using(ed25519.jwt(**claims))
        self.assertEqual(api.get("/v1/me")["identity"]["name"], "ada")
        self.admin.using(ed25519.jwt(**claims | {"exp": 1})).get("/v1/me", 401)
        self.admin.delete("/v1/auth/jwt", 204)
        api.get("/v1/me", 401)


class Certificates(unittest.TestCase):
    def test_a_client_certificate_names_an_identity(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        chronon("tls", "init", "--dir", folder, "--node", "1=127.0.0.1")
        chronon("tls", "issue", "--dir", folder, "--client", "shop")
        tls = ssl.create_default_context(cafile=f"{folder}/ca.pem")
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        tls.load_cert_chain(f"{folder}/client-shop.pem", f"{folder}/client-shop.key")
        files = {"certificate": "node-1.pem", "key": "node-1.key", "client-ca": "ca.pem"}
        api = Node(
            self.addCleanup, *(f"--http-{flag}={folder}/{file}" for flag, file in files.items()), tls=tls
        ).api
        admin = api.using(api.post("/v1/auth/enable", None, 201)["token"])
        api.get("/v1/me", 401)
        admin.put("/v1/identities/shop", {"accepts_certificate": True}, 204)
        self.assertEqual(api.get("/v1/me")["identity"]["name"], "shop")
        api.call("GET", "/v1/me", None, 403, {"Origin": "https://other.test"})
