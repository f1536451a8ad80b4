"""Runs the brokers of a compose file or a chart as local processes.

Each container gets its own loopback address, and a directory in place of each volume. Host names stay as they were
rendered, so certificates are verified against the real names.
"""

import contextlib
import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import Program, run

from .processes import DEPLOY, wait_for_success

#: Here a container listens on loopback, where HTTP ports refuse other host names.
LOCAL_HOST = "-HHost: localhost"


def instructions(keyword: str) -> list[str]:
    """Returns the arguments of the Dockerfile's instructions with this keyword."""
    return re.findall(rf"^{keyword} (.*)", (DEPLOY / "docker/Dockerfile").read_text(), re.MULTILINE)


@dataclass
class Container:
    name: str
    address: str
    environment: dict[str, str]
    # Mount points, with the directories that replace them.
    mounts: dict[str, Path]
    probes: list[list[str]]
    arguments: list[str] = field(default_factory=lambda: json.loads(instructions("CMD")[0]))
    user: str = instructions("USER")[0]
    # Container ports, with the host addresses that they are published on.
    published: dict[str, str] = field(default_factory=dict)

    def localize(self, text: str) -> str:
        """Replaces the wildcard addresses and the mount points in a setting."""
        text = re.sub(r"0\.0\.0\.0:(\d+)", lambda bind: self.published.get(bind[1], f"{self.address}:{bind[1]}"), text)
        return re.sub("|".join(map(re.escape, self.mounts)), lambda path: str(self.mounts[path[0]]), text)

    def localize_files(self) -> None:
        """Does the same in the mounted settings files, which name other mounts."""
        for directory in self.mounts.values():
            for file in directory.glob("*properties"):
                file.write_text(self.localize(file.read_text()))

    def command(self) -> list[str]:
        user, group = self.user.split(":")
        as_user = ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups"]
        return [*as_user, *json.loads(instructions("ENTRYPOINT")[0]), *map(self.localize, self.arguments)]


def volume(name: str, group: int, files: Mapping[str, bytes] | None = None, mode: int = 0o644) -> Path:
    """Creates a directory as Kubernetes does for a pod with an fsGroup: root owns it, and the group can write it."""
    directory = Path(name).resolve()
    directory.mkdir(exist_ok=True)
    os.chown(directory, 0, group)
    directory.chmod(0o2775)
    for file, content in (files or {}).items():
        (directory / file).write_bytes(content)
        (directory / file).chmod(mode)
    return directory


def resolve_names(addresses: Mapping[str, str]) -> None:
    """Makes host names resolve in all processes that start from now on."""
    hosts = Path("hosts").resolve()
    hosts.write_text("".join(f"{address} {name}\n" for name, address in addresses.items()))
    os.environ.update(LD_PRELOAD="libnss_wrapper.so", NSS_WRAPPER_HOSTS=str(hosts))


@contextlib.contextmanager
def started(containers: Sequence[Container]) -> Iterator[None]:
    """Enters the block once all probes pass."""
    with contextlib.ExitStack() as stack:
        for container in containers:
            environment = dict(line.split("=", 1) for line in instructions("ENV")) | container.environment
            program = Program(*container.command())
            program.environment |= {name: container.localize(value) for name, value in environment.items()}
            stack.enter_context(program)
        for container in containers:
            for probe in container.probes:
                wait_for_success(*probe)
        yield


def write_records(brokers: int, *client: str) -> None:
    """Writes to one partition for each broker, so that every advertised address is used."""
    run("tidelog", "topic", "create", "tides", f"--partitions={brokers}", f"--replication-factor={brokers}", *client)
    for partition in range(brokers):
        run("tidelog", "produce", "tides", f"--partition={partition}", *client, stdin=f"{partition}\n")


def read_records(brokers: int, *client: str) -> None:
    records = run("tidelog", "consume", "tides", "--from-beginning", "--exit-at-end", *client).split()
    assert sorted(map(int, records)) == list(range(brokers)), records


def use_rest_services(registry: str, proxy: str, *curl: str) -> None:
    """Registers a schema, and produces a record with it through the proxy. `curl` has further options."""

    def post(url: str, media_type: str, body: object) -> Any:
        options = ["--fail-with-body", "--silent", f"-HContent-Type: application/{media_type}+json"]
        return json.loads(run("curl", *options, LOCAL_HOST, *curl, "--data", json.dumps(body), url))

    wait_for_success("curl", "--fail", *curl, f"{registry}/readyz")
    registered = post(f"{registry}/subjects/tides-value/versions", "vnd.schemaregistry.v1", {"schema": '"int"'})
    body = {"value_schema_id": registered["id"], "records": [{"value": 7, "partition": 0}]}
    assert post(f"{proxy}/topics/tides", "vnd.kafka.avro.v2", body)["offsets"][0]["offset"] == 1
