"""A client that checks each response against the node's OpenAPI document."""

import contextlib
import functools
import http.client
import json
import re
from dataclasses import dataclass, replace
from ssl import SSLContext
from urllib.parse import quote

SECONDS_MAX = 90
# All nodes of a run have the same document, and building it costs half as much as starting a node.
DOCUMENT = {}
TYPES = {
    "string": str,
    "integer": int,
    "boolean": bool,
    "array": list,
    "object": dict,
    "null": type(None),
}


def escaped(name):
    return f"={name}" if name in (".", "..") else quote(name, safe="")


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self):
        return json.loads(self.body) if self.body else None


@dataclass(frozen=True)
class Client:
    port: int
    token: str | None = None
    tls: SSLContext | None = None

    def using(self, token):
        return replace(self, token=token)

    @contextlib.contextmanager
    def open(self, method, path, body=None, headers=None):
        if self.tls:
            connection = http.client.HTTPSConnection(
                "127.0.0.1", self.port, timeout=SECONDS_MAX, context=self.tls
            )
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=SECONDS_MAX)
        authorization = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        with contextlib.closing(connection):
            body = json.dumps(body).encode() if isinstance(body, dict) else body
            connection.request(method, path, body, authorization | (headers or {}))
            with connection.getresponse() as response:
                yield response

    def exchange(self, method, path, body=None, headers=None):
        with self.open(method, path, body, headers) as response:
            return Response(response.status, response.headers, response.read())

    def send(self, method, path, body=None, headers=None):
        response = self.exchange(method, path, body, headers)
        content = self.documented(method, path, response.status).get("content")
        if content:
            self.check(response.json, content[response.headers["content-type"]]["schema"])
        assert content or not response.body, response
        assert response.headers["x-content-type-options"] == "nosniff"
        assert not any(re.match("access-control-|set-cookie", name.lower()) for name in response.headers)
        return response

    def call(self, method, path, body=None, status=200, headers=None):
        response = self.send(method, path, body, headers)
        assert response.status == status, f"{method} {path}: {response.status} {response.body[:500]}"
        return response.json

    def get(self, path, status=200):
        return self.call("GET", path, None, status)

    def delete(self, path, status=200):
        return self.call("DELETE", path, None, status)

    post = functools.partialmethod(call, "POST")
    put = functools.partialmethod(call, "PUT")
    patch = functools.partialmethod(call, "PATCH")

    @contextlib.contextmanager
    def stream(self, path, body=None, headers=None):
        """Yields an iterator of server-sent events as (name, id, data), after the `ready` event."""
        method = "GET" if body is None else "POST"
        with self.open(method, path, body, headers) as response:
            assert response.status == 200, response.read()
            schema = self.documented(method, path, 200)["content"][response.headers["content-type"]]["x-data"]

            def events():
                fields = {}
                for line in response:
                    if line := line.rstrip(b"\n").decode():
                        name, _, value = line.partition(": ")
                        fields[name] = value
                    elif "data" in fields:
                        assert set(fields) <= {"event", "id", "data", ""}, fields
                        data = json.loads(fields["data"])
                        if "event" not in fields:
                            self.check(data, schema)
                        yield fields.get("event"), fields.get("id"), data
                        fields = {}

            iterator = events()
            assert next(iterator)[0] == "ready"
            yield iterator

    @property
    def document(self):
        if not DOCUMENT:
            DOCUMENT.update(self.using(None).exchange("GET", "/openapi.json").json)
        return DOCUMENT

    def documented(self, method, path, status):
        """Returns the documented response. A request that fits no operation must get a problem."""
        for template, operations in self.document["paths"].items():
            pattern = re.sub(r"\{\w+\}", "[^/]+", template)
            if re.fullmatch(pattern, path.split("?")[0]) and method.lower() in operations:
                return self.resolve(operations[method.lower()]["responses"][str(status)])
        return self.document["components"]["responses"]["NotFound"]

    def resolve(self, node):
        path = node.get("$ref", "").split("/")[1:]
        return functools.reduce(dict.__getitem__, path, self.document) if path else node

    def check(self, value, schema):
        assert self.fits(value, schema), f"{str(value)[:2000]} does not fit {schema}"

    def fits(self, value, schema):
        schema = self.resolve(schema)
        types = schema.get("type", [])
        types = [types] if isinstance(types, str) else types
        fields = value.items() if isinstance(value, dict) else []
        properties = schema.get("properties", {})
        return (
            (not types or type(value) in [TYPES[name] for name in types])
            and value in schema.get("enum", [value])
            and all(self.fits(value, part) for part in schema.get("allOf", []))
            and ("oneOf" not in schema or sum(self.fits(value, part) for part in schema["oneOf"]) == 1)
            and all(name in value for name in schema.get("required", []))
            and all(self.fits(field, properties[name]) for name, field in fields if name in properties)
            and all(self.fits(item, schema["items"]) for item in ("items" in schema and value) or [])
            and (
                schema.get("format") != "date-time"
                or re.fullmatch(r"[\d-]{10}T[\d:.]{12}Z", value) is not None
            )
        )
