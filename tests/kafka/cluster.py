"""Starts nodes that serve Kafka clients on free loopback ports, with only the standard library.

usage: cluster.py CHRONON NODES COMMAND...

As a program, it runs a command in which `{}` stands for the bootstrap servers.
"""

import contextlib
import http.client
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("CHRONON_")}
PORTS = ("kafka", "grpc", "http", "requests", "peers-listen")
START_SECONDS_MAX = 60


class Node:
    """One process. It keeps its ports and its data when it is killed and started again."""

    def __init__(self, command, ports, log):
        self.command = command + [f"--{name}=127.0.0.1:{port}" for name, port in ports.items()]
        self.ports, self.log = ports, log
        self.start()

    def address(self, name):
        return f"127.0.0.1:{self.ports[name]}"

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, env=ENVIRONMENT, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def wait_until_ready(self):
        deadline = time.monotonic() + START_SECONDS_MAX
        while self.process.poll() is None and time.monotonic() < deadline:
            probe = http.client.HTTPConnection(self.address("http"), timeout=5)
            with contextlib.suppress(OSError), contextlib.closing(probe):
                probe.request("GET", "/readyz")
                if probe.getresponse().status == 200:
                    return
            time.sleep(0.05)
        raise AssertionError(f"the node is not ready:\n{self.log.read_text()}")


@contextlib.contextmanager
def cluster(binary, count, *flags, absent=0):
    """Yields a list of ready nodes with the HTTP API. They do not create topics on first use.

    The last `absent` voters never start.
    """
    with contextlib.ExitStack() as stack:
        folder, ports, nodes = stack.enter_context(tempfile.TemporaryDirectory()), free_ports(count), []
        peers = ",".join(f"{id}=127.0.0.1:{own['peers-listen']}" for id, own in ports.items())
        identities = {id: [f"--data-dir={folder}/{id}", "--cluster=test", f"--node={id}"] for id in ports}
        for identity in identities.values():
            command = [binary, "format", *identity, f"--voters={','.join(ports)}"]
            subprocess.run(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL, check=True)
        for id, identity in list(identities.items())[: count - absent]:
            command = [binary, "serve", *identity, f"--peers={peers}", "--http-api", *flags]
            nodes.append(Node(command, ports[id], Path(folder, f"{id}.log")))
            stack.callback(nodes[-1].kill)
        for node in nodes:
            node.wait_until_ready()
        yield nodes


def bootstrap(nodes):
    return ",".join(node.address("kafka") for node in nodes)


def free_ports(count):
    with contextlib.ExitStack() as held:

        def port():
            return held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]

        return {str(id): {name: port() for name in PORTS} for id in range(1, count + 1)}


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    with cluster(sys.argv[1], int(sys.argv[2])) as started:
        sys.exit(subprocess.call([word.replace("{}", bootstrap(started)) for word in sys.argv[3:]]))
