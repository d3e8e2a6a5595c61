"""librdkafka bootstraps again when it has seen every node down, and keeps a group coordinator that it has discarded."""

import contextlib
import socket
import socketserver
import threading
import time

import confluent_kafka as ck
import nodes
from cluster import bootstrap, cluster
from kafka_case import WAIT, KafkaCase
from ports import HOST, reserve_port

# For so long after its start, a node wakes every client.
NEW_NODE_SECONDS = 25


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a port, except during a cut."""

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, clean_up):
        super().__init__((HOST, reserve_port()), socketserver.BaseRequestHandler)
        self.address = f"{HOST}:{self.server_address[1]}"
        self.upstream_port = None
        self.clients = []
        self.is_cut = False
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        clean_up(self.server_close)
        clean_up(self.shutdown)

    def cut(self, seconds):
        self.is_cut = True
        while self.clients:
            with contextlib.suppress(OSError):
                self.clients.pop().shutdown(socket.SHUT_RDWR)
        time.sleep(seconds)
        self.is_cut = False

    def finish_request(self, client, _):
        self.clients.append(client)
        if self.is_cut:
            return
        with contextlib.suppress(OSError), socket.create_connection((HOST, self.upstream_port)) as upstream:
            threading.Thread(target=copy, args=(upstream, client), daemon=True).start()
            copy(client, upstream)


def copy(source, sink):
    with contextlib.suppress(OSError):
        while chunk := source.recv(1 << 16):
            sink.sendall(chunk)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class Waiting(KafkaCase):
    def begin(self, interrupt):
        """Commits one offset, interrupts the producer, and begins its next transaction."""
        self.create()
        self.reader = self.consumer()
        self.writer = self.producer(transactional_id=self.name)
        self.writer.init_transactions(WAIT)
        self.writer.begin_transaction()
        self.commit(self.send_offset(1), 1)
        interrupt()
        self.writer.begin_transaction()
        self.send(self.writer)
        # The pause lets the client's connections settle. A change of one would end its wait.
        time.sleep(2)

    def send_offset(self, offset):
        """The waiting call ignores its timeout, so it gets a thread that the test can abandon."""
        arguments = [ck.TopicPartition(self.name, 0, offset)], self.reader.consumer_group_metadata(), WAIT
        sender = threading.Thread(target=self.writer.send_offsets_to_transaction, args=arguments, daemon=True)
        sender.start()
        return sender

    def commit(self, sender, offset):
        sender.join(WAIT)
        self.assertFalse(sender.is_alive(), "the producer still waits to send its offsets")
        self.writer.commit_transaction(WAIT)
        [committed] = self.reader.committed([ck.TopicPartition(self.name, 0)], WAIT)
        self.assertEqual(committed.offset, offset)


class Restarts(Waiting):
    def setUp(self):
        super().setUp()
        [self.only] = self.enterContext(cluster(nodes.BINARY, 1))
        self.servers = bootstrap([self.only])
        self.begin(self.restart)

    def restart(self):
        self.only.kill()
        self.only.start()
        self.only.wait_ready()

    def test_a_producer_sends_offsets_after_a_restart(self):
        self.commit(self.send_offset(2), 2)

    def test_a_producer_that_waits_to_send_offsets_survives_another_restart(self):
        sender = self.send_offset(2)
        time.sleep(1)
        self.restart()
        self.commit(sender, 2)


class NetworkLosses(Waiting):
    def test_a_producer_that_waits_to_send_offsets_survives_another_loss(self):
        relay = Relay(self.addCleanup)
        [only] = self.enterContext(cluster(nodes.BINARY, 1, f"--kafka-advertise={relay.address}"))
        relay.upstream_port = int(bootstrap([only]).split(":")[1])
        self.servers = relay.address

        def cut_when_old():
            time.sleep(NEW_NODE_SECONDS)
            relay.cut(1.5)

        self.begin(cut_when_old)
        sender = self.send_offset(2)
        time.sleep(1)
        relay.cut(1.5)
        self.commit(sender, 2)
