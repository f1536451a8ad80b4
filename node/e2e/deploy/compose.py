"""Renders the compose file, runs its brokers, and uses them through both listeners and the REST services."""

import json
from pathlib import Path
from typing import Any

from harness import run

from .containers import Container, read_records, resolve_names, started, use_rest_services, volume, write_records
from .processes import DEPLOY


def container_of(name: str, service: dict[str, Any], address: str) -> Container:
    assert Path(service["build"]["context"], service["build"]["dockerfile"]).samefile(DEPLOY / "docker/Dockerfile")
    mounts = {mount["target"]: volume(mount["source"], 1000) for mount in service["volumes"]}
    published = {str(port["target"]): f"{port['host_ip']}:{port['published']}" for port in service["ports"]}
    container = Container(name, address, service["environment"], mounts, [], published=published)
    container.arguments = service.get("command") or container.arguments
    _, *probe = service["healthcheck"]["test"]
    container.probes.append([container.localize(word.replace("127.0.0.1", "0.0.0.0")) for word in probe])
    return container


def main() -> None:
    project = json.loads(run("docker-compose", "--file", DEPLOY / "docker/compose.yaml", "config", "--format=json"))
    addresses = {name: f"127.0.1.{number}" for number, name in enumerate(project["services"], 1)}
    containers = [container_of(name, service, addresses[name]) for name, service in project["services"].items()]
    resolve_names(addresses)
    with started(containers):
        write_records(3, "--bootstrap-server=broker1:19092")
    with started(containers):
        status = run("tidelog", "cluster", "status")
        assert "127.0.0.1:9094" in status and ":19092" not in status, status
        read_records(3)
        use_rest_services("http://127.0.0.1:8081", "http://127.0.0.1:8082")


if __name__ == "__main__":
    main()
