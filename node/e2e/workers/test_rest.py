"""Three workers with the settings of Kafka's sample file, managed through the REST API of any of them."""

import collections
import concurrent.futures
import json
import pathlib
import re
import sys

import pytest
from harness import TIMEOUT, Worker, run, start_all, stop_all
from harness.observer import wait_for

from .cluster import SAMPLE, Environment, await_state, await_tasks, running
from .files import Sink, Source, expect_lines

PARALLEL_CONNECTORS = 150
#: Longer than any wait of the tests, so a task that moves has not waited for a session to expire.
LONG_SESSION = {"session.timeout.ms": 5 * TIMEOUT * 1000}


class Scenario:
    """The checks build on each other, in the order of their definition."""

    def __init__(self, environment: Environment) -> None:
        self.environment, directory = environment, environment.directory
        bootstrap = environment.observer.bootstrap.replace("127.0.0.1", "localhost")
        self.settings = {**SAMPLE, "bootstrap.servers": bootstrap}
        self.workers = environment.tidelog_workers(3, self.settings)
        self.sources = [Source(directory, "source", "lines")]
        self.sink = Sink(directory, "sink", "lines")

    def copy_lines(self) -> None:
        """Passes a line from every source to the sink, which must have every line so far exactly once."""
        for source in self.sources:
            source.append(1)
        self.sink.await_lines(self.sources)
        expect_lines(self.sink.name, self.sources, self.sink.lines.elements(), exactly_once=True)

    def await_balance(self) -> dict[str, str]:
        def is_balanced() -> bool:
            owners = list(await_tasks(self.workers, len(self.sources) + 1).values())
            loads = [owners.count(worker.address) for worker in self.workers]
            return max(loads) - min(loads) <= 2

        wait_for("the tasks to be spread evenly", is_balanced)
        return await_tasks(self.workers, len(self.sources) + 1)

    def task_starts(self) -> collections.Counter[str]:
        starts: collections.Counter[str] = collections.Counter()
        for worker in self.workers:
            stalled: set[str] = set()
            for task, state in re.findall(r"task (\S+) is (running|stalled)", worker.log()):
                # On a busy machine a task may stall, and is then logged as running again without a restart.
                starts[task] += state == "running" and task not in stalled
                (stalled.add if state == "stalled" else stalled.discard)(task)
        return starts

    def copies_a_file(self) -> None:
        start_all(self.workers)
        connectors: list[Source | Sink] = [self.sources[0], self.sink]
        for connector, worker in zip(connectors, self.workers, strict=False):
            worker.call("POST", "/connectors", {"name": connector.name, "config": connector.config})
            for other in self.workers:
                assert connector.name in other.call("GET", "/connectors"), f"{other.address} lacks {connector.name}"
        self.sources[0].append(1000)
        self.copy_lines()

    def creates_in_parallel(self) -> None:
        new = [Source(self.environment.directory, f"source{nth}", "lines") for nth in range(PARALLEL_CONNECTORS)]

        def create(nth: int) -> int:
            body = {"name": new[nth].name, "config": new[nth].config}
            return self.workers[nth % 3].request("POST", "/connectors", body)[0]

        with concurrent.futures.ThreadPoolExecutor(PARALLEL_CONNECTORS) as pool:
            assert collections.Counter(pool.map(create, range(PARALLEL_CONNECTORS))) == {201: PARALLEL_CONNECTORS}
        self.sources += new
        self.await_balance()
        self.copy_lines()

    def change_restarts_no_other_task(self) -> None:
        owners, starts, changed = self.await_balance(), self.task_starts(), self.sources[1]
        task, path = f"{changed.name}-0", f"/connectors/{changed.name}"
        changed.config["errors.log.enable"] = "true"
        self.workers[0].call("PUT", f"{path}/config", changed.config)
        wait_for(f"{task} to restart", lambda: self.task_starts()[task] > starts[task])
        self.workers[1].call("DELETE", path)
        self.workers[2].call("PUT", f"{path}/config", changed.config)
        self.copy_lines()
        assert list(self.task_starts() - starts) == [task]
        assert {**await_tasks(self.workers, len(owners)), task: ""} == {**owners, task: ""}

    def survives_a_restart(self) -> None:
        before = self.workers[0].call("GET", "/connectors?expand=info")
        stop_all(self.workers)
        self.workers = self.environment.tidelog_workers(3, {**self.settings, **LONG_SESSION})
        start_all(self.workers)
        for worker in self.workers:
            assert worker.call("GET", "/connectors?expand=info") == before
        self.copy_lines()

    def hands_tasks_over(self) -> None:
        before, stopped = self.await_balance(), self.workers[0]
        stop_all([stopped])
        after = await_tasks(self.workers[1:], len(before))
        assert not [task for task, owner in before.items() if owner not in (stopped.address, after[task])]
        self.copy_lines()
        stopped.start()
        self.await_balance()
        self.copy_lines()

    def serves_another_client(self) -> None:
        first, second, third = self.workers
        config = Source(self.environment.directory, "other", "other").config
        kafka_connect_py(first, "create", "-d", json.dumps({"name": "other", "config": config}))
        for worker, command, state in [(second, "pause", "PAUSED"), (third, "resume", "RUNNING")]:
            kafka_connect_py(worker, command, "other")
            await_state(first, "other", state, tasks=1)
            assert json.loads(kafka_connect_py(worker, "status", "other"))["connector"]["state"] == state
        kafka_connect_py(second, "update", "other", "-d", json.dumps({**config, "topic": "changed"}))
        assert json.loads(kafka_connect_py(third, "config", "other"))["topic"] == "changed"
        await_state(first, "other", "RUNNING", tasks=1)
        starts = self.task_starts()["other-0"]
        kafka_connect_py(first, "restart-task", "other", "0")
        wait_for("the task to restart", lambda: self.task_starts()["other-0"] > starts)
        kafka_connect_py(third, "delete", "other")
        assert second.request("GET", "/connectors/other")[0] == 404


def kafka_connect_py(worker: Worker, *arguments: str) -> str:
    """Runs the command line of kafka-connect-py. It exits with status 0 even after an error."""
    return run(pathlib.Path(sys.executable).parent / "kc", "--url", f"http://{worker.address}", *arguments)


@pytest.mark.parametrize("variant", [pytest.param("rest", marks=pytest.mark.quick), "rest-on-kafka"])
def test_any_worker_manages_connectors(variant: str) -> None:
    with running(variant) as environment:
        scenario = Scenario(environment)
        scenario.copies_a_file()
        scenario.creates_in_parallel()
        scenario.change_restarts_no_other_task()
        scenario.survives_a_restart()
        scenario.hands_tasks_over()
        scenario.serves_another_client()
