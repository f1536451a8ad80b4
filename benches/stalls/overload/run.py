"""Runs the parts on one system. A system that fails ends its run, and keeps the figures that were measured so far."""

import argparse
import asyncio
import contextlib
import functools
import math
import subprocess
import time
from collections.abc import AsyncIterator, Collection
from concurrent.futures import ThreadPoolExecutor

from harness import Proxy, Server, SqlServer

from benches.common import BenchmarkError, Figures
from benches.common.cluster import Cluster, System
from benches.common.protocol import MIB
from benches.common.report import Recorder

from . import apis, costs, steady
from .client import Client
from .load import Plan, Tally, retry
from .mix import PROXY_CONSUMERS, Mix, Start
from .topics import Admin, Partition, tenants
from .watch import Watch

BROKERS = 3
#: The harness reports a process that does not start with an assertion.
FAILURES = (BenchmarkError, OSError, AssertionError, subprocess.SubprocessError)
#: A process is killed at this multiple of the budget.
MEMORY_CAP = 4
LEADER_NOT_AVAILABLE = 5
MIX = "All loads at once"


def p99(ordered: list[float]) -> float:
    return ordered[math.ceil(0.99 * len(ordered)) - 1]


class Run:
    """The measurements of one system."""

    def __init__(self, cluster: Cluster, options: argparse.Namespace, recorder: Recorder) -> None:
        self.cluster = cluster
        self.options = options
        self.recorder = recorder
        self.bootstrap = ",".join(it.address for it in cluster.brokers)
        self.admin = Admin(cluster.ports, options.replicas, options.timeout)
        self.watch = Watch(cluster, MEMORY_CAP * options.memory_mib * MIB)
        self.cleanup = contextlib.ExitStack()
        self.producer: steady.SteadyProducer | None = None
        self.warmed_up = 0.0
        #: What the run is doing, for the report of a failure.
        self.step = "the start"
        self.summary: Figures = {}
        #: The figures and the period of each load.
        self.rows: dict[str, Figures] = {}
        self.periods: dict[str, steady.Period] = {}
        self.failures: list[str] = []
        self.problems: list[str] = []

    def begin(self, step: str) -> None:
        self.step = step
        self.recorder.report(f"{self.cluster.system.name}: {step}")

    async def measure_costs(self) -> None:
        options = self.options
        if "listing" in options.only:
            self.begin("the CPU time of a listing")
            cpu = await costs.listings(self.cluster, self.admin, options.listed, options.cpu_seconds)
            for shape, seconds in cpu.items():
                self.summary[f"CPU for a listing of {options.listed} partitions in {shape}, µs"] = 1e6 * seconds
        if "creation" in options.only:
            both = []
            for size in (options.partitions // 10, options.partitions):
                self.begin(f"growing to {size:,} partitions")
                await self.admin.grow(size)
                self.begin("the CPU time of a new topic")
                both.append(await costs.creation_cpu(self.cluster, self.admin, options.created, options.cpu_seconds))
                self.summary[f"CPU to create a topic beside {self.admin.size:,}, ms"] = 1000 * both[-1]
            if both[0]:
                self.summary["Ratio of the two"] = both[1] / both[0]

    async def client_partitions(self) -> list[Partition]:
        """Returns the clients' partitions, once each broker responds and knows their leaders."""
        names = tenants(min(self.options.clients, self.admin.size))
        for port in self.cluster.ports[1:]:
            await self.admin.partitions(names[:1], port)
        return await self.admin.partitions(names)

    @contextlib.asynccontextmanager
    async def period(self, name: str) -> AsyncIterator[None]:
        """A load lasts until all brokers respond again, because they may still work on abandoned requests."""
        self.watch.recent_peak = 0
        started = time.monotonic()
        own_cpu = time.process_time()
        try:
            yield
            await self.client_partitions()
        finally:
            self.periods[name] = (started, time.monotonic())
            self.watch.inspect()
            self.rows[name] = {"s": time.monotonic() - started, "own CPU": time.process_time() - own_cpu,
                               "MiB": self.watch.recent_peak / MIB}

    def check(self, name: str, tally: Tally, expected: Collection[int] = ()) -> None:
        self.rows[name] = self.rows.get(name, {}) | tally.check(expected)
        self.problems += [f"{name}: {count} {problem}" for problem, count in tally.problems.items()]

    async def load_api(self, api: str, clients: list[Client]) -> None:
        options = self.options
        partitions = await self.client_partitions()
        shared: dict[int, bytes] = {}

        async def prepare(client: Client) -> tuple[Client, Plan]:
            plan = await apis.LOADS[api](apis.Context(api, client, partitions, shared))
            await client.connect(plan.port)
            return client, plan

        tally = Tally()
        preparing = (retry(functools.partial(prepare, it)) for it in clients)
        plans = await tally.run(preparing, options.timeout / 2, "the preparation")
        async with self.period(api):
            end = time.monotonic() + options.seconds
            sending = (tally.follow(client, api, plan, end, options.interval) for client, plan in plans)
            await tally.run(sending, options.seconds + options.grace, "the load")
        self.check(api, tally)

    async def start_service[T: Server](self, name: str, server: T) -> T:
        server.start_timeout = self.options.timeout
        self.cleanup.callback(server.kill)
        self.watch.servers[name] = server
        await asyncio.to_thread(server.start)
        return server

    async def prepare_mix(self) -> dict[str, Start]:
        mix = Mix(self.admin, self.options)
        program = self.options.tidelog[0]
        settings = {} if program in self.options.no_budget else {"tidelog.memory.bytes": self.options.memory_mib * MIB}
        proxy = Proxy(self.bootstrap, settings=settings)
        sql = SqlServer(self.bootstrap, settings)
        proxy.program = sql.program = str(program.absolute())
        return {
            "proxy consumers": await mix.proxy_consumers(await self.start_service("REST proxy", proxy)),
            "SQL backlog": await mix.sql_backlog(await self.start_service("SQL server", sql)),
            "short-lived producers": await mix.short_lived_producers(),
            "topic changes": await mix.topic_changes(),
            "slow uploads": await mix.slow_uploads(),
            "configs": await mix.configs(),
            "listings": await mix.listings(),
            "missing topics": await mix.missing_topics(),
        }

    async def load_mix(self, starts: dict[str, Start]) -> None:
        tallies = {name: Tally() for name in starts}
        seconds = self.options.mix_seconds
        async with self.period(MIX):
            end = time.monotonic() + seconds
            loads = (it.run(starts[name](it, end), seconds + self.options.grace, "the load")
                     for name, it in tallies.items())
            await asyncio.gather(asyncio.sleep(seconds), *loads)
        for name, tally in tallies.items():
            # A listing also has the topics that other loads have just created.
            self.check(f"{MIX}: {name}", tally, [LEADER_NOT_AVAILABLE] if name == "listings" else [])

    async def measure_loads(self) -> None:
        options = self.options
        self.begin(f"growing to {options.partitions:,} partitions")
        await self.admin.grow(options.partitions)
        await self.admin.create([steady.TOPIC], steady.PARTITIONS, BROKERS)
        topics = [*tenants(self.admin.size), steady.TOPIC, *await self.admin.create_internal_topics()]
        # The groups that the APIs leave behind may use up the memory for new topics.
        starts = await self.prepare_mix() if "mix" in options.only else {}
        epochs = await self.admin.epochs(topics)
        self.summary["CPU of the idle brokers, cores"] = await costs.idle_rate(self.cluster, options.cpu_seconds / 2)
        producer = steady.SteadyProducer(self.bootstrap, options.rate, options.timeout)
        self.cleanup.callback(producer.close)
        await asyncio.to_thread(producer.start)
        self.producer = producer
        await asyncio.sleep(options.warm_up)
        self.warmed_up = time.monotonic()
        async with self.period("No load"):
            await asyncio.sleep(options.seconds)
        clients = self.admin.new_clients(options.clients)
        for api in apis.LOADS:
            if "apis" in options.only and api in options.apis:
                self.begin(api)
                await self.load_api(api, clients)
        if "apis" in options.only:
            self.summary["Elections during the APIs"] = await self.admin.epochs(topics) - epochs
        if "mix" in options.only:
            self.begin("all loads at once")
            await self.load_mix(starts)
        self.begin("counting the elections")
        self.summary["Elections"] = await self.admin.epochs(topics) - epochs

    async def measure(self) -> None:
        await self.measure_costs()
        if {"apis", "mix"} & {*self.options.only}:
            await self.measure_loads()

    async def supervise(self) -> None:
        """Measures until the end, the exit of a broker, or the time limit."""
        # Each consumer of the proxy blocks a thread.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(PROXY_CONSUMERS))
        work = asyncio.create_task(self.measure())
        tasks = [work, asyncio.create_task(self.watch.processes())]
        tasks += [asyncio.create_task(self.watch.fencing(it)) for it in self.admin.new_clients(BROKERS)]
        try:
            done, _ = await asyncio.wait(tasks, timeout=self.options.time_limit, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            if work not in done:
                raise BenchmarkError("a broker has ended" if done else "the time limit was reached")
        except FAILURES as error:
            self.failures.append(f"The run ended during {self.step}: {error}")
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self.admin.close()
            self.watch.inspect()
            self.summary["Fenced brokers"] = self.watch.fenced_brokers()
            # Ends the requests that threads still wait for.
            for name, server in self.watch.servers.items():
                if name not in self.watch.brokers:
                    server.kill()

    def summarize_producer(self, producer: steady.SteadyProducer) -> None:
        history = producer.finish()
        for name, period in self.periods.items():
            if latencies := history.milliseconds([period]):
                self.rows[name] |= {"p99": p99(latencies), "max": latencies[-1]}
        loads = [name for name in self.periods if name in apis.LOADS]
        for title, names in (("all loads", [*loads, MIX]), ("the APIs", loads), ("all loads at once", [MIX])):
            if latencies := history.milliseconds(self.periods[it] for it in names if it in self.periods):
                self.summary[f"Steady producer's p99 during {title}, ms"] = p99(latencies)
        measured = history.milliseconds([(self.warmed_up, time.monotonic())])
        self.summary["Steady producer's longest wait, ms"] = max(measured, default=0)
        self.summary["Unacknowledged records"] = len(history.latencies) - len(history.acknowledged)
        self.summary["Lost records"] = producer.lost_records(history)

    def summarize_memory(self) -> None:
        peaks = self.watch.peaks
        self.summary["Peak resident memory of a broker, MiB"] = max(peaks.get(it, 0) for it in self.watch.brokers) / MIB
        for name in peaks:
            if name not in self.watch.brokers:
                self.summary[f"Peak resident memory of the {name}, MiB"] = peaks[name] / MIB


def measure(system: System, options: argparse.Namespace, recorder: Recorder) -> Run:
    with contextlib.closing(Cluster(system, options.dir, BROKERS)) as cluster:
        run = Run(cluster, options, recorder)
        with run.cleanup:
            try:
                run.begin("the start")
                cluster.start()
                asyncio.run(run.supervise())
                run.summarize_memory()
                if run.producer:
                    run.begin("checking the steady producer's records")
                    run.summarize_producer(run.producer)
            except FAILURES as error:
                run.failures.append(f"The run ended during {run.step}: {error}")
            run.failures += run.watch.failures()
    return run
