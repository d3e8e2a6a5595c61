"""JWTs and certificates in the shapes that other issuers give them."""

import json
import shutil
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import ed25519
import nodes
from api_client import escaped
from children import spawn
from nodes import Node, chronon, until


class CommandTest(unittest.TestCase):
    """Runs commands in a folder of the test's own."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.variables = nodes.ENVIRONMENT | {"CHRONON_CONTEXTS": str(self.folder / "contexts.toml")}

    def start(self, command: str) -> tuple[subprocess.Popen, Path]:
        """Returns the process, and the file with all its output."""
        with tempfile.NamedTemporaryFile(dir=self.folder, delete=False) as output:
            words = [nodes.BINARY, *command.split()]
            process = spawn(words, cwd=self.folder, env=self.variables, stdout=output, stderr=output)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process, Path(output.name)

    def finish(self, started: tuple[subprocess.Popen, Path], status: int = 0) -> str:
        process, output = started
        self.assertEqual(process.wait(nodes.WAIT_SECONDS_MAX), status, output.read_text())
        return output.read_text()

    def command(self, command: str, status: int = 0) -> str:
        return self.finish(self.start(command), status)


def jwt(seconds: float = 600, sub: str = "ada", **claims: object) -> str:
    return ed25519.jwt(iss="i", aud="a", sub=sub, exp=time.time() + seconds, **claims)


class Jwts(CommandTest):
    def setUp(self) -> None:
        super().setUp()
        node = Node(self.addCleanup)
        self.admin = node.api.using(node.api.post("/v1/auth/enable", None, 201)["token"])
        self.admin.put("/v1/auth/jwt", {"issuer": "i", "audience": "a", "jwks": ed25519.key_set()}, 204)
        self.admin.put("/v1/identities/ada", {"accepts_jwt": True, "admin": True}, 204)
        self.token = self.folder / "token"
        self.token.write_text(f"\ufeff{jwt()}\r\n")
        self.command(f"context set test --server {node.grpc} --token-file token")
        self.command("context use test")

    def test_only_the_start_of_a_jwt_has_a_leeway(self) -> None:
        self.admin.using(jwt(nbf=time.time() + 55)).get("/v1/me")
        self.admin.using(jwt(nbf=time.time() + 120)).get("/v1/me", 401)
        self.admin.using(jwt(-2)).get("/v1/me", 401)

    def test_a_jwt_may_list_hundreds_of_groups(self) -> None:
        token = jwt(groups=["g" * 36] * 600)
        self.admin.using(token).get("/v1/me")
        self.assertIn("you are ada", self.command(f"auth status --token {token}"))
        self.assertIn("32 KiB", self.admin.using(jwt(groups=["g" * 36] * 700)).get("/v1/me", 401)["detail"])

    def test_unusable_keys_are_skipped_unless_they_are_private_or_all(self) -> None:
        def trust(keys: list[dict], status: int) -> str:
            (self.folder / "keys").write_text(json.dumps({"keys": keys}))
            return self.command("auth jwt --issuer i --audience a --keys keys", status)

        rsa = {"kty": "RSA", "e": "AQAB", "n": ed25519.base64url(b"\xff" * 256)}
        unusable = [
            rsa | {"alg": "PS256"},
            rsa | {"n": "AQAB"},
            {"kty": "EC", "crv": "P-384"},
            {"kty": "RSA"},
        ]
        usable = ed25519.key_set()["keys"]
        self.assertEqual(trust(unusable + usable, 0).count("will be refused"), 4)
        self.assertIn("no key can be used", trust(unusable, 1))
        self.assertIn("private key", trust([*usable, rsa | {"d": "AQAB"}], 1))
        self.admin.using(jwt()).get("/v1/me")

    def test_a_bad_token_file_is_an_error(self) -> None:
        self.assertIn("token file missing", self.command("topic list --token-file missing", 1))
        self.assertIn("remove one", self.command("topic list --token-file token --token x", 1))
        self.token.write_text(jwt(-2))
        self.assertIn("no newer one", self.command("topic list", 1))

    def test_a_redrive_outlives_its_jwt_only_with_a_successor(self) -> None:
        self.admin.put("/v1/identities/bob", {"accepts_jwt": True, "admin": True}, 204)
        self.admin.post("/v1/topics/t/batch", {"events": [{}] * 11})
        for group in "renewed", "fixed":
            for delivery in self.admin.post(f"/v1/topics/t/groups/{group}/claim", {"count": 11})[
                "deliveries"
            ]:
                self.admin.post(
                    f"/v1/deliveries/{escaped(delivery['delivery_id'])}/fail", {"give_up": True}, 204
                )
        first = jwt(7)
        self.token.write_text(first)
        renewed = self.start("dlq redrive t renewed --rate 1")
        fixed = self.start(f"dlq redrive t fixed --rate 1 --token {jwt(7, 'bob')}")
        until(lambda: self.admin.post("/v1/topics/t/groups/renewed/claim", {})["deliveries"])
        self.token.write_text(jwt())
        self.assertIn("11 dead letters redriven", self.finish(renewed))
        self.assertIn("expired", self.finish(fixed, 1))
        self.assertIn("expired", self.command(f"cluster backup file --token {first}", 1))
        self.command("cluster backup file")

    def test_streams_outlive_their_jwt_and_repeat_nothing(self) -> None:
        self.admin.post("/v1/topics/t/batch", {"events": [{"id": "first"}, {"id": "second", "in": "1h"}]})
        self.admin.post("/v1/topics/past/batch", {"events": [{"id": "first"}, {"id": "second", "in": "1m"}]})
        self.admin.post("/v1/dev/clock", {"advance": "2m"})
        # Deleting its subject ends a JWT as its expiry does, but at a moment that the test chooses.
        self.admin.put("/v1/identities/brief", {"accepts_jwt": True, "admin": True}, 204)
        expiring = jwt(sub="brief")
        self.token.write_text(expiring)
        fixed = self.start(f"subscribe t --group fixed --token {expiring}")
        watch = self.start("event watch t second")
        readers = [
            self.start("subscribe t --group g --count 2 --json"),
            self.start("replay past --speed 20 --json"),
        ]
        holder = self.start("subscribe t --group holder --ack manual --json")
        until(lambda: all(output.read_text() for _, output in [watch, holder, *readers]))
        self.token.write_text("")
        self.admin.delete("/v1/identities/brief", 204)
        self.assertIn("subject", self.finish(fixed, 1))
        self.token.write_text(jwt())
        self.admin.patch("/v1/topics/t/events/second", {"in": "0s"})
        for reader in readers:
            ids = [json.loads(line).get("id") for line in self.finish(reader).splitlines()]
            self.assertEqual(ids, ["first", "second", None])
        until(lambda: "second" in holder[1].read_text() and "holder" in watch[1].read_text())
        # The holder has stayed a member, so its open delivery is still the first one.
        lines = [json.loads(line) for line in holder[1].read_text().splitlines()]
        [delivery_id] = {line["delivery_id"] for line in lines if line["id"] == "first"}
        self.admin.post(f"/v1/deliveries/{escaped(delivery_id)}/renew", None, 204)


@unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
class Certificates(CommandTest):
    def setUp(self) -> None:
        super().setUp()
        chronon("tls", "init", "--dir", self.folder)

    def openssl(self, command: str) -> None:
        subprocess.run(["openssl", *command.split()], cwd=self.folder, capture_output=True, check=True)

    def issue(
        self, name: str, subject: str, alternative: str, curve: str = "P-256", digest: str = "sha256"
    ) -> None:
        self.openssl(
            f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key -out {name}.pem "
            f"-subj {subject} -CA ca.pem -CAkey ca.key -{digest} -addext basicConstraints=CA:FALSE "
            f"-addext subjectAltName={alternative}"
        )

    def files(self, port: str, name: str = "node-1") -> list[str]:
        return [f"--{port}-certificate={self.folder}/{name}.pem", f"--{port}-key={self.folder}/{name}.key"]

    def test_the_uri_names_the_holder_and_the_common_name_still_works(self) -> None:
        node = Node(self.addCleanup, *self.files("grpc"), f"--grpc-client-ca={self.folder}/ca.pem", "--http-api", "--insecure=http")
        admin = node.api.using(node.api.post("/v1/auth/enable", None, 201)["token"])
        for name in ["billing", "other"]:
            admin.put(f"/v1/identities/{name}", {"accepts_certificate": True}, 204)
        ask = f"auth status --server {node.grpc} --tls-ca ca.pem --tls-certificate c.pem --tls-key c.key"
        for subject, holder, status, answer in [
            ("/O=shop", "client/billing", 0, "you are billing"),
            ("/CN=other", "admin/billing", 0, "you are billing"),
            ("/CN=other", "client/unknown", 0, "you are other"),
            ("/CN=other", "node/1", 0, "you are other"),
            ("/CN=other", "node/7", 1, "node 7 is no member"),
            ("/CN=admin", "client/unknown", 1, "names no identity"),
        ]:
            self.issue("c", subject, f"URI:chronon://{holder}")
            self.assertIn(answer, self.command(ask, status))

    def test_https_trusts_the_authorities_of_the_system(self) -> None:
        ask = f"topic list --server https://{Node(self.addCleanup, *self.files('grpc')).grpc}"
        self.assertIn("--tls-ca", self.command(ask, 1))
        self.variables["SSL_CERT_FILE"] = "ca.pem"
        self.command(ask)
        self.command(f"{ask} --tls-certificate admin.pem --tls-key admin.key")

    def test_every_certificate_has_an_expiry_metric(self) -> None:
        ports = ["node", "grpc", "http", "kafka"]
        flags = [flag for port in ports for flag in self.files(port)]
        tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
        api = Node(
            self.addCleanup, *flags, f"--node-ca={self.folder}/ca.pem", "--kafka=127.0.0.1:0", tls=tls
        ).api
        lines = api.exchange("GET", "/metrics").body.decode().splitlines()
        series = dict(line.rsplit(" ", 1) for line in lines)
        for port in ports:
            expiry = float(series[f'chronon_tls_expiry_timestamp_seconds{{key="{port}_certificate"}}'])
            self.assertAlmostEqual((expiry - time.time()) / 86400, 365, delta=1)

    def test_an_unusable_file_is_explained(self) -> None:
        self.issue("sha512", "/CN=a", "IP:127.0.0.1", digest="sha512")
        ask = (
            f"topic list --tls-ca ca.pem --server {Node(self.addCleanup, *self.files('grpc', 'sha512')).grpc}"
        )
        self.assertIn("-sha256", self.command(ask, 1))
        self.issue("p521", "/CN=a", "IP:127.0.0.1", curve="P-521")
        self.openssl("pkey -in admin.key -aes128 -passout pass:sesame -out pkcs8.key")
        self.openssl("ec -in admin.key -aes128 -passout pass:sesame -out sec1.key")
        # Recent versions of OpenSSL write only version 3, so the test changes the version field.
        der = ssl.PEM_cert_to_DER_cert((self.folder / "admin.pem").read_text())
        old = der.replace(b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x00", 1)
        (self.folder / "old.pem").write_text(ssl.DER_cert_to_PEM_cert(old))
        for certificate, key, cause in [
            ("p521", "p521", "P-521"),
            ("admin", "pkcs8", "is encrypted"),
            ("admin", "sec1", "is encrypted"),
            ("old", "admin", "version 3"),
        ]:
            self.assertIn(
                cause, self.command(f"{ask} --tls-certificate {certificate}.pem --tls-key {key}.key", 1)
            )
