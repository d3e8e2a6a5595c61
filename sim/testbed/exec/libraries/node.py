"""A key-value store for the workload lin-kv. The first node logs and executes every request."""

from chronon_node import Body, Message, Node

node = Node()
values: dict[int, int] = {}
served: set[str] = set()  # The network may repeat a forwarded request.


def execute(client: str, body: Body) -> Body:
    served.add(client)
    key = body["key"]
    if body["type"] == "write":
        values[key] = body["value"]
        return {"type": "write_ok"}
    if key not in values:
        return {"type": "error", "code": 20}
    if body["type"] == "read":
        return {"type": "read_ok", "value": values[key]}
    if values[key] != body["from"]:
        return {"type": "error", "code": 22}
    values[key] = body["to"]
    return {"type": "cas_ok"}


@node.on("read", "write", "cas")
def serve(request: Message) -> None:
    if node.id != node.ids[0]:
        node.forward(node.ids[0], request)
    elif request.src not in served:
        node.disk.append([request.src, request.body])
        answer = execute(request.src, request.body)
        node.reply(request, answer)  # The bug: the record is not durable yet.


for record in node.disk.records:
    execute(*record)
node.state = lambda: values
node.run()
