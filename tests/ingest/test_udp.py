"""The UDP listener."""

import os
import signal
import socket
import sys
import unittest

import nodes
from support import event, metrics


class Udp(unittest.TestCase):
    def listen(self, *flags, dev=True):
        self.node = nodes.Node(self.addCleanup, "--udp", "127.0.0.1:0", *flags, dev=dev)
        self.socket = self.enterContext(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        self.socket.connect(("127.0.0.1", int(self.node.address("udp").split(":")[1])))
        self.socket.settimeout(nodes.WAIT_SECONDS_MAX)

    def ask(self, datagram):
        self.socket.send(datagram)
        return self.socket.recv(100)

    def dropped(self, reason):
        return metrics(self.node)[f'chronon_udp_dropped_total{{reason="{reason}"}}']

    def assert_dropped(self, datagram, reason):
        before = self.dropped(reason)
        self.socket.send(datagram)
        nodes.until(lambda: self.dropped(reason) == before + 1)

    def test_it_is_off_by_default(self):
        log = nodes.shared_node().log
        nodes.until(lambda: "http=" in log.read_text())
        self.assertNotIn("udp=", log.read_text())

    def test_a_reply_means_that_the_event_is_stored(self):
        self.listen()
        self.assert_dropped(b"t reply=0 colour=red\nx", "malformed")
        self.assert_dropped(b"t reply=0\n" + bytes(8192), "too_large")
        datagram = b"t id=a in=1h meta.room=big%20hall reply=1\n\xff\n"
        self.assertEqual(self.ask(datagram), b"ok 1\n")
        found = event(self.node.api, "t", "a")
        self.assertEqual(
            (found["state"], found["payload_base64"], found["meta"]),
            ("scheduled", "/wo=", {"room": "big hall"}),
        )
        self.assertEqual(self.ask(datagram), b"dup 1\n")
        self.assertEqual([self.ask(b"t reply=") for _ in range(2)], [b"ok \n"] * 2)
        self.assertEqual(metrics(self.node)["chronon_udp_accepted_total"], 4)
        self.assertNotIn("not encrypted", self.node.log.read_text())

    def test_rights_and_quotas_apply_and_a_drop_gets_no_reply(self):
        self.listen("--http-api", dev=False)
        server = ["--server", self.node.grpc]
        nodes.chronon("topic", "create", "t", "--pending", "1", *server)
        token, slow = (
            nodes.chronon("token", "create", name, "--publish", "t*", *quota, *server).split()[-1].encode()
            for name, quota in [("a", []), ("b", ["--bytes", "1"])]
        )
        self.node.api = self.node.api.using(self.node.api.post("/v1/auth/enable", None, 201)["token"])
        self.assert_dropped(b"t reply=0", "unauthenticated")
        self.assert_dropped(b"t reply=0 token=wrong", "unauthenticated")
        self.assert_dropped(b"other reply=0 token=" + token, "denied")
        self.assert_dropped(b"typo reply=0 token=" + token, "unknown_topic")
        self.assertEqual(self.ask(b"t in=1h key=k reply=1 token=" + slow + b"\n" + bytes(1000)), b"ok 1\n")
        self.assert_dropped(b"t reply=0 token=" + slow + b"\nx", "over_quota")
        self.assert_dropped(b"t in=1h key=k reply=0 token=" + token, "refused")
        self.socket.setblocking(False)
        self.assertRaises(BlockingIOError, self.socket.recv, 100)
        self.assertNotIn(token.decode(), self.node.log.read_text())

    @unittest.skipUnless(sys.platform == "linux", "only Linux counts a socket's drops")
    def test_datagrams_that_the_kernel_drops_are_counted(self):
        self.listen()
        count = self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 9000 + 200
        self.node.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.node.process.pid, os.WUNTRACED)
        for _ in range(count):
            self.socket.send(bytes(9000))
        self.node.process.send_signal(signal.SIGCONT)
        nodes.until(lambda: self.dropped("socket_full") + self.dropped("too_large") == count)
        self.assertGreater(self.dropped("socket_full"), 0)
