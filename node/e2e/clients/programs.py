"""The small programs of .ci/clients around each client library."""

import sys
from pathlib import Path

from harness import jars, java, need
from harness.install import CLIENTS, go_clients, node_js

PYTHON_SCRIPTS = {"confluent-kafka": "confluent.py", "kafka-python": "kafka_python.py", "aiokafka": "aio_kafka.py"}
#: The language of each library whose program implements the commands of test_libraries.py.
LANGUAGES = {
    "kafka-python": "Python",
    "aiokafka": "Python",
    "franz-go": "Go",
    "sarama": "Go",
    "kafka-go": "Go",
    "kafkajs": "JavaScript",
}


def java_program(main_class: str) -> list[str]:
    """Returns the command for a class of .ci/clients/java/src."""
    return [*java(Path(need("need_java", variable="classes")), jars("pom.xml")), main_class]


def command_of(library: str) -> list[str]:
    if library in PYTHON_SCRIPTS:
        return [sys.executable, str(CLIENTS / "python" / PYTHON_SCRIPTS[library])]
    if library == "kafka-clients":
        return java_program("Follow")
    return node_js("kafkajs.js") if library == "kafkajs" else [go_clients(), library]
