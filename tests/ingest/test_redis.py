"""`chronon source redis`, against a real Redis server."""

import json
import shutil
import signal
import socket
import subprocess
import time
import unittest
from datetime import datetime

import nodes
from children import spawn
from ports import reserve_port
from support import counts, event, folder, run, start

PASSWORD = "open-sesame"


@unittest.skipUnless(
    shutil.which("redis-server") and shutil.which("redis-cli"), "redis-server is not installed"
)
class Redis(nodes.SharedNodeTest):
    def setUp(self):
        super().setUp()
        self.folder, self.port = folder(self), reserve_port()
        self.url = f"redis://:{PASSWORD}@127.0.0.1:{self.port}/2"
        self.serve()

    def serve(self, *flags):
        listen = ["--bind", "127.0.0.1", "--port", str(self.port), "--requirepass", PASSWORD]
        command = ["redis-server", *listen, "--dir", self.folder, "--save", "", *flags]
        self.server = spawn(command, stdout=subprocess.DEVNULL)
        self.addCleanup(self.server.wait)
        self.addCleanup(self.server.kill)
        nodes.until(lambda: self.redis("PING") == "PONG")

    def redis(self, command, last=None):
        login = ["-h", "127.0.0.1", "-p", str(self.port), "-a", PASSWORD, "-n", "2", "--raw"]
        arguments = ["redis-cli", *login, *(["-x"] if last else []), *command.split()]
        return subprocess.run(arguments, input=last, capture_output=True, check=False).stdout.decode().strip()

    def pending(self):
        return int(self.redis("XPENDING s chronon").split()[0])

    def source(self, node=None, url=None):
        server = (node or self.node).grpc
        return ["source", "redis", self.name, "--stream", "s", "--url", url or self.url, "--server", server]

    def event(self, entry):
        return event(self.api, self.name, f"redis:s:{self.redis('GET chronon:identity:{s}')}:{entry}-0")

    def test_entries_become_events_and_only_a_bad_one_stays_pending(self):
        self.redis("XADD s 1 at 2099-01-05Z id 7 colour red payload", b"\xff\x00")
        self.redis("XADD s 2 zone home celsius 21")
        self.redis("XADD s 3 at never payload x")
        status, answer, log = run(*self.source(), "--drain", "--batch", "2")
        self.assertEqual((status, answer, self.pending()), (1, counts(accepted=2, refused=1), 1), log)
        self.assertIn("entry 3-0 stays pending: `at`", log)
        self.assertEqual(
            [self.event(1)[field] for field in ("due", "payload_base64", "meta")],
            ["2099-01-05T00:00:00.000Z", "/wA=", {"id": "7", "colour": "red"}],
        )
        self.assertEqual(self.event(2)["payload"], {"zone": "home", "celsius": "21"})
        self.redis("XDEL s 3-0")
        self.assertEqual((run(*self.source(), "--drain")[:2], self.pending()), ((1, counts() | {"lost": 1}), 0))

    def test_a_failure_between_commit_and_acknowledgement_duplicates_nothing(self):
        self.redis("XADD s 1 payload x")
        self.redis("ACL SETUSER limited on >pw ~* +@all -xack")
        status, _, log = run(*self.source(url=f"redis://limited:pw@127.0.0.1:{self.port}/2"), "--drain")
        self.assertEqual((status, self.pending(), self.event(1)["payload"]), (1, 1, "x"), log)
        self.assertEqual((run(*self.source(), "--drain")[:2], self.pending()), ((0, counts(duplicates=1)), 0))

    def test_nothing_is_acknowledged_before_the_commit_and_a_dead_consumer_is_taken_over(self):
        node = nodes.Node(self.addCleanup)
        dead = start(self, *self.source(node), "--consumer", "dead")
        nodes.until(lambda: "chronon" in self.redis("XINFO GROUPS s"))
        node.kill()
        self.redis("XADD s 1 payload x")
        nodes.until(lambda: self.pending() == 1)
        dead.kill()
        dead.wait()
        self.assertEqual(
            (run(*self.source(), "--drain", "--claim-after", "1h")[1], self.pending()), (counts(), 1)
        )
        start(self, *self.source(), "--claim-after", "100ms")
        nodes.until(lambda: self.pending() == 0)
        self.assertEqual(self.event(1)["payload"], "x")

    def test_it_outlasts_a_restart_of_redis_and_stops_on_a_signal(self):
        source = start(self, *self.source())
        nodes.until(lambda: "chronon" in self.redis("XINFO GROUPS s"))
        self.server.kill()
        self.server.wait()
        self.serve()
        self.redis("XADD s 1 payload x")
        nodes.until(lambda: self.event(1))
        source.send_signal(signal.SIGTERM)
        answer, log = source.communicate(timeout=nodes.WAIT_SECONDS_MAX)
        self.assertEqual((source.returncode, json.loads(answer), self.pending()), (0, counts(accepted=1), 0))
        self.assertIn(b"retrying", log)
        self.assertNotIn(PASSWORD.encode(), log)

    def test_it_outlasts_a_restart_of_redis_while_it_joins_its_group(self):
        self.redis("CLIENT PAUSE 600000 WRITE")
        start(self, *self.source())
        nodes.until(lambda: "cmd=xreadgroup" in self.redis("CLIENT LIST"))
        self.server.kill()
        self.server.wait()
        self.serve()
        self.redis("XADD s 1 payload x")
        self.assertEqual(nodes.until(lambda: self.event(1))["payload"], "x")

    def test_no_error_shows_the_password(self):
        for url, cause in [
            (self.url.replace(PASSWORD, f"{PASSWORD}2"), "WRONGPASS"),
            (self.url.replace("/2", "/two"), "--url must be"),
        ]:
            status, _, log = run(*self.source(url=url), "--drain")
            self.assertEqual((status, cause in log, PASSWORD in log), (1, True, False), log)

    def drain(self, *flags, url=None):
        status, answer, log = run(*self.source(url=url), "--drain", *flags)
        self.assertEqual(status, 1 if answer and "lost" in answer else 0, log)
        return answer

    def test_trimmed_entries_are_counted_once(self):
        self.redis("-r 5 XADD s MAXLEN 2 * payload before-the-group")
        self.assertEqual(self.drain(), counts(accepted=2))
        for added, kept in [(30, 4), (4, 4), (9, 2), (3, 0), (1, 1)]:
            self.redis(f"-r {added} XADD s MAXLEN {kept} * payload x")
            lost = {"lost": added - kept} if added > kept else {}
            self.assertEqual(self.drain(), counts(accepted=kept) | lost)
            self.assertEqual(self.drain(), counts())

    def test_a_waiting_source_counts_a_trimmed_burst(self):
        source = start(self, *self.source())
        nodes.until(lambda: "blocked_clients:1" in self.redis("INFO clients"))
        burst = b"for id = 1, 20 do redis.call('XADD', 's', 'MAXLEN', 3, id, 'payload', 'x') end"
        self.redis(f"EVALSHA {self.redis('SCRIPT LOAD', burst)} 0")
        nodes.until(lambda: self.event(20))
        source.terminate()
        answer, log = source.communicate(timeout=nodes.WAIT_SECONDS_MAX)
        self.assertEqual((source.returncode, json.loads(answer)), (1, counts(accepted=3) | {"lost": 17}))
        self.assertIn(b"trimmed or deleted 17 entries", log)

    def test_a_huge_entry_that_was_passed_over_stops_nothing(self):
        self.redis("XADD s 1 payload", bytes(33 << 20))
        self.redis("XGROUP CREATE s chronon $")
        self.redis("XADD s 2 payload x")
        self.assertEqual(self.drain(), counts(accepted=1))

    def test_an_existing_group_needs_neither_memory_nor_further_rights(self):
        self.redis("ACL SETUSER reader on >pw ~s +select +xreadgroup +xautoclaim +xack")
        reader = f"redis://reader:pw@127.0.0.1:{self.port}/2"
        self.assertIn("XGROUP CREATE s chronon 0", run(*self.source(url=reader), "--drain")[2])
        self.redis("XGROUP CREATE s chronon 0 MKSTREAM")
        self.redis("XADD s 1 payload x")
        self.assertIn("or give an --id-prefix", run(*self.source(url=reader), "--drain")[2])
        self.assertEqual(self.drain("--id-prefix", "east:", url=reader), counts(accepted=1))
        self.drain()
        self.redis("XADD s 2 payload x")
        self.redis("CONFIG SET maxmemory 1")
        self.assertEqual(self.drain(), counts(accepted=1))

    def test_it_outlasts_the_limit_of_clients(self):
        source = start(self, *self.source())
        nodes.until(lambda: "blocked_clients:1" in self.redis("INFO clients"))
        address = ("127.0.0.1", self.port)
        admin = self.enterContext(socket.create_connection(address, nodes.WAIT_SECONDS_MAX))
        admin.sendall(f"AUTH {PASSWORD}\nCONFIG SET maxclients 1\nCLIENT KILL TYPE normal\n".encode())
        self.assertTrue(any(b"`maxclients`; retrying" in source.stderr.readline() for _ in range(6)))
        admin.sendall(b"CONFIG SET maxclients 100\nSELECT 2\nXADD s 1 payload x\n")
        nodes.until(lambda: self.event(1))

    def test_a_delay_counts_from_the_time_in_the_id(self):
        now = time.time()
        hour_ago = int(now - 3600) * 1000
        for entry, flags, hours in [
            (7, [], 2),
            (hour_ago - 7_200_000, [], 0),
            (hour_ago, [], 1),
            (hour_ago + 1, ["--delay-from", "import"], 2),
            (2**63, [], 2),
        ]:
            self.redis(f"XADD s {entry} in 2h payload x")
            self.drain(*flags)
            due = datetime.fromisoformat(self.event(entry)["due"]).timestamp()
            self.assertAlmostEqual(due, now + hours * 3600, delta=600)

    def test_equal_entries_of_two_databases_are_two_events(self):
        for database in (2, 0, 3):
            self.redis(f"-n {database} XADD s 1 payload x")
            self.assertEqual(self.drain(url=f"{self.url[:-1]}{database}"), counts(accepted=1))

    def test_equal_entries_of_two_servers_are_two_events_and_those_of_two_groups_are_one(self):
        for _ in range(2):
            self.server.kill()
            self.server.wait()
            self.serve()
            self.redis("XADD s 1 payload x")
            self.assertEqual(self.drain(), counts(accepted=1))
        self.assertEqual(self.drain("--group", "again"), counts(duplicates=1))

    def test_an_entry_without_a_payload_keeps_its_time_and_one_that_has_lost_it_is_refused(self):
        self.redis("XADD s 1 user 7 in 2h")
        self.redis("XADD s 2 user 7 at 0001-01-01T00:00:00Z")
        self.redis("XADD s 3 payload x at 2099-01-05T09:00")
        self.assertEqual(run(*self.source(), "--drain")[:2], (1, counts(accepted=1, refused=2)))
        stored = self.event(1)
        self.assertEqual((stored["state"], stored["payload"]), ("scheduled", {"user": "7", "in": "2h"}))

    def test_a_reply_is_bounded(self):
        self.redis("XADD s 1 payload", bytes(33 << 20))
        status, _, log = run(*self.source(), "--drain")
        self.assertEqual((status, "more than 33554432 bytes" in log, self.pending()), (1, True, 1), log)

    def test_tls_verifies_the_server(self):
        tls, other, port = self.folder / "tls", self.folder / "other", reserve_port()
        for directory in (tls, other):
            nodes.chronon("tls", "init", "--dir", directory, "--node", "1=127.0.0.1")
        self.server.kill()
        self.server.wait()
        files = ["--tls-cert-file", tls / "node-1.pem", "--tls-key-file", tls / "node-1.key"]
        self.serve("--tls-port", str(port), "--tls-auth-clients", "no", *files)
        self.redis("XADD s 1 payload x")
        source = [*self.source(url=f"rediss://:{PASSWORD}@127.0.0.1:{port}/2"), "--drain", "--redis-ca"]
        self.assertIn("certificate", run(*source, other / "ca.pem")[2])
        self.assertEqual(run(*source, tls / "ca.pem")[:2], (0, counts(accepted=1)))
        self.assertIn("give its CA with --redis-ca", run(*source[:-1])[2])
        system = {"SSL_CERT_FILE": str(tls / "ca.pem")}
        self.assertEqual(run(*source[:-1], **system)[:2], (0, counts()))
        self.assertEqual(run(*source, other / "ca.pem", **system)[0], 1)
        self.assertIn("needs TLS", run(*self.source(), "--redis-ca", tls / "ca.pem")[2])
