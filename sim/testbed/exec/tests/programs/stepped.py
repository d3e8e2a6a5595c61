"""A node for four workloads. With the argument `wrong`, it has a bug in each."""

import random
import sys

from chronon_node import Message, Node

IS_WRONG = "wrong" in sys.argv
node = Node()
messages: set[int] = set(node.disk.records)


@node.on("echo")
def echo(request: Message) -> None:
    text = request.body["echo"]
    node.reply(request, {"type": "echo_ok", "echo": text.upper() if IS_WRONG else text})


@node.on("generate")
def generate(request: Message) -> None:
    node.reply(request, {"type": "generate_ok", "id": random.getrandbits(4 if IS_WRONG else 128)})


@node.on("topology")
def topology(request: Message) -> None:
    def gossip() -> None:
        neighbours = request.body["topology"][node.id]
        for peer in neighbours[:1] if IS_WRONG else neighbours:
            node.send(peer, {"type": "gossip", "messages": sorted(messages)})

    node.every(1, gossip)
    node.reply(request, {"type": "topology_ok"})


@node.on("broadcast")
def broadcast(request: Message) -> None:
    messages.add(request.body["message"])
    node.disk.append(request.body["message"])
    node.disk.sync(lambda: node.reply(request, {"type": "broadcast_ok"}))


@node.on("txn")
def transact(request: Message) -> None:
    def execute(read: Message) -> None:
        before = read.body.get("value", {})
        after = dict(before)
        for operation in request.body["txn"]:
            function, key, element = operation
            if function == "r":
                operation[2] = after.get(str(key))
            else:
                after[str(key)] = [*after.get(str(key), []), element]
        swap = {"type": "cas", "key": 0, "from": before, "to": after, "create_if_not_exists": True}
        node.rpc("lin-kv", swap, finish)

    def finish(swap: Message) -> None:
        if swap.body["type"] == "cas_ok" or IS_WRONG:
            node.reply(request, {"type": "txn_ok", "txn": request.body["txn"]})
        else:
            node.reply(request, {"type": "error", "code": 30})

    node.rpc("lin-kv", {"type": "read", "key": 0}, execute)


node.on("gossip")(lambda message: messages.update(message.body["messages"]))
node.on("read")(lambda request: node.reply(request, {"type": "read_ok", "messages": sorted(messages)}))
node.run()
