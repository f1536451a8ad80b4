"""A broker whose data directory is on a given volume, and the checks that the tests of disks share."""

import os
from collections.abc import Sequence
from pathlib import Path

from confluent_kafka import Producer
from harness import Broker, Settings, http_request, wait_until


class DiskBroker(Broker):
    def __init__(self, volume: Path, settings: Settings | None = None) -> None:
        super().__init__(settings=settings)
        self.data = volume / "data"

    def command(self) -> Sequence[object]:
        return [f"--data-dir={self.data}" if part == "--data-dir=data" else part for part in super().command()]

    def is_ready(self) -> bool:
        return http_request("GET", f"http://{self.admin_address}/readyz")[0] == 200

    def gauge(self, name: str) -> float:
        lines = http_request("GET", f"http://{self.admin_address}/metrics")[1].splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def write(self, topic: str, count: int, size: int = 100_000, seconds: int = 20) -> int:
        """Writes each record as a batch of its own until one fails. Returns how many were acknowledged."""
        self.assert_running()
        settings = {"enable.idempotence": True, "batch.num.messages": 1, "message.timeout.ms": seconds * 1000}
        producer = Producer({**self.client_settings(), **settings})
        value = os.urandom(size)
        errors: list[object] = []
        for number in range(1, count + 1):
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
            if (number % 16 == 0 or number == count) and (producer.flush(seconds + 2) or any(errors)):
                break
        return sum(error is None for error in errors)

    def write_until_full(self, topic: str, size: int = 100_000) -> None:
        self.write(topic, 1_000_000, size, seconds=4)
        wait_until(lambda: self.gauge("tidelog_disk_full"), "a full disk")

    def assert_recovers(self, topic: str) -> None:
        wait_until(lambda: self.write(topic, 20) == 20, "writes to succeed")
        wait_until(lambda: not self.gauge("tidelog_disk_full"), "the gauge to fall")
        self.assert_healthy()
