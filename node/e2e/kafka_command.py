"""Formats the data directory of a Kafka broker for the Rust benchmarks, and prints its command, one word on each line.

    kafka_command.py JARS DIRECTORY NODE_ID ADDRESS VOTER_ADDRESS...
"""

import sys
from pathlib import Path

from harness.kafka import BROKER_JVM, Kafka

if len(sys.argv) < 6:
    sys.exit(__doc__)
libraries, directory, node_id, address, *voters = sys.argv[1:]
kafka = Kafka(Path(libraries), BROKER_JVM, directory=Path(directory))
kafka.node_id = int(node_id)
kafka.addresses = {"PLAINTEXT": address}
kafka.voters = dict(enumerate(voters, 1))
print(*kafka.command(), sep="\n")
