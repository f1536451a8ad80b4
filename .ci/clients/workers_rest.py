"""Three workers with the settings of Kafka's sample file, managed through the REST API of any of them."""

import collections
import concurrent.futures
import json
import pathlib
import re
import subprocess
import sys

from connect_cluster import SAMPLE, Environment, Steps, Worker, await_tasks, start_all, stop_all
from connect_files import Sink, Source, expect_lines
from harness import expect_equal
from observer import TIMEOUT, wait_for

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
            loads = [owners.count(worker.id) for worker in self.workers]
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
                assert connector.name in other.call("GET", "/connectors"), f"{other.id} lacks {connector.name}"
        self.sources[0].append(1000)
        self.copy_lines()

    def creates_in_parallel(self) -> None:
        new = [Source(self.environment.directory, f"source{nth}", "lines") for nth in range(PARALLEL_CONNECTORS)]

        def create(nth: int) -> int:
            body = {"name": new[nth].name, "config": new[nth].config}
            return self.workers[nth % 3].request("POST", "/connectors", body)[0]

        with concurrent.futures.ThreadPoolExecutor(PARALLEL_CONNECTORS) as pool:
            expect_equal({201: PARALLEL_CONNECTORS}, collections.Counter(pool.map(create, range(PARALLEL_CONNECTORS))))
        self.sources += new
        self.await_balance()
        self.copy_lines()

    def changes_one_connector(self) -> None:
        owners, starts, changed = self.await_balance(), self.task_starts(), self.sources[1]
        task, path = f"{changed.name}-0", f"/connectors/{changed.name}"
        changed.config["errors.log.enable"] = "true"
        self.workers[0].call("PUT", f"{path}/config", changed.config)
        wait_for(f"{task} to restart", lambda: self.task_starts()[task] > starts[task])
        self.workers[1].call("DELETE", path)
        self.workers[2].call("PUT", f"{path}/config", changed.config)
        self.copy_lines()
        expect_equal([task], list(self.task_starts() - starts))
        expect_equal({**owners, task: ""}, {**await_tasks(self.workers, len(owners)), task: ""})

    def survives_a_restart(self) -> None:
        before = self.workers[0].call("GET", "/connectors?expand=info")
        stop_all(self.workers)
        self.workers = self.environment.tidelog_workers(3, {**self.settings, **LONG_SESSION})
        start_all(self.workers)
        for worker in self.workers:
            expect_equal(before, worker.call("GET", "/connectors?expand=info"))
        self.copy_lines()

    def hands_tasks_over(self) -> None:
        before, stopped = self.await_balance(), self.workers[0]
        stop_all([stopped])
        after = await_tasks(self.workers[1:], len(before))
        expect_equal([], [task for task, owner in before.items() if owner not in (stopped.id, after[task])])
        self.copy_lines()
        start_all([stopped])
        self.await_balance()
        self.copy_lines()

    def serves_another_client(self) -> None:
        first, second, third = self.workers
        config = Source(self.environment.directory, "other", "other").config
        kafka_connect_py(first, "create", "-d", json.dumps({"name": "other", "config": config}))
        for worker, command, state in [(second, "pause", "PAUSED"), (third, "resume", "RUNNING")]:
            kafka_connect_py(worker, command, "other")
            first.await_state("other", state, tasks=1)
            expect_equal(state, json.loads(kafka_connect_py(worker, "status", "other"))["connector"]["state"])
        kafka_connect_py(second, "update", "other", "-d", json.dumps({**config, "topic": "changed"}))
        expect_equal("changed", json.loads(kafka_connect_py(third, "config", "other"))["topic"])
        first.await_state("other", "RUNNING", tasks=1)
        starts = self.task_starts()["other-0"]
        kafka_connect_py(first, "restart-task", "other", "0")
        wait_for("the task to restart", lambda: self.task_starts()["other-0"] > starts)
        kafka_connect_py(third, "delete", "other")
        expect_equal(404, second.request("GET", "/connectors/other")[0])


def kafka_connect_py(worker: Worker, *arguments: str) -> str:
    """Runs the command line of kafka-connect-py. It exits with status 0 even after an error."""
    command = [str(pathlib.Path(sys.executable).parent / "kc"), "--url", f"http://{worker.id}", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout


def steps(environment: Environment) -> Steps:
    scenario = Scenario(environment)
    return {
        "three workers with Kafka's sample settings copy a file": scenario.copies_a_file,
        f"{PARALLEL_CONNECTORS} connectors are created in parallel on all workers": scenario.creates_in_parallel,
        "changing, deleting and creating a connector restarts no other task": scenario.changes_one_connector,
        "connectors and offsets survive a restart of all workers": scenario.survives_a_restart,
        "a stopped worker hands its tasks over, and gets a share when it returns": scenario.hands_tasks_over,
        "kafka-connect-py manages a connector through any worker": scenario.serves_another_client,
    }
