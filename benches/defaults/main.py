"""Compares tidelog builds and Apache Kafka under default client settings. benches/README.md gives the method."""

import argparse
import contextlib
import subprocess
import sys
import tempfile
from pathlib import Path

import harness

from benches.common import BenchmarkError
from benches.common.arguments import pair, within
from benches.common.client import delete_topics
from benches.common.cluster import NULL_SINK, Cluster, System, named_systems, raise_open_file_limit
from benches.common.report import KAFKA, SINK, Recorder

from .java_clients import JavaClients
from .sections import GROUPS, Section, settle_jit, warm_up
from .tables import tables

SECTIONS = [name for group in GROUPS.values() for name in group]
#: The names of the systems that each selected section measures.
Plan = dict[str, list[str]]


def partition_counts(text: str) -> list[float]:
    return [within(1, 1000)(it) for it in text.split(",")]


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("builds", nargs="+", type=pair, metavar="NAME=EXECUTABLE", help="measure these tidelog builds")
    add("--baseline", default="old", metavar="NAME", help="compare the other builds with this one, if it is there")
    add("--kafka", type=Path, metavar="DIR", help=f"also measure Apache Kafka from these jars, under the name {KAFKA}")
    add("--java", type=Path, metavar="DIR", help="take the clients from these jars; otherwise from --kafka or Maven")
    add("--sections", default=",".join(SECTIONS), help="run these sections")
    add("--only", type=pair, action="append", default=[], metavar="SECTION=NAME,...",
        help=f"choose the systems of a section; `one` also has the system '{SINK}'")
    add("--config", type=pair, action="append", default=[], metavar="NAME=KEY=VALUE", help="set a broker setting")
    add("--rounds", type=within(1, 100), default=1, help="repeat each measurement")
    add("--gb", type=within(0.001, 1000), default=1.0, help="write this many GB in the largest loads; scales the rest")
    add("--warm-up-gb", type=within(0.0, 1000), default=0.5, help="first write this many GB, scaled in the same way")
    add("--warm-up-rounds", type=within(1, 1000), default=20, help="end Kafka's warm-up after this many rounds")
    add("--partitions", type=partition_counts, metavar="N,...",
        help="replace 1,6,100,1000 in `one` and 1,6,100 in `three`")
    add("--connections", type=within(1, 10_000), default=1000, help="open this many connections in `connections`")
    add("--seconds", type=within(0.1, 600), default=10.0,
        help="measure `latency` and `follow` for this long and `connections` for half as long, after an equal warm-up")
    add("--rate", type=within(0.01, 1000), metavar="MB/S",
        help="measure `latency` at this rate; otherwise at half of Kafka's highest rate in `three`")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    add("--json", type=Path, metavar="FILE", help="rewrite this file with all results after each measurement")
    return parser.parse_args()


def all_systems(options: argparse.Namespace) -> list[System]:
    if KAFKA in dict(options.builds):
        raise BenchmarkError(f"a build cannot have the name {KAFKA!r}")
    if options.java and not options.java.exists():
        raise BenchmarkError(f"{options.java} does not exist")
    return [*named_systems(options.builds, options.config, options.kafka), NULL_SINK]


def make_plan(options: argparse.Namespace, names: list[str]) -> Plan:
    selected = options.sections.split(",")
    only = {section: chosen.split(",") for section, chosen in options.only}
    if unknown := {*selected, *only} - set(SECTIONS):
        raise BenchmarkError(f"unknown section {unknown.pop()!r}; choose from {', '.join(SECTIONS)}")
    plan = {}
    for section in selected:
        available = [it for it in names if it != SINK or section == "one"]
        if unknown := set(only.get(section, [])) - set(available):
            raise BenchmarkError(f"`{section}` has no system {unknown.pop()!r}; choose from {', '.join(available)}")
        plan[section] = [it for it in available if it in only.get(section, available)]
    if "latency" in plan and not options.rate and KAFKA not in plan.get("three", []):
        raise BenchmarkError("`latency` needs Kafka's rate in `three`; pass --rate, or leave it out of --sections")
    return plan


class Run(Recorder):
    def __init__(self, options: argparse.Namespace, systems: list[System], plan: Plan, directory: Path) -> None:
        super().__init__([it.name for it in systems], options.json, sys.stdout)
        self.options = options
        self.systems = systems
        self.plan = plan
        self.directory = directory
        self.java = JavaClients(options.java or options.kafka or harness.jars("tools.xml"), directory)

    def start(self, clusters: list[Cluster]) -> None:
        topics = []
        # Kafka comes first, so that its JIT compiler can finish while the others warm up.
        for cluster in sorted(clusters, key=lambda it: it.system.kind != "kafka"):
            cluster.start()
            if self.options.warm_up_gb and cluster.system.kind == "kafka":
                for line in settle_jit(self.java, cluster, self.options.warm_up_gb, self.options.warm_up_rounds):
                    self.report(f"{KAFKA}: {line}")
            elif self.options.warm_up_gb and cluster.system.kind == "tidelog":
                topics.append(warm_up(self.java, cluster, self.options.warm_up_gb))
            self.report(f"{cluster.system.name} is ready, with the process ids {' '.join(map(str, cluster.pids))}")
        delete_topics(topics)

    def run_group(self, brokers: int) -> None:
        """Runs the selected sections with this many brokers. A failure ends them, because they share the clusters."""
        sections = [name for name in GROUPS[brokers] if name in self.plan]
        systems = [it for it in self.systems if any(it.name in self.plan[name] for name in sections)]
        with contextlib.ExitStack() as stack:
            running = [stack.enter_context(contextlib.closing(Cluster(it, self.directory, brokers))) for it in systems]
            step = f"The start of {brokers} broker{'s' * (brokers > 1)}"
            try:
                self.start(running)
                for name in sections:
                    step = f"The section `{name}`"
                    clusters = [it for it in running if it.system.name in self.plan[name]]
                    section = Section(name, self.options, self.java, running, clusters, self.results, self.record)
                    GROUPS[brokers][name](section)
            except (AssertionError, BenchmarkError, OSError, subprocess.TimeoutExpired) as error:
                self.fail(f"{step} failed: {error}", {it.system.name: it.log() for it in running})


def main(parser: argparse.ArgumentParser) -> int:
    options = parse_arguments(parser)
    systems = all_systems(options)
    plan = make_plan(options, [it.name for it in systems])
    raise_open_file_limit()
    with tempfile.TemporaryDirectory(prefix="tidelog-defaults-", dir=options.dir) as directory:
        run = Run(options, systems, plan, Path(directory).absolute())
        for brokers in GROUPS:
            run.run_group(brokers)
    print("\n" + tables(run.results, options.baseline))
    return 1 if run.results["failures"] else 0
