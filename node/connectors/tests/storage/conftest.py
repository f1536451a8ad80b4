"""Gives each test its own `topics.dir` in a store. The real servers are shared."""

import gzip
import json
import uuid

import pytest
from harness import SCHEMALESS, wait_until
from servers.azurite import Azurite
from servers.gcs import Gcs
from servers.hdfs import Hdfs, HdfsCluster
from servers.object_store import Folder
from servers.seaweedfs import OLD_VERSION, SeaweedFs


class Lake:
    """The connectors `sink`, of the topic `t`, and `source`, which restores it as `restored-t`."""

    def __init__(self, store, broker, worker):
        self.store, self.broker, self.worker = store, broker, worker
        self.directory = f"lake/{uuid.uuid4().hex}"
        self.shared = {**store.connection, **SCHEMALESS, "topics.dir": self.directory}
        self.sink_config = {
            **self.shared, "connector.class": store.sink_class, "topics": "t", "tidelog.file.age.max.ms": 300,
            "format.class": "io.confluent.connect.s3.format.json.JsonFormat",
        }

    def sink(self, settings=None):
        self.worker.create("sink", self.sink_config | (settings or {}))

    def source(self, settings=None):
        config = {"connector.class": self.store.source_class, "tidelog.topic.format": "restored-${topic}"}
        self.worker.create("source", self.shared | config | {self.store.poll_key: 500} | (settings or {}))

    def committed(self):
        return sum(it["offset"]["kafka_offset"] for it in self.worker.offsets("sink"))

    def wait_for_offsets(self, total, timeout=90):
        wait_until(lambda: self.committed() >= total, f"{total} committed offsets", timeout)

    def wait_for_warning(self, name, text):
        wait_until(lambda: text in self.worker.task(name).get("progress", ""), text)

    def alter_source_offsets(self, offsets):
        """Stops the source, and stores pairs of a source partition and an offset."""
        self.worker.call("PUT", "/connectors/source/stop")
        body = {"offsets": [{"partition": partition, "offset": offset} for partition, offset in offsets]}
        wait_until(lambda: self.worker.request("PATCH", "/connectors/source/offsets", body)[0] == 200)

    def objects(self):
        prefix = f"{self.directory}/t/"
        return {name.removeprefix(prefix): self.store.read(name) for name in sorted(self.store.names(prefix))}

    def staged(self):
        return [name for name in self.store.names(f"{self.directory}/_tidelog/") if "/staged/" in name]

    def ids(self):
        """Returns the field `id` of every stored JSON value."""
        contents = [gzip.decompress(it) if name.endswith(".gz") else it for name, it in self.objects().items()]
        rows = [json.loads(line) for content in contents for line in content.splitlines()]
        return sorted(row["id"] for row in rows if isinstance(row, dict))

    def produce(self, ids):
        self.broker.produce_records("t", ({"key": n, "value": {"id": n, "f": n % 3}} for n in ids))


@pytest.fixture
def store(request):
    return request.getfixturevalue(request.param) if getattr(request, "param", "folder") != "folder" else Folder()


@pytest.fixture
def lake(store, broker, worker):
    return Lake(store, broker, worker)


@pytest.fixture(scope="package")
def s3():
    with SeaweedFs() as server:
        yield server


@pytest.fixture(scope="package")
def old_s3():
    with SeaweedFs(OLD_VERSION) as server:
        yield server


@pytest.fixture(scope="package")
def azure():
    with Azurite() as server:
        yield server


@pytest.fixture
def gcs(certificates):
    with Gcs(certificates) as server:
        yield server


@pytest.fixture(scope="package")
def hdfs_cluster():
    with HdfsCluster() as cluster:
        yield cluster


@pytest.fixture
def hdfs(hdfs_cluster):
    with Hdfs(hdfs_cluster) as server:
        yield server
