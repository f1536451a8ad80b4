"""Compares the storage of tidelog builds and Apache Kafka on one disk. benches/README.md gives the method."""

import argparse
import contextlib
import functools
import sys
import tempfile
from pathlib import Path

from benches.common import BenchmarkError, disk
from benches.common.arguments import pair, within
from benches.common.cluster import System, named_systems
from benches.common.report import KAFKA, Recorder, Results

from .report import tables
from .sections import SECTIONS, Section


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("builds", nargs="+", type=pair, metavar="NAME=EXECUTABLE", help="compare the first build with the others")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka from these jars, under the name Kafka")
    add("--sections", default="one,three,replay,lag,latency,scale", help="run these sections, or `custom`")
    add("--only", type=pair, action="append", default=[], metavar="SECTION=NAME,...",
        help="choose the systems of a section; otherwise `scale` measures the first, and the others measure all")
    add("--config", type=pair, action="append", default=[], metavar="NAME=KEY=VALUE", help="set a broker setting")
    add("--gb", type=within(0.01, 1000), default=1.0, help="write this many GB per measurement; scales all sizes")
    add("--rounds", type=within(1, 100), default=2,
        help="repeat the loads of `one`, `three` and `custom`, and the read of all partitions in `replay`")
    add("--replay-kib", type=lambda text: [within(1, 1024)(it) for it in text.split(",")], default="256,1024,128,16",
        metavar="KIB,...", help="send batches of these sizes in `replay`")
    add("--seconds", type=within(0.1, 600), default=1.5, help="measure latency in slices of this length")
    add("--writeback-mib", type=within(0, 100_000), default=64,
        help="sync in the background whenever Kafka has written this much; 0 leaves writeback to the kernel")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    add("--loop", action="store_true", help="use a new ext4 file system on a loop device in --dir; needs root")
    add("--json", type=Path, metavar="FILE", help="rewrite this file with all results after each measurement")
    add = parser.add_argument_group("the load of --sections custom").add_argument
    add("--brokers", type=int, choices=(1, 3), default=1, help="replicate to this many brokers")
    add("--partitions", type=within(1, 1000), default=6, help="write to this many partitions")
    add("--retention-mib", type=within(0, 1_000_000), default=0,
        help="keep this much of each partition, and delete the rest during the load; 0 keeps everything")
    add("--batch-kib", type=within(1, 1024), default=1024, help="send batches of this size")
    add("--record-bytes", type=within(1, 1_000_000), default=1024, help="send values of this size")
    add("--producers", type=within(1, 64), default=1, help="run this many producers")
    add("--consumer", action="store_true", help="read during the writes; needs --brokers 1")
    add("--librdkafka", action="store_true", help="use one librdkafka producer, and ignore the last four options")
    return parser.parse_args()


def plan(options: argparse.Namespace) -> dict[str, list[System]]:
    """Validates the options, and returns the systems of each selected section."""
    systems = named_systems(options.builds, options.config, options.kafka, options.writeback_mib << 20)
    names, sections = [it.name for it in systems], options.sections.split(",")
    only = {"scale": names[:1]} | {section: chosen.split(",") for section, chosen in options.only}
    if unknown := {*sections, *only} - SECTIONS.keys():
        raise BenchmarkError(f"unknown section {unknown.pop()!r}; choose from {', '.join(SECTIONS)}")
    if unknown := set().union(*only.values()) - set(names):
        raise BenchmarkError(f"unknown system {unknown.pop()!r}; choose from {', '.join(names)}")
    if options.consumer and options.brokers > 1:
        raise BenchmarkError("--consumer needs --brokers 1")
    return {section: [it for it in systems if it.name in only.get(section, names)] for section in sections}


def run(options: argparse.Namespace, sections: dict[str, list[System]], directory: Path) -> Results:
    names = [name for name, _ in options.builds] + [KAFKA] * bool(options.kafka)
    recorder = Recorder(names, options.json, sys.stderr)
    recorder.results["machine"] += f", {'a' if options.loop else 'no'} loop device"
    for name, systems in sections.items():
        with contextlib.ExitStack() as stack:
            section = Section(options, systems, directory, stack, functools.partial(recorder.record, name))
            try:
                SECTIONS[name](section)
            except (AssertionError, BenchmarkError, OSError) as error:
                logs = {it.system.name: it.log() for it in section.clusters}
                recorder.fail(f"The section `{name}` failed: {error}", logs)
    return recorder.results


def main(parser: argparse.ArgumentParser) -> int:
    options = parse_arguments(parser)
    sections = plan(options)
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidelog-storage-", dir=options.dir)))
        if options.loop:
            directory = stack.enter_context(disk.loop_file_system(directory, int(max(options.gb, 1) * 24e9)))
        results = run(options, sections, directory)
    print(tables(results))
    return 1 if results["failures"] else 0
