"""What a broker spends on a consumer that follows many partitions, of which only one gets records."""

import time

import harness

from benches.common import BenchmarkError, Figures
from benches.common.client import Topic

from .java_clients import JVM, TIMEOUT, JavaClients, bootstrap

FOLLOWED_PARTITIONS = 1000
RECORDS_PER_SECOND = 100
PASSES = 3


def follow_topic(topic: Topic, java: JavaClients, seconds: float) -> Figures:
    """Measures for `seconds` with the consumer and then without it, after a warm-up of the same length."""
    records = max(10, round(RECORDS_PER_SECOND * seconds))
    command = harness.java(java.classes, java.libraries, options=JVM)
    with harness.Program(*command, "Follow", bootstrap(topic), topic.name, RECORDS_PER_SECOND, records) as client:
        def clocks_at(line: str) -> tuple[float, float]:
            def is_printed() -> bool:
                for broker in topic.cluster.brokers:
                    broker.assert_running()
                has_ended = client.process is not None and client.process.poll() is not None
                if line in client.log():
                    return True
                if has_ended:
                    raise BenchmarkError("Follow failed; see its log above")
                return False

            harness.wait_until(is_printed, f"the line {line!r}", TIMEOUT)
            return topic.cluster.cpu_seconds(), time.monotonic()

        def cpu_ms_per_second(name: str) -> float:
            cpu_before, started = clocks_at(f"{name} starts")
            cpu, ended = clocks_at(f"{name} ends")
            return 1000 * (cpu - cpu_before) / (ended - started)

        followed = cpu_ms_per_second("followed")
        alone = cpu_ms_per_second("alone")
    topic.records += PASSES * records
    topic.verify()
    return {"follow_cpu": followed, "alone_cpu": alone}
