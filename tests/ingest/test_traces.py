"""The export of spans, to a collector that decodes OTLP."""

import collections
import gzip
import http.server
import io
import queue
import time
import unittest
from unittest import mock

import nodes
from support import metrics

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"


def decode(message):
    """Returns the values of each field number of a protobuf message."""
    stream, fields = io.BytesIO(message), collections.defaultdict(list)

    def varint():
        byte = stream.read(1)[0]
        return byte if byte < 128 else byte - 128 + (varint() << 7)

    readers = {
        0: varint,
        1: lambda: int.from_bytes(stream.read(8), "little"),
        2: lambda: stream.read(varint()),
    }
    while stream.tell() < len(message):
        key = varint()
        fields[key >> 3].append(readers[key & 7]())
    return fields


def attributes(pairs):
    values = {pair[1][0].decode(): decode(pair[2][0]) for pair in map(decode, pairs)}
    return {key: value[1][0].decode() if 1 in value else value[3][0] for key, value in values.items()}


class Traces(unittest.TestCase):
    def export(self, **variables):
        """Starts a node and its collector, which takes each (status, body) from `self.answers`."""
        requests, answers = self.requests, self.answers = queue.Queue(), queue.Queue()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                requests.put((self.path, self.headers, self.rfile.read(int(self.headers["content-length"]))))
                status, body = answers.get(timeout=nodes.WAIT_SECONDS_MAX)
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        endpoint = nodes.Server(self.addCleanup, Handler).url
        variables = {"EXPORTER_OTLP_ENDPOINT": endpoint, "BSP_SCHEDULE_DELAY": "1"} | variables
        with mock.patch.dict(nodes.ENVIRONMENT, {f"OTEL_{name}": value for name, value in variables.items()}):
            self.node = nodes.Node(self.addCleanup)

    def publish(self, id, flags="01"):
        event = {"id": id, "key": "k", "meta": {"traceparent": f"00-{TRACE}-{PARENT}-{flags}"}}
        self.node.api.post("/v1/topics/t/events", event, 201)

    def answer(self, *answers):
        for answer in answers:
            self.answers.put(answer if isinstance(answer, tuple) else (answer, b""))

    def counted(self):
        series = metrics(self.node)
        reasons = ("queue_full", "unreachable", "rejected")
        dropped = [series[f'chronon_spans_dropped_total{{reason="{reason}"}}'] for reason in reasons]
        return [series["chronon_spans_exported_total"], *dropped]

    def test_a_publish_and_its_delivery_join_the_trace_even_if_the_node_stops(self):
        self.export(
            BSP_SCHEDULE_DELAY="600000",
            EXPORTER_OTLP_HEADERS="authorization=Bearer%20sesame",
            SERVICE_NAME="timers",
            RESOURCE_ATTRIBUTES="region=north,service.name=other",
        )
        started = time.time_ns()
        self.publish("unsampled", "00")
        self.publish("a")
        seen = []
        claim = {"count": 2, "wait": "1s"}
        nodes.until(
            lambda: (
                seen.extend(self.node.api.post("/v1/topics/t/groups/g/claim", claim)["deliveries"])
                or seen[1:]
            )
        )
        self.answer(200)
        self.node.process.terminate()
        path, headers, body = self.requests.get(timeout=nodes.WAIT_SECONDS_MAX)
        self.assertEqual(self.node.process.wait(nodes.WAIT_SECONDS_MAX), 0)
        self.assertEqual(
            (path, headers["content-type"], headers["authorization"]),
            ("/v1/traces", "application/x-protobuf", "Bearer sesame"),
        )
        of_resource = decode(decode(body)[1][0])
        resource = attributes(decode(of_resource[1][0])[1])
        self.assertEqual((resource["service.name"], resource["region"]), ("timers", "north"))
        publish, deliver = sorted(map(decode, decode(of_resource[2][0])[2]), key=lambda span: span[6])
        self.assertEqual(publish[5] + deliver[5], [b"publish t", b"deliver t"])
        self.assertNotEqual(publish[2], deliver[2])
        for span in (publish, deliver):
            self.assertEqual((span[1][0].hex(), span[4][0].hex(), len(span[2][0])), (TRACE, PARENT, 8))
            self.assertTrue(started < span[7][0] <= span[8][0] < time.time_ns())
            self.assertEqual(attributes(span[9])["messaging.message.id"], "a")
        self.assertEqual(attributes(deliver[9])["messaging.consumer.group.name"], "g")
        self.assertNotIn("sesame", self.node.log.read_text())

    def test_a_slow_or_failing_collector_costs_only_counted_spans(self):
        self.export(BSP_MAX_QUEUE_SIZE="1", EXPORTER_OTLP_TIMEOUT="60000")
        self.publish("in flight")
        self.requests.get(timeout=nodes.WAIT_SECONDS_MAX)
        for id in ("queued", "dropped", "dropped too"):
            self.publish(id)
        self.assertEqual(self.counted(), [0, 2, 0, 0])
        self.answer(503, 200, 400)
        nodes.until(lambda: self.counted() == [1, 2, 0, 1])
        self.answer((200, b"\x0a\x02\x08\x01"))
        self.publish("rejected in a partial success")
        nodes.until(lambda: self.counted() == [1, 2, 0, 2])
        self.answer(503, 503, 503)
        self.publish("given up")
        nodes.until(lambda: self.counted() == [1, 2, 1, 2])

    def test_the_headers_of_a_request_reach_a_compressed_span(self) -> None:
        self.export(EXPORTER_OTLP_COMPRESSION="gzip")
        self.answer(200)
        trace = {"traceparent": f"00-{TRACE}-{PARENT}-01", "tracestate": "shop=7"}
        self.node.api.post("/v1/topics/t/events", {}, 201, trace)
        _, headers, body = self.requests.get(timeout=nodes.WAIT_SECONDS_MAX)
        self.assertEqual(headers["content-encoding"], "gzip")
        of_resource = decode(decode(gzip.decompress(body))[1][0])
        span = decode(decode(of_resource[2][0])[2][0])
        self.assertEqual((span[1][0].hex(), span[3]), (TRACE, [b"shop=7"]))

    def test_an_unsupported_variable_does_not_stop_the_node(self):
        self.export(EXPORTER_OTLP_PROTOCOL="grpc")
        self.assertIn("no traces are exported: OTEL_EXPORTER_OTLP_PROTOCOL", self.node.log.read_text())
