"""Runs Kafka's Java clients with default settings. Each load has a new JVM."""

import base64
import functools
import os
import re
from pathlib import Path

import harness

from benches.common import BenchmarkError, Figures
from benches.common.client import Topic
from benches.common.protocol import KIB
from benches.common.usage import Usage

#: The heap and the collector are those of kafka-producer-perf-test.sh. The locale decides the format of its numbers.
JVM = ("-Xmx512M", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Duser.language=en")
PAYLOADS = 1000
TIMEOUT = 3600
#: The tool's progress lines start in the same way, but only its summary has percentiles.
SUMMARY = re.compile(r"^(\d+) records sent, ([\d.]+) records/sec .* 99\.9th", re.MULTILINE)
LATENCIES = re.compile(r"^records (\d+) p50 (\S+) p99 (\S+)$", re.MULTILINE)


class JavaClients:
    def __init__(self, libraries: Path, directory: Path) -> None:
        self.libraries = libraries
        self.directory = directory
        # With --record-size, the tool would spend much of its time on drawing random bytes.
        self.payloads = directory / "payloads"
        self.payloads.write_bytes(b"\n".join(base64.b64encode(os.urandom(KIB * 3 // 4)) for _ in range(PAYLOADS)))

    @functools.cached_property
    def classes(self) -> Path:
        classes = self.directory / "classes"
        options = ["-proc:none", "-cp", f"{self.libraries}/*", "-d", classes]
        harness.run("javac", *options, *Path(__file__).parent.glob("*.java"))
        return classes

    def produce(self, topic: Topic, size: float) -> Figures:
        """Sends `size` bytes of 1 KiB values with ProducerPerformance, as fast as it can."""
        records = max(1, round(size / KIB))
        before = Usage.of(topic.cluster)
        summary = run_client(
            topic, [self.libraries], SUMMARY, "org.apache.kafka.tools.ProducerPerformance", "--topic", topic.name,
            "--bootstrap-server", bootstrap(topic), "--num-records", records, "--throughput", -1,
            "--payload-file", self.payloads,
        )
        figures = before.figures_until_now(topic.cluster, records * KIB)
        if int(summary[1]) != records:
            raise BenchmarkError(f"only {summary[1]} of {records} records were acknowledged")
        topic.records += records
        topic.verify()
        # The tool's own "MB/sec" is in MiB.
        return {"rate": float(summary[2]) * KIB / 1e6} | figures

    def latency(self, topic: Topic, megabytes_per_second: float, seconds: float) -> Figures:
        """Measures from producer to consumer for `seconds`, after a warm-up of the same length."""
        rate = max(1, round(megabytes_per_second * 1e6 / KIB))
        arguments = [bootstrap(topic), topic.name, rate, max(1, round(rate * seconds))]
        result = run_client(topic, [self.classes, self.libraries], LATENCIES, "Latency", *arguments)
        topic.records += int(result[1])
        topic.verify()
        return {"p50": float(result[2]), "p99": float(result[3])}


def run_client(topic: Topic, classpath: list[Path], result: re.Pattern[str], *arguments: object) -> re.Match[str]:
    """Fails as soon as a broker exits, because a producer would wait a minute for each remaining record."""
    with harness.Program(*harness.java(*classpath, options=JVM), *arguments) as client:
        def has_ended() -> bool:
            for broker in topic.cluster.brokers:
                broker.assert_running()
            return client.process is not None and client.process.poll() is not None

        harness.wait_until(has_ended, str(arguments[0]), TIMEOUT)
        if client.wait() or not (found := result.search(client.log())):
            raise BenchmarkError(f"{arguments[0]} failed; see its log above")
        return found


def bootstrap(topic: Topic) -> str:
    return ",".join(broker.address for broker in topic.cluster.brokers)
