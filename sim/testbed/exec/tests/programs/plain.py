"""A node for unique-ids that knows only Maelstrom's protocol. Its argument is its way of waiting.

Each id holds the time and random bytes, so a run repeats only if those are simulated.
"""

import json
import os
import select
import sys
import threading
import time

STYLE = sys.argv[1]


def wait_for_input() -> None:
    if STYLE == "spin":
        while not select.select([0], [], [], 0)[0]:
            pass
    elif STYLE == "sleep":
        poller = select.poll()
        poller.register(0)
        while not poller.poll(0):
            start = time.monotonic_ns()
            time.sleep(0.05)
            assert time.monotonic_ns() - start >= 50_000_000
    elif STYLE == "epoll":
        with select.epoll() as epoll:
            epoll.register(0, select.EPOLLIN)
            while not epoll.poll(0.1):
                pass


def new_id() -> object:
    if "wrong" in sys.argv:
        return 1
    with open("/dev/urandom", "rb") as device:
        return [time.time_ns(), os.urandom(8).hex(), device.read(8).hex(), hash("text")]


if STYLE == "thread":
    threading.Thread().start()
while True:
    wait_for_input()
    request = json.loads(input())
    body = {"type": request["body"]["type"] + "_ok", "in_reply_to": request["body"]["msg_id"], "id": new_id()}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": body}), flush=True)
