"""The programs of .ci/clients that drive the registry's clients."""

import functools
import json
from pathlib import Path
from typing import Any

from harness import jars, java, need, run, scratch_directory
from harness.install import CLIENTS


@functools.cache
def command(client: str) -> list[str]:
    """Returns a command that lacks only the registry's URL."""
    if client == "franz-go":
        return [need("need_go_schema_client", variable="go_clients")]
    if client != "java":
        modules = need("need_npm_packages", "schemas", variable="NODE_PATH")
        return ["env", f"NODE_PATH={modules}", "node", str(CLIENTS / "schemas/clients.js"), client]
    confluent = Path(need("need_confluent_jars", variable="jars"))
    classes = scratch_directory()
    source = CLIENTS / "java/schemas/Serializers.java"
    run("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-nowarn", "-cp", f"{confluent}/*", "-d", classes, source)
    # Later releases need a newer protobuf-java than Confluent's serializers have.
    return [*java(classes, confluent, jars("com.google.api.grpc:proto-google-common-protos:2.22.1")), "Serializers"]


def execute(client: str, url: str, commands: list[dict[str, Any]]) -> list[Any]:
    """Returns the result of each command."""
    return [json.loads(line) for line in run(*command(client), url, stdin=json.dumps(commands)).splitlines()]
