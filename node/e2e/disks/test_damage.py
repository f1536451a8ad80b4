"""Damage to a sole replica is shown with a command that ends it."""

import json
import shlex
from pathlib import Path

import pytest
from harness import http_request, scratch_directory, stop_all, wait_until

from .broker import DiskBroker


def oldest(broker: DiskBroker, kind: str) -> Path:
    return min(broker.data.glob(f"{kind}-*"))


def flip_bit(file: Path) -> None:
    with file.open("r+b") as opened:
        opened.seek(1_000_000)
        byte = opened.read(1)[0]
        opened.seek(1_000_000)
        opened.write(bytes([byte ^ 1]))


@pytest.mark.parametrize("harm", ["lost bulk file", "corrupt bulk file", "lost segment", "lost state"])
def test_damage_is_shown_until_the_suggested_command_is_run(harm: str) -> None:
    with DiskBroker(scratch_directory()) as broker:
        broker.create_topic("orders")
        assert broker.write("orders", 300, size=500_000) == 300
        # The journal removes its reserve once it has released the bulk files.
        wait_until(lambda: all(it.stat().st_size < 32 << 20 for it in broker.data.glob("state-*")), "a checkpoint", 90)
        stop_all([broker])
        if harm == "corrupt bulk file":
            flip_bit(oldest(broker, "bulk"))
        elif harm == "lost state":
            max(broker.data.glob("state-*"), key=lambda it: it.stat().st_size * (it.stat().st_size < 1 << 20)).unlink()
        else:
            oldest(broker, harm.split()[1]).unlink()
        for _ in range(2):
            broker.start()
            wait_until(lambda: broker.gauge("tidelog_damaged_partitions") == 1, "the gauge to rise", 120)
            [damaged] = json.loads(broker.cli("cluster", "status", "--json"))["damage"]["partitions"]
            assert f"`{damaged['command']}`" in broker.cli("cluster", "status")
            page = http_request("GET", f"http://{broker.admin_address}/")[1]
            assert "orders-0 is damaged on broker 1" in page and "Healthy" not in page
            stop_all([broker])
        broker.start()
        command = shlex.split(damaged["command"])[1:]
        if harm == "lost state":
            with pytest.raises(AssertionError, match="--empty"):
                broker.cli(*command)
            command += ["--empty", "--accept-data-loss"]
        broker.cli(*command)
        broker.produce("orders", ["after"])
        assert broker.consume("orders", lambda messages: messages[-1].value() == b"after")
        wait_until(lambda: not broker.gauge("tidelog_damaged_partitions"), "the gauge to fall")
        assert "damaged" not in broker.cli("cluster", "status")
