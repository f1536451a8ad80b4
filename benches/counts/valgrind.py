"""Runs the brokers of a cluster under callgrind or DHAT, and reads the counts from the files that these write."""

import collections
import json
import re
import tempfile
from collections.abc import Sequence
from pathlib import Path

import harness

from benches.common import BenchmarkError
from benches.common.cluster import Cluster, System

CALLGRIND = ("--tool=callgrind", "--callgrind-out-file=callgrind", "--instr-atstart=no", "--collect-systime=yes",
             "--separate-threads=yes", "--separate-recs=1", "--compress-strings=no", "--dump-line=no")
DHAT = ("--tool=dhat", "--dhat-out-file=dhat", "--mode=copy", "--num-callers=4", "--read-inline-info=no", "--vgdb=no")
#: callgrind counts each byte of `rep movsb` and `rep stosb` as an instruction, so glibc must use vector loops.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{it}_threshold={1 << 40}" for it in ("movsb", "stosb"))
ALLOCATIONS = re.compile(r"^cfn=(?:malloc|calloc|realloc|posix_memalign)\ncalls=(\d+)", re.MULTILINE)
#: These are system calls only under valgrind, which hides the vDSO.
CLOCK_READS = re.compile(r"^cfn=(?:__)?clock_gettime(?:@.*)?\ncalls=(\d+)", re.MULTILINE)
#: Instructions and system calls. callgrind leaves out trailing zeros.
TOTALS = re.compile(r"^totals: (\d+) ?(\d*)", re.MULTILINE)
#: The instructions of the calls that run the driver, on any thread.
DRIVER = re.compile(r"^cfn=tidelog_server::driver::Driver::handle\ncalls=.*\n\S+ (\d+)", re.MULTILINE)


class Broker(harness.Broker):
    tool: Sequence[str] = ()

    def command(self) -> Sequence[object]:
        # valgrind runs one thread at a time. Without fair scheduling, a busy thread can starve the others.
        return ["valgrind", "--quiet", "--fair-sched=yes", f"--vgdb-prefix={self.directory}/vgdb", *self.tool,
                *super().command()]


class ValgrindCluster(Cluster):
    def __init__(self, system: System, parent: Path, size: int, tool: Sequence[str]) -> None:
        self.tool = tool
        super().__init__(system, parent, size)

    def create_broker(self) -> Broker:
        settings = dict(setting.split("=", 1) for setting in self.system.settings)
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        broker = Broker("--auto-create=false", settings=settings, program=self.system.path, directory=directory)
        broker.tool = self.tool
        broker.environment["GLIBC_TUNABLES"] = TUNABLES
        return broker

    def monitor(self, *command: str) -> None:
        """Sends a command to the valgrind of each broker."""
        for broker, pid in zip(self.brokers, self.pids):
            harness.run("vgdb", f"--vgdb-prefix={broker.directory}/vgdb", f"--pid={pid}", *command)

    def callgrind_counts(self) -> collections.Counter[str]:
        """Returns the counts since the instrumentation was turned on, summed over the brokers."""
        self.monitor("dump")
        counts: collections.Counter[str] = collections.Counter()
        for broker in self.brokers:
            for file in broker.directory.glob("callgrind.1-*"):
                text = file.read_text()
                if not (totals := TOTALS.search(text)):
                    raise BenchmarkError(f"{file} has no totals")
                counts["instructions"] += int(totals[1])
                counts["driver"] += sum(map(int, DRIVER.findall(text)))
                counts["calls"] += int(totals[2] or 0) - sum(map(int, CLOCK_READS.findall(text)))
                counts["allocations"] += sum(map(int, ALLOCATIONS.findall(text)))
        return counts

    def copied_bytes(self) -> int:
        """Stops the brokers, because DHAT writes its file only then. Returns the bytes copied since their start."""
        harness.stop_all(self.brokers)
        profiles = (json.loads((broker.directory / "dhat").read_text()) for broker in self.brokers)
        return sum(point["tb"] for profile in profiles for point in profile["pps"])
