"""Compares tidelog's topic, group and broker configs with the definitions in Kafka's jars, and with a Kafka broker."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from harness import TIDELOG, TIMEOUT, Broker, attempt, java, run
from harness.kafka import Kafka, compile_java


class Definition(NamedTuple):
    name: str
    type: str
    default: str
    synonym: str


Definitions = dict[str, list[Definition]]
#: The defaults that describe tidelog's behaviour instead of Kafka's.
OWN_DEFAULTS = {"preallocate": "true"}
#: The words of an error or a warning about a name that tidelog does not know.
UNKNOWN = re.compile("[Uu]nknown|does not support this setting")


@pytest.fixture(scope="module")
def definitions() -> Definitions:
    found: Definitions = {}
    for line in run(*java(*compile_java("configs/Definitions.java", "tools.xml")), "Definitions").splitlines():
        scope, *fields = line.split("\t")
        found.setdefault(scope, []).append(Definition(*fields))
    return found


@pytest.fixture
def admin() -> Iterator[AdminClient]:
    with Broker() as node:
        node.create_topic("t")
        yield AdminClient(node.client_settings())


def refusal(admin: AdminClient, kind: ResourceType, resource: str, name: str, value: str) -> str:
    """Returns the error for setting a config, or an empty string."""
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    change = ConfigResource(kind, resource, incremental_configs=[entry])
    try:
        admin.incremental_alter_configs([change], validate_only=True)[change].result(TIMEOUT)
    except KafkaException as error:
        return str(error.args[0].str())
    return ""


@pytest.mark.parametrize(("scope", "kind"), [("topic", ResourceType.TOPIC), ("group", ResourceType.GROUP)])
def test_config_has_kafkas_default_or_is_refused_with_a_reason(
    definitions: Definitions, admin: AdminClient, scope: str, kind: ResourceType
) -> None:
    resource = ConfigResource(kind, "t")
    described = admin.describe_configs([resource])[resource].result(TIMEOUT)
    wrong = {}
    for name, _, default, synonym in definitions[scope]:
        error = refusal(admin, kind, "t", name, default)
        entry = described.pop(name, None)
        if entry is None:
            if not error.startswith(f"Cannot set {name}: "):
                wrong[name] = f"missing: {error}"
        elif error or (entry.value or "") != OWN_DEFAULTS.get(name, default):
            wrong[name] = error or f"the default is {entry.value}, not {default}"
        elif scope == "topic" and list(entry.synonyms) != ([synonym] if synonym else []):
            wrong[name] = f"the synonyms are {list(entry.synonyms)}, not {synonym}"
    assert (wrong, list(described)) == ({}, [])


def test_broker_starts_with_all_of_kafkas_defaults(definitions: Definitions) -> None:
    # These select the node's addresses and files, or the mechanism GSSAPI.
    own = re.compile(r"listener|^(node|broker)\.id|^log\.dir$|^sasl\.enabled|^ssl\.")
    settings = {it.name: it.default for it in definitions["broker"] if it.default and not own.search(it.name)}
    with Broker(settings=settings) as node:
        assert [line for line in node.log().splitlines() if UNKNOWN.search(line) or "not enforced" in line] == []


def test_no_broker_config_is_unknown(definitions: Definitions, tmp_path: Path) -> None:
    names = {it.name for it in definitions["broker"] + definitions["dynamic"]}
    secured = {name for name in names if name.startswith(("ssl.", "sasl."))}
    # The invalid value stops the start, which then reports all security settings that it does not know.
    flags = [f"--config={name}=1" for name in secured] + ["--config=num.partitions=0", "--listen=127.0.0.1:0"]
    report = attempt(TIDELOG, "node", f"--data-dir={tmp_path}", *flags).stderr
    assert "num.partitions" in report
    # Other settings may be empty if they have no default, and tidelog does not parse them.
    parsed = re.compile(r"listener|^node\.id|^log\.(dirs|retention|roll|flush\.interval)|^process|^controller\.quorum")
    unset = {it.name for it in definitions["broker"] if not it.default and not parsed.search(it.name)}
    with Broker(settings=dict.fromkeys(unset - secured, "")) as node:
        assert [line for line in (report + node.log()).splitlines() if UNKNOWN.search(line)] == []


def test_dynamic_config_is_accepted_or_refused_with_a_reason(definitions: Definitions, admin: AdminClient) -> None:
    # A restart changes these, and the error says so.
    at_startup = re.compile(
        r"^(ssl\.|listener|max\.connections|sasl\.(enabled|jaas)|principal\.builder|config\.providers)"
        r"|^group\.(consumer|share)\.assignment"
    )
    wrong = {}
    for name, kind, default, _ in definitions["dynamic"]:
        error = refusal(admin, ResourceType.BROKER, "1", name, default or {"LONG": "1000"}.get(kind, ""))
        if error and not error.startswith(f"Cannot set {name}: ") and not (at_startup.search(name) and "restart" in error):
            wrong[name] = error
    assert wrong == {}


def accepted_sizes(broker: Broker, topic: str, codec: str) -> list[int]:
    """Produces single records around the limit of 200 bytes, and returns the sizes of the accepted values."""
    results: dict[int, KafkaError | None] = {}
    producer = Producer({**broker.client_settings(), "compression.type": codec, "enable.idempotence": False})
    for size in range(190, 198):
        producer.produce(topic, b"x" * size, on_delivery=lambda error, it: results.update({len(it): error}))
        assert producer.flush(TIMEOUT) == 0
    assert {error.code() for error in results.values() if error} <= {KafkaError.INVALID_RECORD}
    return [size for size, error in results.items() if not error]


def test_limit_on_decompressed_records_is_the_same_as_kafkas() -> None:
    with Broker() as node, Kafka() as kafka:
        for stored in ("producer", "uncompressed", "lz4"):
            for broker in (node, kafka):
                broker.create_topic(stored, 1, {"max.decompressed.message.bytes": 200, "compression.type": stored})
            for codec, count in (("none", 8), ("gzip", 4)):
                sizes = accepted_sizes(node, stored, codec)
                assert (sizes, len(sizes)) == (accepted_sizes(kafka, stored, codec), count), (stored, codec)
