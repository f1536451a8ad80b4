"""Writes the data directories of a cluster for write_data_dir.py. node/tests/slow/released/cluster_data.rs opens them.

Nodes 1 to 3 found the cluster, 4 and 5 join, and 2 is decommissioned. Node 5 then stays down, so that moves to it
remain unfinished. Node 1 runs the schema registry and the SQL server. Each kind of state is written twice: the first
round ends up in checkpoints, and the second stays in the journals. From release 0.5.0 on, the folder `store` has a
backup of the final state.
"""

import json
from collections.abc import Callable
from pathlib import Path
from time import sleep
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition
from harness import Broker, SqlClient, free_address, free_port, http_request, start_all, stop_all, wait_until

# The stored metadata keeps the nodes' addresses, and a later run dials them. No other test listens on this host.
HOST = "127.0.3.1"
HOUR_MS = 3_600_000
# A full hour in 2001: a version that loses the cluster's `log.retention.ms=-1` deletes these records at once.
TIMESTAMP = 277_778 * HOUR_MS
SETTINGS = {
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    "group.consumer.max.session.timeout.ms": 2 * HOUR_MS,
    "group.share.max.record.lock.duration.ms": HOUR_MS,
    "group.share.record.lock.duration.ms": HOUR_MS,
}
WINDOW = "WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 36500 DAYS, GRACE PERIOD 0 SECONDS)"
CATALOG = f"""
    SET 'auto.offset.reset'='earliest';
    CREATE TYPE owner AS STRUCT<name STRING, age INT>;
    CREATE STREAM readings (meter STRING KEY, watts INT)
        WITH (KAFKA_TOPIC='readings', VALUE_FORMAT='AVRO', PARTITIONS=1);
    CREATE TABLE meters (meter STRING PRIMARY KEY, person owner)
        WITH (KAFKA_TOPIC='meters', VALUE_FORMAT='JSON', PARTITIONS=1);
    INSERT INTO meters (ROWTIME, meter, person) VALUES ({TIMESTAMP}, 'm', STRUCT(name := 'Ada', age := 36));
    CREATE TABLE usage AS
        SELECT meter, SUM(watts) AS total, COLLECT_LIST(watts) AS parts FROM readings {WINDOW} GROUP BY meter;
    CREATE TABLE bills WITH (VALUE_FORMAT='JSON_SR') AS
        SELECT meter, SUM(watts) AS total FROM readings {WINDOW} GROUP BY meter EMIT FINAL;
    CREATE STREAM named WITH (VALUE_FORMAT='PROTOBUF', LOAD_TABLE_FIRST=true) AS
        SELECT readings.meter, person->name AS name, watts FROM readings JOIN meters ON readings.meter = meters.meter;
    CREATE STREAM copies AS SELECT * FROM readings;
"""
# Needs release 0.4.0 or later.
FOREIGN_KEY_JOIN = f"""
    SET 'auto.offset.reset'='earliest';
    CREATE TABLE sites (site STRING PRIMARY KEY, meter STRING)
        WITH (KAFKA_TOPIC='sites', VALUE_FORMAT='JSON', PARTITIONS=1);
    INSERT INTO sites (ROWTIME, site, meter) VALUES ({TIMESTAMP}, 'home', 'm');
    CREATE TABLE owners WITH (IDLE_TIMEOUT='5 SECONDS') AS
        SELECT site, person->age AS age FROM sites JOIN meters ON sites.meter = meters.meter;
"""
# Needs release 0.5.0 or later.
COMPOSITE_JOIN = f"""
    SET 'auto.offset.reset'='earliest';
    SET 'tidelog.watermark.header'='false';
    CREATE TABLE tariffs (meter STRING PRIMARY KEY, zone INT PRIMARY KEY, price INT)
        WITH (KAFKA_TOPIC='tariffs', FORMAT='JSON', PARTITIONS=1);
    CREATE STREAM charges (meter STRING, zone INT, units INT) WITH (KAFKA_TOPIC='charges', FORMAT='JSON', PARTITIONS=1);
    INSERT INTO tariffs (ROWTIME, meter, zone, price) VALUES ({TIMESTAMP}, 'm', 1, 100);
    INSERT INTO tariffs (ROWTIME, meter, zone, price) VALUES ({TIMESTAMP}, 'm', 2, 200);
    INSERT INTO charges (ROWTIME, meter, zone, units) VALUES ({TIMESTAMP + 1}, 'm', 1, 1);
    CREATE STREAM costs WITH (VALUE_FORMAT='JSON_SR', LOAD_TABLE_FIRST=true) AS
        SELECT c.meter, c.zone, units * price AS cost
        FROM charges c JOIN tariffs t ON c.meter = t.meter AND c.zone = t.zone;
"""


def pick(value: dict[str, Any], keys: str) -> dict[str, Any]:
    return {key: value[key] for key in keys.split()}


class ClusterWriter:
    """Drives the nodes, whose directories are in the current one."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.registry = free_address()
        self.sql = SqlClient(free_address())
        self.nodes = {node_id: self.new_node(node_id) for node_id in range(1, 6)}
        founders = {node_id: self.nodes[node_id].voters[node_id] for node_id in (1, 2, 3)}
        for node_id, node in self.nodes.items():
            if node_id in founders:
                node.voters = founders
            else:
                node.with_peer_port(node_id, self.nodes[1])
        self.first = self.nodes[1]
        self.first.flags += (f"--schema-registry={self.registry}", f"--sql={self.sql.address}")
        #: For each step, in the syntax of outputs.txt, the JSON values that its output must contain.
        self.expected: dict[str, list[Any]] = {}
        #: These stay in their groups until the nodes are killed.
        self.members: list[Consumer | ShareConsumer] = []
        self.last_schema_id = 0
        self.paused_query = ""
        #: For each round, the dead letters of its group. Only the first has been written.
        self.dead_letters: dict[int, list[Any]] = {}

    def new_node(self, node_id: int) -> Broker:
        node = Broker(f"--rack=rack-{node_id}", settings=SETTINGS, program=self.binary, directory=Path(str(node_id)))
        node.node_id = node_id
        node.address = f"{HOST}:{node.port}"
        node.voters = {node_id: f"{HOST}:{free_port()}"}
        return node

    def cli(self, command: str, stdin: str = "") -> list[Any]:
        return [json.loads(line) for line in self.first.cli(*command.split(), "--json", stdin=stdin).splitlines()]

    def remember(self, command: str, select: Callable[[Any], Any] = lambda line: line) -> None:
        self.expected[f"tidelog {command}"] = [select(line) for line in self.cli(command) if not line.get("default")]

    def call_registry(self, method: str, path: str, body: object = None) -> Any:
        status, response = http_request(method, f"http://{self.registry}{path}", body)
        assert status == 200, (path, response)
        return response

    def produce(self, topic: str, count: int) -> None:
        """Appends records to partition 0."""
        records = self.expected.setdefault(f"tidelog consume {topic} --from-beginning --exit-at-end --partition=0", [])
        offsets = range(len(records), len(records) + count)
        new = [{"value": f"{topic} {offset}", "timestamp": TIMESTAMP + offset, "partition": 0} for offset in offsets]
        self.first.produce_records(topic, new)
        records += [{**record, "offset": offset} for offset, record in zip(offsets, new, strict=True)]

    def create(self, topic: str, replicas: str, records: int) -> None:
        self.cli(f"topic create {topic}")
        self.produce(topic, records)
        self.cli(f"partition move {topic} --to={replicas} --wait")

    def change_members(self) -> None:
        start_all([self.nodes[4]])
        self.cli("cluster config set log.cleaner.delete.retention.ms=2222 --broker=2")
        self.cli("cluster decommission 2")
        assert self.nodes[2].wait() == 0
        wait_until(lambda: all(node["voter"] for node in self.cli("cluster status")[0]["nodes"]), "three voters")
        start_all([self.nodes[5]])
        stop_all([self.nodes[5]])

    def write_moves(self, n: int) -> None:
        for topic in f"moved-{n}", f"cancelled-{n}", f"moving-{n}":
            self.create(topic, "3", 5)
        self.cli(f"partition move moved-{n} --to=4 --wait")
        self.cli(f"partition move cancelled-{n} --to=5")
        self.cli(f"partition cancel cancelled-{n}")
        self.cli(f"partition move moving-{n} --to=5")
        for topic in f"moved-{n}", f"cancelled-{n}", f"moving-{n}":
            self.produce(topic, 2)

    def write_configs(self, n: int) -> None:
        self.cli(f"cluster config set message.max.bytes=200000{n} num.io.threads={n} num.network.threads={n}")
        self.cli("cluster config unset num.io.threads")
        self.cli(f"cluster config set log.cleaner.delete.retention.ms=777{n} --broker={2 + n}")
        self.cli(f"partition throttle 900000{n}")
        self.cli(f"partition balancer off --moves-per-broker={4 + n}")

    def write_schemas(self, n: int) -> None:
        """Each format gets a schema with a reference, to which the second round adds a field."""

        def register(subject: str, kind: str, schema: object, references: object = ()) -> None:
            text = schema if isinstance(schema, str) else json.dumps(schema)
            body = {"schemaType": kind, "schema": text, "references": references}
            self.call_registry("POST", f"/subjects/{subject}/versions", body)

        def avro(name: str, *fields: object) -> object:
            return {"type": "record", "name": name, "fields": fields}

        def closed(**properties: object) -> object:
            return {"type": "object", "properties": properties, "additionalProperties": False}

        labels = ["label"] if n == 2 else []
        avro_labels = [{"name": name, "type": "string", "default": ""} for name in labels]
        proto_labels = "".join(f"string {name} = 2;" for name in labels)
        json_labels = {name: {"type": "string"} for name in labels}
        schemas = {
            "AVRO": (
                avro("Point", {"name": "x", "type": "int"}),
                avro("Pin", {"name": "at", "type": "Point"}, *avro_labels),
            ),
            "PROTOBUF": (
                'syntax = "proto3"; message Point { int32 x = 1; }',
                f'syntax = "proto3"; import "Point"; message Pin {{ Point at = 1; {proto_labels} }}',
            ),
            "JSON": (closed(x={"type": "integer"}), closed(at={"$ref": "Point"}, **json_labels)),
        }
        for kind, (point, pin) in schemas.items():
            topic = kind.lower()
            register(f"{topic}-point", kind, point)
            register(f"{topic}-value", kind, pin, [{"name": "Point", "subject": f"{topic}-point", "version": 1}])
            value = {"at": {"x": n}, **dict.fromkeys(labels, "flöd")}
            self.cli(f"topic create {topic} --if-not-exists")
            flags = f"--value-subject={topic}-value --schema-registry=http://{self.registry}"
            self.cli(f"produce {topic} {flags}", json.dumps(value))
            step = f"tidelog consume {topic} --from-beginning --exit-at-end --schema-registry"
            self.expected.setdefault(step, []).append({"value": value})
        for subject in f"kept-{n}", f"deleted-{n}", f"purged-{n}":
            register(subject, "AVRO", avro(subject.replace("-", "")))
        self.call_registry("PUT", f"/config/kept-{n}", {"compatibility": "FULL_TRANSITIVE"})
        self.call_registry("PUT", f"/mode/kept-{n}", {"mode": "READONLY"})
        self.last_schema_id = self.call_registry("GET", f"/subjects/purged-{n}/versions/1")["id"]
        for path in f"deleted-{n}", f"purged-{n}", f"purged-{n}?permanent=true":
            self.call_registry("DELETE", f"/subjects/{path}")

    def write_readings(self, n: int) -> None:
        """Leaves the window of hour N open with the readings N and 10 * N. The query of COPIES is paused after one."""
        for watts in n, 10 * n:
            time = TIMESTAMP + n * HOUR_MS + watts
            self.sql.run(f"INSERT INTO readings (ROWTIME, meter, watts) VALUES ({time}, 'm', {watts});")
            if watts == 1:
                wait_until(lambda: self.sql_output("COPIES"), "the first copy")
                self.paused_query = self.sql.queries()["COPIES"]["id"]
                self.sql.run(f"PAUSE {self.paused_query};")
        self.sql.await_rows("SELECT total FROM usage;", [[11 * hour] for hour in range(1, n + 1)])
        wait_until(lambda: (len(self.sql_output("NAMED")), len(self.sql_output("BILLS"))) == (2 * n, n - 1), "results")

    def sql_output(self, topic: str) -> list[Any]:
        return self.cli(f"consume {topic} --from-beginning --exit-at-end --isolation-level=read_committed")

    def write_consumer_groups(self, n: int) -> None:
        """The group `busy-N` keeps a member with a pattern and a static one that is away. `idle-N` has only offsets."""
        topic = f"events-{n}"
        self.cli(f"topic create {topic} --partitions=2")
        self.produce(topic, 6)
        self.cli(f"group alter busy-{n} --config=consumer.session.timeout.ms={HOUR_MS + n}")
        settings = {"group.id": f"busy-{n}", "group.protocol": "consumer", "group.remote.assignor": "range"}
        settings |= {**self.first.client_settings(), "enable.auto.commit": "false"}
        settings["max.poll.interval.ms"] = str(HOUR_MS)
        members = Consumer(settings), Consumer({**settings, "group.instance.id": "away"})
        members[0].subscribe([f"^ev.*-{n}"])
        members[1].subscribe([topic])

        def is_stable() -> bool:
            for member in members:
                member.poll(0.1)
            is_shared = all(len(member.assignment()) == 1 for member in members)
            return is_shared and self.cli(f"group describe busy-{n}")[0]["state"] == "Stable"

        wait_until(is_stable, "one partition for each member")
        members[0].commit(offsets=[TopicPartition(topic, 0, n), TopicPartition(topic, 1, 0)], asynchronous=False)
        members[1].close()
        self.members.append(members[0])
        self.cli(f"consume {topic} --group=idle-{n} --group-protocol=consumer --from-beginning --max-messages=4")

    def join_share_group(self, group: str, topic: str, *configs: str) -> ShareConsumer:
        for config in "share.auto.offset.reset=earliest", *configs:
            self.cli(f"group alter {group} --config={config}")
        settings = {"group.id": group, "share.acknowledgement.mode": "explicit", "max.poll.interval.ms": HOUR_MS}
        member = ShareConsumer({"bootstrap.servers": self.first.address, "log_level": 0, **settings})
        member.subscribe([topic])
        self.members.append(member)
        return member

    def write_share_group(self, n: int) -> None:
        """Leaves offset 1 released, 4 locked, and 6 undelivered."""
        topic = f"tasks-{n}"
        self.create(topic, "1,3,4", 6)
        member = self.join_share_group(f"queue-{n}", topic, "share.delivery.count.limit=9")
        records = wait_until(lambda: list(member.poll(1)), "the tasks")
        assert len(records) == 6
        for offset, outcome in {0: "ACCEPT", 1: "RELEASE", 2: "REJECT", 3: "ACCEPT", 5: "ACCEPT"}.items():
            member.acknowledge(records[offset], AcknowledgeType[outcome])
        assert not any(member.commit_sync().values())
        self.produce(topic, 1)

    def write_dead_letters(self, n: int) -> None:
        """Offset 0 gets its letter. Those of 1 (rejected) and 2 (delivered twice) wait, as their topic refuses them."""
        topic, group, prefix = f"jobs-{n}", f"workers-{n}", "errors.deadletterqueue"
        self.create(topic, "1,3,4", 1)
        self.cli(f"topic create dlq.{topic} --config={prefix}.group.enable=true")
        configs = f"{prefix}.topic.name=dlq.{topic}", f"{prefix}.copy.record.enable=true"
        member = self.join_share_group(group, topic, "share.delivery.count.limit=2", *configs)

        def acknowledge(outcome: AcknowledgeType) -> None:
            (record,) = wait_until(lambda: list(member.poll(1)), "a job")
            member.acknowledge(record, outcome)
            assert not any(member.commit_sync().values())

        def letter(offset: int, deliveries: int, message: str) -> object:
            names = "topic", "partition", "offset", "group", "delivery.count", "message"
            values = topic, 0, offset, group, deliveries, message
            headers = [[f"__dlq.errors.{name}", str(value)] for name, value in zip(names, values, strict=True)]
            return {"value": f"{topic} {offset}", "headers": headers}

        acknowledge(AcknowledgeType.REJECT)
        wait_until(lambda: self.cli(f"group describe {group}")[0]["positions"][0]["lag"] == 0, "the first letter")
        self.cli(f"topic alter dlq.{topic} --config={prefix}.group.enable=false")
        self.produce(topic, 1)
        acknowledge(AcknowledgeType.REJECT)
        self.produce(topic, 1)
        for _ in range(2):
            acknowledge(AcknowledgeType.RELEASE)
        assert self.first.count(f"dlq.{topic}") == 1
        self.dead_letters[n] = [letter(offset, 1, "Offset rejected by client.") for offset in (0, 1)]
        self.dead_letters[n].append(letter(2, 2, "Offset delivery count exceeded the threshold."))

    def write_healing(self, n: int) -> None:
        """The balancer is off, so nothing is healed."""
        self.cli(f"partition balancer --heal={'off' if n == 1 else 'on'} --heal-delay=360{n}")
        configs = {"tidelog.balancer.heal.enable": str(n != 1).lower(), "tidelog.balancer.heal.delay.ms": f"360{n}000"}
        self.expected["tidelog partition balancer"] = [{"configs": configs}]

    def write_composite_join(self, cluster_id: str) -> None:
        """Returns once the query has written its local state, which names the cluster."""
        self.sql.run(COMPOSITE_JOIN)
        wait_until(lambda: self.sql_output("COSTS"), "the first cost")
        stores = self.first.directory / "data/sql-state"
        wait_until(lambda: any(cluster_id.encode() in it.read_bytes() for it in stores.rglob("*COSTS*")), "its store")

    def is_in_checkpoints(self, name: str) -> list[bool]:
        files = [self.nodes[node_id].directory.glob("data/state-*") for node_id in (1, 3, 4)]
        return [any(name.encode() in path.read_bytes() for path in paths) for paths in files]

    def force_checkpoints(self) -> None:
        """Fills the journals with zeros, in batches that are too small and too spread out for bulk files."""
        self.cli("topic create padding --partitions=32")
        self.cli("partition move padding --to=1,3,4 --wait")
        producer = Producer({**self.first.client_settings(), "batch.num.messages": 1})

        def pad() -> bool:
            for n in range(320):
                producer.produce("padding", bytes(100_000), partition=n % 32)
            assert producer.flush(120) == 0
            return all(self.is_in_checkpoints("moving-1") + self.is_in_checkpoints("queue-1"))

        wait_until(pad, "checkpoints", timeout=900, retry_on=(FileNotFoundError,))
        self.cli("topic delete padding")

        def is_removed() -> bool:
            return all(path.stat().st_blocks < 4096 for path in Path().glob("*/data/segment-*"))

        wait_until(is_removed, "the removal of the padding", retry_on=(FileNotFoundError,))
        # An idle broker shrinks its journal, for which it writes more checkpoints.
        sleep(30)

    def remember_state(self) -> None:
        def members(status: Any) -> Any:
            return {
                **pick(status, "cluster wanted_voters"),
                "nodes": [pick(node, "node rack roles voter draining") for node in status["nodes"]],
                "controller": [pick(node, "node directory voter") for node in status["controller"]],
                "moves": pick(status["moves"], "pinned_partitions"),
            }

        def replicas(topic: Any) -> Any:
            return {"id": topic["id"], "partitions": [pick(it, "replicas") for it in topic["partitions"]]}

        self.remember("cluster status", members)
        self.remember("partition list", lambda move: pick(move, "topic partition target adding removing cause"))
        self.remember("cluster config get")
        for node_id in 3, 4:
            self.remember(f"cluster config get log.cleaner.delete.retention.ms --broker={node_id}")
        paths = ["/subjects", "/subjects?deleted=true", "/subjects/avro-point/versions/1/referencedby"]
        paths += ["/schemas?deleted=true"]
        for n in 1, 2:
            paths += [f"/config/kept-{n}", f"/mode/kept-{n}"]
            for topic in f"moved-{n}", f"cancelled-{n}", f"moving-{n}":
                self.remember(f"topic describe {topic}", replicas)
            for group in f"busy-{n}", f"queue-{n}":
                self.remember(f"group configs {group}")
            self.remember(f"group describe busy-{n}", lambda group: pick(group, "type protocol members positions"))
        for path in paths:
            self.expected[f"registry GET {path} 200"] = [self.call_registry("GET", path)]
        queries = [pick(query, "id queryString state") for query in self.sql.queries().values()]
        self.expected["tidelog sql -e SHOW QUERIES;"] = [{"queries": queries}]
        self.expected["tidelog sql -e SHOW TYPES;"] = [pick(self.sql.run("SHOW TYPES;"), "types")]

    def write(self) -> None:
        start_all([self.nodes[node_id] for node_id in (1, 2, 3)])
        self.cli("cluster config set log.retention.ms=-1")
        self.cli("partition balancer off")
        wait_until(lambda: http_request("GET", f"http://{self.sql.address}/readyz")[0] == 200, retry_on=(OSError,))
        self.sql.run(CATALOG)
        status = self.cli("cluster status")[0]
        level = status["feature_level"]
        if level >= 13:
            self.sql.run(FOREIGN_KEY_JOIN)
            self.sql.await_rows("SELECT age FROM owners;", [[36]])
            self.expected["tidelog sql -e SELECT site FROM owners;"] = [{"SITE": "home"}]
        if level >= 16:
            self.write_composite_join(status["cluster"])
        self.change_members()
        for n in 1, 2:
            self.write_configs(n)
            self.write_moves(n)
            self.write_schemas(n)
            self.write_readings(n)
            self.write_consumer_groups(n)
            self.write_share_group(n)
            if level >= 16:
                self.write_healing(n)
                self.write_dead_letters(n)
            if n == 1:
                self.force_checkpoints()
        self.cli("partition unpin moved-2")
        self.remember_state()
        if level >= 16:
            self.cli("backup create --store=store")
        for node in self.nodes.values():
            node.kill()
        assert not any(self.is_in_checkpoints("moving-2")), "the second round is not only in the journals"
        expected = {
            "steps": self.expected,
            "timestamp": TIMESTAMP,
            "last_schema_id": self.last_schema_id,
            "paused_query": self.paused_query,
            "has_composite_join": level >= 16,
            "dead_letters": self.dead_letters,
        }
        Path("expected.json").write_text(json.dumps(expected, indent=1))
        for node in self.nodes.values():
            node.log_path.unlink()
