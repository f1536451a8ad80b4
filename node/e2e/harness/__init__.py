"""Starts tidelog, Apache Kafka and other servers on loopback, for end-to-end tests and benchmarks.

Starting a server needs only the standard library. Reading and writing records needs confluent-kafka.
"""

from .broker import TIDELOG, Broker, Certificates, Cluster
from .install import CACHE, ROOT, jars, need
from .kafka import JavaWorker, Kafka, java
from .process import (
    TIMEOUT,
    Program,
    Server,
    Settings,
    as_text,
    attempt,
    free_address,
    free_port,
    http_request,
    run,
    scratch_directory,
    start_all,
    stop_all,
    wait_until,
    wait_while_running,
    write_properties,
)
from .proxy import Proxy
from .registry import Registry
from .sql import SqlClient, SqlError, SqlServer
from .worker import BYTES, DEAD_LETTERS, LARGE_ROWS, SCHEMALESS, Worker, plugin_directory

__all__ = [
    "BYTES", "CACHE", "DEAD_LETTERS", "LARGE_ROWS", "ROOT", "SCHEMALESS", "TIDELOG", "TIMEOUT", "Broker",
    "Certificates", "Cluster", "JavaWorker", "Kafka", "Program", "Proxy", "Registry", "Server", "Settings",
    "SqlClient", "SqlError", "SqlServer", "Worker",
    "as_text", "attempt", "free_address", "free_port", "http_request", "jars", "java", "need", "plugin_directory",
    "run", "scratch_directory", "start_all", "stop_all", "wait_until", "wait_while_running", "write_properties",
]
