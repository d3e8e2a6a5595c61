"""SASL, rights, quotas and TLS."""

import tempfile
import time

import confluent_kafka as ck
import ed25519
from kafka_case import WAIT, KafkaCase, kafka_node, sized, string
from nodes import chronon, until

import kafka

METADATA = (3, 1, bytes(4))
HANDSHAKE, API_VERSIONS, AUTHENTICATE = 17, 18, 36


def sasl(token, mechanism="PLAIN"):
    credential = {"sasl_username": token["id"], "sasl_password": token["token"]}
    return {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": mechanism, **credential}


class ProtectedCase(KafkaCase):
    def first_error(self, **settings):
        errors = []
        producer = self.producer(error_cb=errors.append, **settings)
        until(lambda: producer.poll(0.05) and errors)
        return errors[0]


class Sasl(ProtectedCase):
    @classmethod
    def setUpClass(cls):
        cls.node = kafka_node(cls.addClassCleanup)
        secret = chronon("auth", "enable", "--server", cls.node.grpc).split()[-1]
        cls.api, cls.root = cls.node.api.using(secret), {"id": "admin", "token": secret}

    def setUp(self):
        super().setUp()
        self.create(**sasl(self.root, "SCRAM-SHA-256"))

    def token(self, action, **identity):
        name, rights = f"{self.name}-{action}", [{"action": action, "topics": self.name}]
        self.api.put(f"/v1/identities/{name}", {"rights": rights, **identity}, 204)
        return self.api.post("/v1/tokens", {"identity": name}, 201)

    def signed_in(self, token):
        """Returns a connection after SaslHandshake 0 and PLAIN, or None if it is refused."""
        connection = self.raw()
        connection.ask(HANDSHAKE, 0, string("PLAIN"))
        connection.sendall(sized(f"\0user\0{token['token']}".encode()))
        return connection if connection.read() == b"" else None

    def test_each_mechanism_takes_a_token_and_nothing_else(self):
        token = self.token("publish")
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            with self.subTest(mechanism):
                offset = self.send(self.producer(**sasl(token, mechanism))).offset()
                producer = kafka.KafkaProducer(
                    bootstrap_servers=self.servers,
                    security_protocol="SASL_PLAINTEXT",
                    sasl_mechanism=mechanism,
                    sasl_plain_username=token["identity"],
                    sasl_plain_password=token["token"],
                )
                self.addCleanup(producer.close)
                self.assertEqual(producer.send(self.name, b"v").get(WAIT).offset, offset + 1)
                for user in (token["id"], "nobody"):
                    error = self.first_error(**sasl({"id": user, "token": "wrong"}, mechanism))
                    self.assertEqual(error.name(), "_AUTHENTICATION")

    def test_plain_takes_a_jwt(self):
        self.api.put("/v1/auth/jwt", {"issuer": "i", "audience": "a", "jwks": ed25519.key_set()}, 204)
        claims = {"iss": "i", "aud": "a", "sub": self.token("publish", accepts_jwt=True)["identity"]}
        valid = {"id": "any", "token": ed25519.jwt(**claims, exp=time.time() + 600)}
        self.assertEqual(self.send(self.producer(**sasl(valid))).offset(), 0)
        self.assertIsNone(self.signed_in({"token": ed25519.jwt(**claims, exp=1)}))

    def test_a_bearer_renews_its_jwt_on_the_same_connection(self):
        self.api.put("/v1/auth/jwt", {"issuer": "i", "audience": "a", "jwks": ed25519.key_set()}, 204)
        writer, reader = (self.token(action, accepts_jwt=True)["identity"] for action in ("publish", "read"))

        def jwt(subject, seconds):
            return ed25519.jwt(iss="i", aud="a", sub=subject, exp=time.time() + seconds)

        def present(connection, token):
            """Returns the error code, and the session's lifetime in minutes."""
            connection.ask(HANDSHAKE, 1, string("OAUTHBEARER"))
            answer = connection.ask(AUTHENTICATE, 1, sized(f"n,,\1auth=Bearer {token}\1\1".encode()))
            return answer[1], round(int.from_bytes(answer[-8:]) / 60_000)

        bearer = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "OAUTHBEARER"}
        producer = self.producer(oauth_cb=lambda _: (jwt(writer, 600), time.time() + 600), **bearer)
        self.assertEqual(self.send(producer).offset(), 0)
        connection = self.raw()
        self.assertEqual(present(connection, jwt(reader, 600)), (0, 10))
        self.assertEqual(present(connection, jwt(reader, 1200)), (0, 20))
        self.assertIsNotNone(connection.ask(*METADATA))
        self.assertEqual((present(connection, jwt(writer, 600)), connection.read()), ((58, 0), None))
        self.assertEqual(present(self.raw(), jwt(reader, -600)), (58, 0))
        self.assertEqual(present(self.raw(), self.root["token"]), (0, 0))

    def test_rights_limit_each_api(self):
        writer, reader = sasl(self.token("publish")), sasl(self.token("consume"))
        self.send(self.producer(**writer))
        self.assertEqual(self.values(1, **reader), [b"v"])
        for forbidden in (
            lambda: self.send(self.producer(**reader)),
            lambda: self.take(1, **writer),
            lambda: self.create(**writer),
        ):
            with self.refused("TOPIC_AUTHORIZATION_FAILED"):
                forbidden()
        member = self.consumer(**writer)
        member.subscribe([self.name])
        with self.refused("GROUP_AUTHORIZATION_FAILED"):
            self.take(1, member)
        self.api.post("/v1/topics/hidden/events", {"id": "a"}, 201)
        self.assertEqual(list(self.admin(**reader).list_topics(timeout=WAIT).topics), [self.name])

    def test_a_share_member_gets_the_topic_that_it_may_consume_beside_one_that_it_may_not(self):
        other = f"{self.name}-other"
        self.api.put(f"/v1/topics/{other}", {})
        self.send(self.producer(**sasl(self.root)), b"job")
        rights = [{"action": "consume", "topics": self.name}, {"action": "publish", "topics": other}]
        settings = self.settings({"group_id": "g"} | sasl(self.token("consume", rights=rights)))
        member = self.enterContext(ck.ShareConsumer(settings))
        member.subscribe([self.name, other])
        values = []

        def has_record():
            try:
                values.extend(record.value() for record in member.poll(0.1))
            except ck.KafkaException as error:
                self.assertIn(f"{other} [", str(error))
            return values

        until(has_record)
        self.assertEqual(values, [b"job"])

    def test_an_anonymous_client_gets_only_a_few_small_greetings(self):
        self.assertIsNone(self.raw().ask(*METADATA))
        self.assertIsNone(self.raw().ask(API_VERSIONS, 0, bytes(50_000)))
        connection = self.raw()
        self.assertEqual([bool(connection.ask(API_VERSIONS, 0)) for _ in range(9)], [True] * 8 + [False])

    def test_a_bad_exchange_gets_its_error_and_ends_the_connection(self):
        self.assertEqual(self.raw().ask(HANDSHAKE, 1, string("GSSAPI"))[1], 33)
        self.assertEqual(self.raw().ask(AUTHENTICATE, 1, sized(b""))[1], 34)
        first = b"n,,n=admin,r=x"
        for messages in (
            [b""],
            [b"n,a,n=u,r=x"],
            [b"n,,n=u,"],
            [first, b"c=biws,,"],
            [first, b"c=biws,r=x,p="],
        ):
            connection = self.raw()
            connection.ask(HANDSHAKE, 1, string("SCRAM-SHA-256"))
            codes = [connection.ask(AUTHENTICATE, 1, sized(message))[1] for message in messages]
            self.assertEqual((codes[-1], connection.read()), (58, None))

    def test_a_revoked_token_loses_its_connection(self):
        token = self.token("read")
        connection = self.signed_in(token)
        self.assertIsNotNone(connection.ask(*METADATA))
        self.api.delete(f"/v1/tokens/{token['id']}")
        self.assertIsNone(connection.ask(*METADATA))

    def test_a_quota_limits_connections(self):
        token = self.token("read", quota={"connections": 1})
        first = self.signed_in(token)
        self.assertIsNone(self.signed_in(token))
        first.close()
        until(lambda: self.signed_in(token))

    def test_a_cancel_passes_the_quota_of_pending_events(self):
        token = self.token("publish", quota={"pending": 1})
        producer = self.producer(**sasl(token))
        self.send(producer, headers={"chronon-id": "first", "chronon-delay-ms": "900000"})
        events = f"/v1/topics/{self.name}/events"
        publisher = self.api.using(token["token"])
        until(lambda: publisher.exchange("POST", events, {"in": "1h"}).status == 429, "the quota is reached")
        self.send(producer, headers={"chronon-cancel": "first"})
        self.assertEqual(self.api.get(f"{events}/first")["state"], "cancelled")

    def test_a_rate_delays_requests_and_is_reported(self):
        connection = self.signed_in(self.token("read", quota={"requests": 2}))
        throttle_ms = [int.from_bytes(connection.ask(3, 3, bytes(4))[:4]) for _ in range(5)]
        self.assertEqual((throttle_ms[0], max(throttle_ms) > 0), (0, True))
        self.assertGreater(self.metric("throttled_seconds_total", self.api), 0)


class Tls(ProtectedCase):
    def test_a_client_certificate_names_an_identity_unless_sasl_does(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        chronon("tls", "init", "--dir", folder, "--node", "1=127.0.0.1")
        chronon("tls", "issue", "--dir", folder, "--client", "shop")
        files = {"certificate": "node-1.pem", "key": "node-1.key", "client-ca": "ca.pem"}
        self.use(
            kafka_node(self.addCleanup, *(f"--kafka-{flag}={folder}/{of}" for flag, of in files.items()))
        )
        tls = {"security_protocol": "SSL", "ssl_ca_location": f"{folder}/ca.pem"}
        self.assertIn("certificate required", self.first_error(**tls).str())
        tls["ssl_certificate_location"] = f"{folder}/client-shop.pem"
        tls["ssl_key_location"] = f"{folder}/client-shop.key"
        root = self.node.api.post("/v1/auth/enable", None, 201)
        identity = {"accepts_certificate": True, "rights": [{"action": "publish", "topics": "*"}]}
        self.node.api.using(root["token"]).put("/v1/identities/shop", identity, 204)
        with self.refused("TOPIC_AUTHORIZATION_FAILED"):
            self.create(**tls)
        both = tls | sasl(root, "SCRAM-SHA-512") | {"security_protocol": "SASL_SSL"}
        self.create(**both)
        self.send(self.producer(**tls), bytes(500_000))
        self.assertEqual(self.values(1, **both), [bytes(500_000)])
