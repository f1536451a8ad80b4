"""Takes over a topic in the format of Confluent's registry, on tidelog and on Apache Kafka."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from harness import TIDELOG, Broker, Kafka, Registry, http_request, run

from .conftest import SMALL

ITEM = '{"type":"enum","name":"Item","symbols":["ROPE","SAIL"]}'
ORDER = '{"type":"record","name":"Order","fields":[{"name":"item","type":"Item"}]}'
STATE = 'syntax = "proto3";\n\nmessage Door {\n  State state = 1;\n}\nenum State {\n  OPEN = 1;\n}\n'


def entry(keytype: str, subject: str | None, value: dict[str, Any] | None, **key: object) -> dict[str, Any]:
    members = {"keytype": keytype, "subject": subject, **key, "magic": int(keytype == "SCHEMA")}
    return {"key": json.dumps(members, separators=(",", ":")), "value": value}


def version(subject: str, number: int, schema_id: int, schema: str, **members: object) -> dict[str, Any]:
    value = {"subject": subject, "version": number, "id": schema_id, "schema": schema, "deleted": False, **members}
    return entry("SCHEMA", subject, value, version=number)


HISTORY = [
    {"key": '{"keytype":"NOOP","magic":0}', "value": None},
    entry("CONFIG", None, {"compatibilityLevel": "FULL"}),
    version("item", 1, 1, ITEM),
    version("orders-value", 1, 21, ORDER, references=[{"name": "Item", "subject": "item", "version": 1}]),
    version("doors-value", 1, 41, STATE, schemaType="PROTOBUF"),
    version("retired", 1, 42, '"string"'),
    entry("DELETE_SUBJECT", "retired", {"subject": "retired", "version": 1}),
    version("erased", 1, 30, '"int"'),
    version("erased", 1, 30, '"int"', deleted=True),
    entry("SCHEMA", "erased", None, version=1),
]


@pytest.mark.parametrize("kind", [Broker, Kafka])
def test_takeover_and_the_way_back(kind: Callable[..., Broker]) -> None:
    with kind(settings=SMALL) as broker:
        broker.create_topic("_schemas", 1, {"cleanup.policy": "compact"})
        broker.produce_records("_schemas", HISTORY)
        broker.create_topic("old")
        broker.produce("old", [b"\0\0\0\0\x15\x02", b"\0\0\0\0\x29\0\x08\x01", b"\0\0\0\0\x2a\x02a"])
        with Registry(broker.address) as first, Registry(broker.address) as second:
            lines = broker.cli("consume", "old", "--from-beginning", "--exit-at-end", f"--schema-registry={first.url}")
            assert lines.split() == ['{"item":"SAIL"}', '{"state":"OPEN"}', '"a"']
            assert http_request("GET", f"{first.url}/subjects") == (200, ["doors-value", "item", "orders-value"])
            assert http_request("GET", f"{first.url}/config") == (200, {"compatibilityLevel": "FULL"})

            def register(number: int) -> int:
                schema = json.dumps({"type": "fixed", "name": "F", "size": number})
                url = (first, second)[number % 2].url
                return int(http_request("POST", f"{url}/subjects/s{number}/versions", {"schema": schema})[1]["id"])

            with ThreadPoolExecutor(4) as pool:
                assert sorted(pool.map(register, range(8))) == list(range(43, 51))
            assert http_request("POST", f"{second.url}/subjects/item/versions", {"schema": ITEM}) == (200, {"id": 1})

            second.kill_and_restart()
            with Registry(broker.address, settings={"kafkastore.topic": "back"}) as target:
                run(TIDELOG, "schema", "copy", f"--from={second.url}", f"--to={target.url}")
                everything = [http_request("GET", f"{it.url}/schemas?deleted=true") for it in (first, target)]
                assert everything[0] == everything[1] and len(everything[0][1]) == 12
