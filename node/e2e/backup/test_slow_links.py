"""A backup's reads from a broker may take any time while their bytes arrive."""

import json
import os
from pathlib import Path

from harness import TIDELOG, Broker, run
from harness.slow_link import SlowLink


def test_reads_that_outlast_the_timeout_are_not_repeated(tmp_path: Path) -> None:
    broker = Broker()
    with SlowLink(broker.address) as link:
        broker.flags = (f"--advertise={link.address}",)
        with broker:
            broker.create_topic("orders")
            broker.produce("orders", (os.urandom(1000) for _ in range(5000)))
            link.rate = 500_000
            link.carried = 0
            created = json.loads(broker.cli("backup", "create", "--store", tmp_path, "--timeout=4", "--json"))
            assert 5_000_000 < link.carried < 1.1 * created["bytes"]
    run(TIDELOG, "backup", "verify", "--store", tmp_path)
