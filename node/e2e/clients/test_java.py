"""Runs the checks of .ci/clients/java/src, and kills the broker between the runs and during one."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest
from harness import Broker, Program, jars, wait_until

from .programs import java_program

pytestmark = pytest.mark.quick


def start(node: Broker, *parts: object) -> Program:
    program = Program(*java_program("Smoke"), node.address, *parts)
    program.start()
    return program


def finish(program: Program) -> None:
    status = program.wait()
    print(program.log(), end="")
    assert status == 0 and "ok: " in program.log()


def test_records_survive_a_kill_and_keys_get_the_partitions_that_tidelog_chooses(
    node: Broker, tmp_path: Path, report_version: Callable[..., None]
) -> None:
    jar = next(jars("pom.xml").glob("kafka-clients-*.jar"))
    report_version("kafka-clients", "Java", jar.stem.removeprefix("kafka-clients-"))
    finish(start(node, "admin", "write", "keys", tmp_path / "keys"))
    node.kill_and_restart()
    finish(start(node, "read", "follow", "refused"))
    expected = (tmp_path / "keys").read_text().splitlines()
    assert len(expected) == 200 and len({line.split()[1] for line in expected}) == 6
    node.create_topic("keys-cli", 6)
    node.cli("produce", "keys-cli", "--key-separator", ":", stdin="".join(f"{it.split()[0]}:\n" for it in expected))
    actual = node.cli("consume", "keys-cli", "--from-beginning", "--exit-at-end", "--format", r"%k %p\n")
    assert sorted(actual.splitlines()) == sorted(expected)


def test_records_in_flight_during_a_kill_are_stored_once_and_in_order(node: Broker, tmp_path: Path) -> None:
    producer = start(node, "stream", tmp_path)
    # With longer pauses, all records would be acknowledged before the kill.
    wait_until(lambda: (tmp_path / "go").exists() or not producer.pids(), "the first records", max_pause=0.01)
    node.kill()
    # The producer's retries must meet a closed port.
    time.sleep(0.5)
    node.start()
    (tmp_path / "back").touch()
    finish(producer)
    node.kill_and_restart()
    finish(start(node, "streamed"))
