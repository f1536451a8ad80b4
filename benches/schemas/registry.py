"""Measures the registry inside a node, with several numbers of stored schemas."""

import argparse
import contextlib
import functools
import itertools
import json
import random
import time
from collections.abc import Iterator

from harness import TIMEOUT, Broker, free_port, http_request, wait_until
from harness.report import print_table

from benches.common import Figures
from benches.common.rounds import medians

from . import load

LOOKUP_CONNECTIONS = 16
#: The number of random ids that a lookup round cycles through.
LOOKUP_IDS = 100_000


def schema(number: int) -> str:
    """Returns an Avro record with ten fields."""
    fields = [{"name": f"field{it}", "type": ("long", "string")[it % 2]} for it in range(10)]
    return json.dumps({"type": "record", "name": f"Event{number}", "fields": fields}, separators=(",", ":"))


def stored_record(number: int) -> dict[str, str]:
    version = {"subject": f"topic{number}-value", "version": 1}
    key = json.dumps({"keytype": "SCHEMA", **version, "magic": 1}, separators=(",", ":"))
    return {"key": key, "value": json.dumps({**version, "id": number, "schema": schema(number), "deleted": False})}


class Node(Broker):
    """A node whose registry finds `size` schemas in its topic, each under a subject of its own."""

    def __init__(self, size: int) -> None:
        super().__init__()
        self.size = size
        self.registry_port = free_port()
        self.url = f"http://127.0.0.1:{self.registry_port}"
        self.new_numbers = itertools.count(size + 1)

    def store_schemas(self) -> None:
        self.create_topic("_schemas", configs={"cleanup.policy": "compact"})
        self.produce_records("_schemas", map(stored_record, range(1, self.size + 1)))
        self.flags = (f"--schema-registry=127.0.0.1:{self.registry_port}",)

    def registrations(self) -> Iterator[bytes]:
        for number in self.new_numbers:
            yield load.encode("POST", f"/subjects/topic{number}-value/versions", json.dumps({"schema": schema(number)}))

    def measure_start(self) -> Figures:
        self.stop()
        started = time.monotonic()
        self.spawn()
        last = f"{self.url}/schemas/ids/{self.size}"
        _, found = wait_until(lambda: it if (it := http_request("GET", last))[0] == 200 else None, "the registry",
                              retry_on=(ConnectionError,), max_pause=0.01)
        seconds = time.monotonic() - started
        assert found["schema"] == schema(self.size), found
        _, first = load.send(self.registry_port, itertools.islice(self.registrations(), 1), 1, TIMEOUT)
        return {"Start, s": seconds, "First registration, s": first, "Peak memory, MiB": self.peak_memory() / 2**20}

    def measure_requests(self, options: argparse.Namespace) -> Figures:
        ids = random.Random(1).choices(range(1, self.size + 1), k=LOOKUP_IDS)
        figures = {}
        for name, paths in ("/livez", ["/livez"]), ("Lookups", [f"/schemas/ids/{it}" for it in ids]):
            requests = itertools.cycle([load.encode("GET", path) for path in paths])
            cpu = self.cpu_seconds()
            count, seconds = load.send(self.registry_port, requests, LOOKUP_CONNECTIONS, options.seconds)
            figures[f"{name}, per second"] = count / seconds
            figures[f"{name}, node CPU in µs each"] = (self.cpu_seconds() - cpu) / count * 1e6
        figures["Lookups / `/livez`"] = figures["Lookups, per second"] / figures["/livez, per second"]
        requests_of_round = itertools.islice(self.registrations(), options.registrations)
        count, seconds = load.send(self.registry_port, requests_of_round, 1, options.seconds)
        return figures | {"Registrations, per second": count / seconds}


def run(options: argparse.Namespace) -> None:
    with contextlib.ExitStack() as stack:
        nodes = {f"{size:,}": stack.enter_context(Node(size)) for size in sorted(options.schemas)}
        for node in nodes.values():
            node.store_schemas()
        starts = medians({name: node.measure_start for name, node in nodes.items()}, options.rounds)
        rates = medians({name: functools.partial(it.measure_requests, options) for name, it in nodes.items()},
                        options.rounds)
    names = list(nodes)
    ratio = (names[-1], names[-2]) if len(names) > 1 else None
    print_table("Schemas", {name: rates[name] | starts[name] for name in names}, ratio)
