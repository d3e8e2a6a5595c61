"""Sends every advertised version of every API, as kafka-python builds it from Kafka's own schemas."""

from kafka.protocol import admin, consumer, metadata, producer, sasl
from kafka_case import KafkaCase

MESSAGES = {
    (message.API_KEY, message.is_request()): message
    for module in (admin, consumer, metadata, producer, sasl)
    for name, message in vars(module).items()
    if name.endswith(("Request", "Response")) and hasattr(message, "API_KEY")
}
NUMBERS = {"acks": 1, "resource_type": 2, "session_timeout_ms": 1000, "transaction_timeout_ms": 1000}
DELETE_TOPICS = 20
SHARE_APIS = (76, 78, 79)


class Versions(KafkaCase):
    def filled(self, message, version):
        """Returns fields with one element in each array, and the topic's name in each string."""
        plain = {"string": self.name, "bytes": b"data", "[]string": [self.name], "[]int32": [0]}
        values = {}
        for field in message._struct.untagged_fields(version):
            if isinstance(nested := getattr(message, field._type_str.removeprefix("[]"), None), type):
                values[field.name] = [nested(**self.filled(nested, version))]
            elif value := NUMBERS.get(field.name, plain.get(field._type_str)):
                values[field.name] = value
        return values

    def exchange(self, key, version):
        request = MESSAGES[key, True](version=version, **self.filled(MESSAGES[key, True], version))
        request.with_header(correlation_id=version)
        with self.raw() as connection:
            connection.sendall(request.encode(header=True, framed=True))
            answer = connection.read()
        self.assertIsNotNone(answer)
        response = MESSAGES[key, False].decode(answer, version, header=True)
        self.assertEqual(bytes(response.encode(header=True)), answer)
        return response

    def test_every_version_gets_a_well_formed_answer(self):
        self.create()
        apis = self.exchange(metadata.ApiVersionsRequest.API_KEY, 0).api_keys
        self.assertEqual(len(apis), 43)
        # kafka-python has no share groups, which test_shares.py covers.
        apis = [api for api in apis if api.api_key not in SHARE_APIS]
        for api in sorted(apis, key=lambda api: api.api_key == DELETE_TOPICS):
            for version in range(api.min_version, api.max_version + 1):
                with self.subTest(key=api.api_key, version=version):
                    self.exchange(api.api_key, version)
