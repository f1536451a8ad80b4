"""The REST proxy with Kafka logins and ACLs, checked against confluent-kafka's client and serializers."""

import base64
import contextlib
import http.client
import json
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness import (
    TIDELOG,
    TIMEOUT,
    Broker,
    Certificates,
    Proxy,
    Settings,
    attempt,
    free_address,
    http_request,
    scratch_directory,
    wait_until,
    write_properties,
)

from .test_operations import SMALL, login
from .test_serializers import order_class

USERS = ("admin", "alice", "bob")
AVRO = json.dumps({"type": "record", "name": "R", "fields": [{"name": "n", "type": ["null", "long"]}]})
JSON_SCHEMA = json.dumps({"title": "R", "type": "object", "properties": {"n": {"type": "integer"}}})


class SecuredBroker(Broker):
    def client_settings(self) -> dict[str, Any]:
        return super().client_settings() | login("admin")


@dataclass
class Caller:
    address: str
    user: str

    def authorization(self) -> str:
        return "Basic " + base64.b64encode(f"{self.user}:{self.user}-secret".encode()).decode()

    def call(self, line: str, body: object = None, embedded: str = "json") -> tuple[int, Any]:
        method, path = line.split()
        headers = {"Authorization": self.authorization(), "Content-Type": f"application/vnd.kafka.{embedded}.v2+json"}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")

    def ok(self, line: str, body: object = None, embedded: str = "json") -> Any:
        status, reply = self.call(line, body, embedded)
        assert status < 300, reply
        return reply

    def open(self, line: str, *headers: str) -> socket.socket:
        """Sends only the head of a request, on a socket with a small buffer."""
        host, port = self.address.split(":")
        connection = socket.socket()
        connection.settimeout(TIMEOUT)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect((host, int(port)))
        lines = [f"{line} HTTP/1.1", f"Host: {self.address}", f"Authorization: {self.authorization()}", *headers]
        connection.sendall("\r\n".join([*lines, "", ""]).encode())
        return connection

    def consumer(self, topic: str, embedded: str) -> str:
        """Returns the path of a new instance that is subscribed to the topic."""
        options = {"format": embedded, "auto.offset.reset": "earliest", "consumer.request.timeout.ms": 1000 * TIMEOUT}
        path: str = self.ok(f"POST /consumers/{topic}", options)["base_uri"].removeprefix(f"http://{self.address}")
        self.ok(f"POST {path}/subscription", {"topics": [topic]})
        return path


@dataclass
class Setup:
    broker: Broker
    #: The addresses of the proxy in the node and of a separate one.
    proxies: tuple[str, str]
    registry: Any


@pytest.fixture(scope="module")
def setup() -> Iterator[Setup]:
    passwords = " ".join(f'user_{user}="{user}-secret"' for user in USERS)
    settings: Settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};",
        **SMALL,
    }
    directory = scratch_directory()
    admin = write_properties(directory / "admin", {**login("admin"), "tidelog.request.timeout.ms": 1000 * TIMEOUT})
    own: Settings = {"producer.delivery.timeout.ms": 1000 * TIMEOUT, "consumer.request.max.bytes": 20_000_000}
    registry = free_address()
    proxy = free_address()
    flags = [f"--schema-registry={registry}", f"--schema-registry-config={admin}", f"--rest-proxy={proxy}",
             f"--rest-proxy-config={write_properties(directory / 'proxy', own)}"]
    separate: Settings = {
        "client.security.protocol": "SASL_PLAINTEXT", "client.sasl.mechanism": "PLAIN",
        "schema.registry.url": f"http://{registry}", "basic.auth.credentials.source": "SASL_INHERIT",
    }
    broker = SecuredBroker(*flags, settings=settings, listeners=["SASL_PLAINTEXT"])
    with broker, Proxy(broker.address, settings=separate) as other:
        broker.cli("acl", "add", "--allow-principal=User:alice", "--operation=All", "--topic=a", "--group=a",
                   "--resource-pattern-type=prefixed", f"--command-config={admin}")
        client = {"url": f"http://{registry}", "basic.auth.user.info": "admin:admin-secret", "timeout": TIMEOUT}
        yield Setup(broker, (proxy, other.address), SchemaRegistryClient(client))
        broker.assert_healthy()


@pytest.mark.parametrize("index", [0, 1])
def test_callers_have_their_own_acls_and_instances(setup: Setup, index: int) -> None:
    alice, bob, stranger = (Caller(setup.proxies[index], user) for user in ("alice", "bob", "stranger"))
    topic = f"a-{index}"
    records = {"records": [{"value": 1}]}
    assert http_request("GET", f"http://{alice.address}/topics")[0] == stranger.call("GET /topics")[0] == 401
    alice.ok(f"POST /topics/{topic}", records | {"value_schema": '"int"'}, "avro")
    assert bob.ok("GET /topics") == []
    assert bob.call(f"POST /topics/{topic}", records)[1]["error_code"] == 40301
    assert alice.call("POST /topics/b", records | {"value_schema": '"int"'}, "avro")[1]["error_code"] == 40301
    assert "b-value" not in setup.registry.get_subjects()

    path = alice.consumer(topic, "avro")
    assert bob.call(f"GET {path}/records")[1]["error_code"] == 40403
    assert [it["value"] for it in alice.ok(f"GET {path}/records")] == [1]
    bob.ok(f"POST /consumers/{topic}", {"name": "own"})
    denied = bob.call(f"POST /consumers/{topic}/instances/own/subscription", {"topics": [topic]})
    assert denied[1]["error_code"] == 40301


def test_serializers_and_the_proxy_read_each_others_records(setup: Setup) -> None:
    registry = setup.registry
    order = order_class("INT32")
    for embedded, serializer, deserializer, native, as_json in [
        ("avro", AvroSerializer(registry, AVRO), AvroDeserializer(registry), {"n": 5}, {"n": {"long": 5}}),
        ("jsonschema", JSONSerializer(JSON_SCHEMA, registry), JSONDeserializer(JSON_SCHEMA), {"n": 5}, {"n": 5}),
        ("protobuf", ProtobufSerializer(order, registry), ProtobufDeserializer(order), order(count=5), None),
    ]:
        topic = f"a-{embedded}"
        context = SerializationContext(topic, MessageField.VALUE)
        setup.broker.produce_records(topic, [{"key": "k", "value": serializer(native, context)}])
        alice = Caller(setup.proxies[0], "alice")
        (record,) = alice.ok(f"GET {alice.consumer(topic, embedded)}/records")
        assert record["key"] == "k"
        if as_json is None:
            # The proxy writes only the first message of a schema, and Order is the second.
            assert record["value"]["count"] == 5
            as_json = {"count": 5}
            schema = {"value_schema": 'syntax = "proto3"; message Order { int32 count = 3; }'}
            topic += "-first"
        else:
            assert record["value"] == as_json
            schema = {"value_schema_id": registry.get_latest_version(f"{topic}-value").schema_id}
        alice.ok(f"POST /topics/{topic}", {**schema, "records": [{"value": as_json}]}, embedded)
        written = setup.broker.consume(topic, 1 if embedded == "protobuf" else 2)[-1]
        assert deserializer(written.value(), context) == native


def test_stream_returns_each_result_before_the_body_ends(setup: Setup) -> None:
    alice = Caller(setup.proxies[0], "alice")
    cluster = alice.ok("GET /v3/clusters")["data"][0]["cluster_id"]
    values = [b"small", b"x" * 300_000, b"last"]
    with alice.open(f"POST /v3/clusters/{cluster}/topics/a-stream/records", "Transfer-Encoding: chunked") as connection:
        response = http.client.HTTPResponse(connection)
        for offset, value in enumerate(values):
            chunk = json.dumps({"value": {"type": "BINARY", "data": base64.b64encode(value).decode()}}).encode()
            connection.sendall(b"%x\r\n%b\r\n" % (len(chunk), chunk))
            response.begin()
            assert json.loads(response.readline())["offset"] == offset
        connection.sendall(b"0\r\n\r\n")
        assert response.read() == b""
    assert [it.value() for it in setup.broker.consume("a-stream", 3)] == values


def test_response_that_the_caller_does_not_read_is_repeated(setup: Setup) -> None:
    alice = Caller(setup.proxies[0], "alice")
    # More than the buffers of a socket hold.
    count = 12
    setup.broker.produce("a-large", [b"x" * 900_000] * count)
    options = {"name": "i", "auto.offset.reset": "earliest", "fetch.min.bytes": count * 900_000}
    alice.ok("POST /consumers/a-large", options)
    path = "/consumers/a-large/instances/i"
    alice.ok(f"POST {path}/assignments", {"partitions": [{"topic": "a-large", "partition": 0}]})
    fetch = f"GET {path}/records?timeout=60000"
    metrics = f"http://{setup.broker.admin_address}/metrics"
    with alice.open(fetch) as broken:
        assert broken.recv(12) == b"HTTP/1.1 200"
    wait_until(lambda: "tidelog_proxy_rewinds_total 1\n" in http_request("GET", metrics)[1], "the rewind")
    with alice.open(fetch) as stalled:
        assert stalled.recv(12) == b"HTTP/1.1 200"
        assert [it["offset"] for it in alice.ok(fetch)] == list(range(count))
    assert alice.ok(f"GET {path}/records?timeout=1") == []
    assert "tidelog_proxy_rewinds_total 2\n" in http_request("GET", metrics)[1]


def test_shared_identity_needs_the_consent_of_the_operator() -> None:
    file = write_properties(scratch_directory() / "shared", login("admin"))
    result = attempt(TIDELOG, "rest-proxy", "--listen=127.0.0.1:0", f"--command-config={file}", "-b", free_address())
    assert result.returncode == 1 and "would share the identity in --command-config" in result.stderr


@pytest.mark.parametrize("setting", [{"ssl.client.auth": "true"}, {"ssl.client.authentication": "REQUIRED"}])
def test_confluents_settings_require_client_certificates(setup: Setup, setting: dict[str, str]) -> None:
    files = Certificates()
    stores = {"ssl.keystore.location": files["server.pem"], "ssl.truststore.location": files["ca.crt"]}
    shared = {f"client.{key}": value for key, value in login("admin").items()}
    settings: Settings = {"listeners": "https://127.0.0.1:0", **stores, **setting, **shared}
    with Proxy(setup.broker.address, settings=settings) as proxy:
        curl = ["curl", "--silent", "--noproxy", "*", "--cacert", files["ca.crt"], f"https://{proxy.address}/brokers"]
        assert attempt(*curl, "--cert", files["client.pem"]).stdout == '{"brokers":[1]}'
        assert attempt(*curl).returncode != 0
