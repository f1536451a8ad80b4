"""Three workers copy growing files through topics into other files under faults, and every line is counted.

Each fault hits a worker that runs a source, or a broker. The next one follows when all tasks run again and the sinks
have caught up. Every kind of fault occurs once; FAULT_SECONDS repeats them for that long.
"""

import collections
import os
import random
import signal
import statistics
import time

import pytest
from harness import Worker, start_all, stop_all
from harness.observer import COMMITTED, UNCOMMITTED

from .cluster import STRING_VALUES, Environment, await_tasks, running, variants
from .files import Sink, Source, appending, expect_lines

TOPICS = ("left", "right")
SOURCES, TASKS_PER_SINK = 6, 2
TASKS = SOURCES + len(TOPICS) * TASKS_PER_SINK
LINES_PER_SECOND = 50
#: Transactions that stay open this long are likely to be interrupted by a fault.
LONG_TRANSACTIONS = {"transaction.boundary": "interval", "transaction.boundary.interval.ms": "1000"}


class Scenario:
    def __init__(self, environment: Environment, exactly_once: bool, seconds: float) -> None:
        self.environment, self.exactly_once, self.seconds = environment, exactly_once, seconds
        replicas = len(environment.brokers)
        self.workers = environment.tidelog_workers(3, {
            **STRING_VALUES,
            **{f"{topic}.storage.replication.factor": replicas for topic in ("config", "offset", "status")},
            "offset.storage.partitions": 3,
            "offset.flush.interval.ms": 1000,
            "exactly.once.source.support": "enabled" if exactly_once else "disabled",
        })
        directory = environment.directory
        self.sources = [Source(directory, f"source{nth}", TOPICS[nth % len(TOPICS)]) for nth in range(SOURCES)]
        self.sources[0].config["offsets.storage.topic"] = "own-offsets"
        for source in self.sources[: SOURCES // 2] if exactly_once else []:
            source.config.update(LONG_TRANSACTIONS)
        self.sinks = [Sink(directory, f"{topic}-sink", topic, {"tasks.max": str(TASKS_PER_SINK)}) for topic in TOPICS]
        #: The seconds until a worker's tasks ran elsewhere, by the signal that it received.
        self.failovers: dict[signal.Signals, list[float]] = collections.defaultdict(list)

    def catch_up(self) -> None:
        await_tasks(self.workers, TASKS)
        for sink in self.sinks:
            sink.await_lines(self.sources)

    def source_owner(self) -> Worker:
        owner = await_tasks(self.workers, TASKS)[f"{random.choice(self.sources).name}-0"]
        return next(worker for worker in self.workers if worker.address == owner)

    def fail_over(self, number: signal.Signals) -> Worker:
        """Sends a signal to a worker, and returns that worker once the others run all tasks."""
        worker = self.source_owner()
        started = time.monotonic()
        worker.send_signal(number)
        await_tasks([other for other in self.workers if other is not worker], TASKS)
        self.failovers[number].append(time.monotonic() - started)
        return worker

    def kill_worker(self) -> None:
        worker = self.fail_over(signal.SIGKILL)
        worker.wait()
        worker.start()

    def pause_worker_beyond_its_session(self) -> None:
        worker = self.fail_over(signal.SIGSTOP)
        # The old tasks return either while their successors start, or after those have committed.
        time.sleep(random.choice((0, 2)))
        worker.send_signal(signal.SIGCONT)

    def stop_worker(self) -> None:
        worker = self.fail_over(signal.SIGTERM)
        assert worker.wait() == 0, worker.log_tail()
        worker.start()

    def kill_and_restart_workers(self) -> None:
        """The new processes join while the old ones are still members of the group."""
        workers = random.choice(([self.source_owner()], self.workers))
        for worker in workers:
            worker.kill()
        start_all(workers)

    def kill_broker(self) -> None:
        """Also kills a worker half of the time, and changes a connector as soon as the broker is back."""
        broker, workers = random.choice(self.environment.brokers), random.choice(([self.source_owner()], []))
        broker.kill()
        for worker in workers:
            worker.kill()
        time.sleep(random.uniform(0, 8))
        broker.start()
        start_all(workers)
        source = random.choice(self.sources)
        source.config["batch.size"] = str(random.randrange(1, 2000))
        random.choice(self.workers).call("PUT", f"/connectors/{source.name}/config", source.config)

    def inject_faults(self) -> str:
        for topic in TOPICS:
            self.environment.observer.create(topic)
        start_all(self.workers)
        connectors: list[Source | Sink] = [*self.sources, *self.sinks]
        for connector in connectors:
            random.choice(self.workers).call("PUT", f"/connectors/{connector.name}/config", connector.config)
        faults = [
            self.kill_worker,
            self.pause_worker_beyond_its_session,
            self.stop_worker,
            self.kill_and_restart_workers,
            self.kill_broker,
        ]
        count, deadline = 0, time.monotonic() + self.seconds
        with appending(self.sources, LINES_PER_SECOND), open(self.environment.directory / "faults.log", "w") as log:
            while count == 0 or time.monotonic() < deadline:
                for fault in random.sample(faults, len(faults)):
                    self.catch_up()
                    print(time.strftime("%FT%TZ", time.gmtime()), fault.__name__, file=log, flush=True)
                    fault()
                    count += 1
        self.catch_up()
        stop_all(self.workers)
        failovers = sorted(self.failovers.items())
        times = (f"{number.name} {statistics.median(all):.1f} and {max(all):.1f}" for number, all in failovers)
        return f"{count} faults; median and maximum seconds until the tasks had moved: {', '.join(times)}"

    def count_lines(self) -> str:
        observer, repeated, aborted, repeated_by_sinks = self.environment.observer, 0, 0, 0
        for sink in self.sinks:
            sources = [source for source in self.sources if source.topic == sink.topic]
            observer.await_stable(sink.topic)
            committed = observer.read(sink.topic, COMMITTED)
            repeated += expect_lines(sink.topic, sources, committed, self.exactly_once)
            aborted += len(observer.read(sink.topic, UNCOMMITTED)) - len(committed)
            sink.read()
            expect_lines(sink.path.name, sources, sink.lines.elements(), exactly_once=False)
            repeated_by_sinks += sink.lines.total() - len(committed)
        lines = sum(source.count for source in self.sources)
        return f"{lines} lines; sources repeated {repeated} and aborted {aborted}; sinks repeated {repeated_by_sinks}"


@pytest.mark.parametrize("variant", variants("faults", "faults-exactly-once"))
def test_tasks_recover_and_no_line_is_lost(variant: str) -> None:
    with running(variant, brokers=3) as environment:
        scenario = Scenario(environment, "exactly-once" in variant, float(os.environ.get("FAULT_SECONDS", "0")))
        print(scenario.inject_faults())
        print(scenario.count_lines())
