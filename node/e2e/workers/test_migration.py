"""Kafka's Connect worker and tidelog's workers take turns on the same group and internal topics.

Every worker stops cleanly, so no line may be lost or repeated, even without exactly-once sources.
"""

import copy
import json
import signal
from typing import Any

import pytest
from harness import JavaWorker, Worker, start_all, stop_all
from harness.kafka import compile_java
from harness.observer import COMMITTED, UNCOMMITTED, wait_for

from .cluster import CONFIG_TOPIC, STRING_VALUES, Environment, await_state, await_tasks, running, variants
from .files import Sink, Source, expect_lines

JVM_TERMINATED = 128 + signal.SIGTERM
LINES_PER_TURN = 100


def call_with_retries(worker: Worker, method: str, path: str, body: object = None) -> Any:
    """Repeats a request while Kafka's worker rejects it because of a rebalance, and returns the parsed response."""
    response = None

    def is_accepted() -> bool:
        nonlocal response
        status, response = worker.request(method, path, body)
        assert status < 300 or status in (409, 500), f"{method} {path} returned {status}: {response}"
        return status < 300

    wait_for(f"{method} {path} to succeed", is_accepted)
    return response


class Scenario:
    """The checks build on each other, in the order of their definition."""

    def __init__(self, environment: Environment, exactly_once: bool) -> None:
        self.environment, directory = environment, environment.directory
        settings = {**STRING_VALUES, "offset.flush.interval.ms": 1000}
        if exactly_once:
            settings["exactly.once.source.support"] = "enabled"
        classes, libraries = compile_java("workers/JavaOnlySource.java", "connect.xml")
        services = classes / "META-INF/services"
        services.mkdir(parents=True, exist_ok=True)
        (services / "org.apache.kafka.connect.source.SourceConnector").write_text("JavaOnlySource")
        # Without `isolation.level`, Kafka's worker would apply the config writes that tidelog's workers have aborted.
        own = {"isolation.level": COMMITTED, "scheduled.rebalance.max.delay.ms": 0}
        self.java = JavaWorker(environment.observer.bootstrap, [classes, libraries], settings | own)
        environment.workers.append(self.java)
        self.ours = environment.tidelog_workers(3, settings)
        own_settings = {
            "plain": {},
            "changed": {},
            "deleted": {},
            "paused": {},
            "stopped": {},
            "own-offsets": {"offsets.storage.topic": "own-offsets"},
            "java-only": {"connector.class": "JavaOnlySource"},
        }
        self.sources = {name: Source(directory, name, "lines", own) for name, own in own_settings.items()}
        self.sink = Sink(directory, "sink", "lines", {"tasks.max": "2"})
        self.configs = {name: source.config for name, source in self.sources.items()} | {"sink": self.sink.config}
        #: The files that no task may read, each with the lines that it had when its task stopped.
        self.idle: dict[str, Source] = {}

    def copy_lines(self) -> None:
        """Appends to all files, and checks that exactly the lines of the running sources arrive, once each."""
        for source in self.sources.values():
            source.append(LINES_PER_TURN)
        expected = list({**self.sources, **self.idle}.values())
        self.sink.await_lines(expected)
        expect_lines(self.sink.path.name, expected, self.sink.lines.elements(), exactly_once=True)
        expect_lines("lines", expected, self.environment.observer.read("lines", COMMITTED), exactly_once=True)

    def mark_idle(self, name: str) -> None:
        self.idle[name] = copy.copy(self.sources[name])

    def set_state(self, worker: Worker, name: str, action: str) -> None:
        call_with_retries(worker, "PUT", f"/connectors/{name}/{action}")
        state = {"pause": "PAUSED", "stop": "STOPPED", "resume": "RUNNING"}[action]
        await_state(worker, name, state, tasks=0 if action == "stop" else 1)
        if action == "resume":
            del self.idle[name]
        else:
            self.mark_idle(name)

    def expect_configs(self, worker: Worker) -> None:
        # Kafka's worker reports that it is healthy before it has written new task configs. Each of these writes causes
        # a rebalance, during which it also rejects reads.
        call = call_with_retries if worker is self.java else Worker.call
        assert sorted(call(worker, "GET", "/connectors")) == sorted(self.configs)
        for name, config in self.configs.items():
            # tidelog's workers hide the settings of a class that they lack.
            if worker is self.java or name != "java-only":
                assert call(worker, "GET", f"/connectors/{name}")["config"] == {**config, "name": name}

    def java_starts(self) -> None:
        self.environment.observer.create("lines")
        self.java.start()
        for name, config in self.configs.items():
            call_with_retries(self.java, "PUT", f"/connectors/{name}/config", config)
        self.copy_lines()
        self.set_state(self.java, "paused", "pause")
        self.set_state(self.java, "stopped", "stop")

    def refuses_to_join_java(self) -> None:
        observer, worker = self.environment.observer, self.ours[0]
        # Kafka's worker writes nothing to the config topic while no connector changes.
        before = observer.ends(CONFIG_TOPIC, UNCOMMITTED)
        worker.spawn()
        assert worker.wait() == 1
        assert "Apache Kafka's Connect workers" in worker.log().splitlines()[-1], worker.log()[-500:]
        assert observer.ends(CONFIG_TOPIC, UNCOMMITTED) == before
        self.copy_lines()
        # With exactly-once sources, this write would fail if tidelog's worker had fenced the config producer.
        self.java.call("POST", "/connectors/plain/restart?includeTasks=true&onlyFailed=true")

    def tidelog_adopts(self) -> None:
        stop_all([self.java], JVM_TERMINATED)
        self.mark_idle("java-only")
        start_all(self.ours)
        self.expect_configs(self.ours[0])
        await_state(self.ours[1], "paused", "PAUSED", tasks=1)
        await_state(self.ours[2], "stopped", "STOPPED", tasks=0)
        self.copy_lines()
        status = json.dumps(self.ours[0].call("GET", "/connectors/java-only/status"))
        assert "JavaOnlySource" in status and "RUNNING" not in status, status
        for name in ("paused", "stopped"):
            self.set_state(self.ours[0], name, "resume")
        self.copy_lines()

    def tidelog_changes_connectors(self) -> None:
        first, second, third = self.ours
        for name in ("created", "replacement"):
            self.sources[name] = Source(self.environment.directory, name, "lines")
        self.configs |= {"created": self.sources["created"].config, "changed": self.sources["replacement"].config}
        del self.configs["deleted"]
        first.call("DELETE", "/connectors/deleted")
        second.call("PUT", "/connectors/changed/config", self.configs["changed"])
        third.call("POST", "/connectors", {"name": "created", "config": self.configs["created"]})
        self.set_state(first, "stopped", "stop")
        self.set_state(second, "paused", "pause")
        # The running tasks are the sink's two, and those of plain, changed, own-offsets and created.
        await_tasks(self.ours, 6)
        self.mark_idle("deleted")
        self.mark_idle("changed")
        self.copy_lines()

    def java_takes_back(self) -> None:
        stop_all(self.ours)
        del self.idle["java-only"]
        self.java.start()
        self.expect_configs(self.java)
        # Kafka's worker computes the tasks of a paused connector only when that is resumed.
        await_state(self.java, "paused", "PAUSED", tasks=0)
        await_state(self.java, "stopped", "STOPPED", tasks=0)
        self.copy_lines()
        for name in ("paused", "stopped"):
            self.set_state(self.java, name, "resume")
        self.copy_lines()

    def tidelog_adopts_again(self) -> None:
        stop_all([self.java], JVM_TERMINATED)
        self.mark_idle("java-only")
        start_all(self.ours)
        self.expect_configs(self.ours[0])
        self.copy_lines()
        stop_all(self.ours)


@pytest.mark.parametrize("variant", variants("migration", "migration-exactly-once"))
def test_connectors_move_between_the_kinds_of_worker(variant: str) -> None:
    with running(variant) as environment:
        scenario = Scenario(environment, "exactly-once" in variant)
        scenario.java_starts()
        scenario.refuses_to_join_java()
        scenario.tidelog_adopts()
        scenario.tidelog_changes_connectors()
        scenario.java_takes_back()
        scenario.tidelog_adopts_again()
