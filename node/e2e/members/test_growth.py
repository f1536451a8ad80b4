"""A single node grows, the balancer spreads its partitions, and it leaves, while a transactional loop copies a topic."""

import collections
import contextlib
from pathlib import Path

import pytest
from harness import TIDELOG, Broker, Certificates, Settings
from harness.observer import COMMITTED, Observer
from upgrade import RELEASE_0_2, binary_of, previous_binary

from .load import COORDINATORS, SETTINGS, CopyLoop, moves, replicas, status


def secured() -> Settings:
    certificates = Certificates()
    return {
        "tidelog.peer.tls": "required",
        "tidelog.peer.principals": "User:CN=server",
        "ssl.keystore.location": certificates["server.pem"],
        "ssl.truststore.location": certificates["ca.crt"],
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }


def is_balanced(node: Broker, size: int) -> bool:
    held = collections.Counter(it for topic in ("input", "output") for brokers in replicas(node, topic) for it in brokers)
    has_grown = all(len(brokers) == 3 for topic in COORDINATORS for brokers in replicas(node, topic))
    return len(held) == size and max(held.values()) - min(held.values()) <= 1 and has_grown and not moves(node)


@pytest.mark.parametrize(
    "case", [pytest.param("small", marks=pytest.mark.quick), "secured", "upgraded", "upgraded_from_0_2"]
)
def test_founder_leaves(case: str) -> None:
    """In the last two cases, a release creates the cluster. PREVIOUS_TIDELOG may name the previous one's binary."""
    size = 4 if case == "small" else 5
    settings = {**SETTINGS, **({} if case == "small" else secured())}
    creator = Path(TIDELOG)
    if case.startswith("upgraded"):
        creator = previous_binary() if case == "upgraded" else binary_of(RELEASE_0_2)
    founder = Broker("--rack=rack1", settings=settings, program=creator)
    with contextlib.ExitStack() as stack:
        stack.enter_context(founder)
        observer = Observer(founder.address)
        for topic in ("input", "output"):
            observer.create(topic)
        loop = CopyLoop(observer)
        stack.callback(loop.consumer.close)
        loop.run_until("the first transaction", lambda: loop.copied)

        founder.stop()
        founder.program = TIDELOG
        founder.with_peer_port(1).start()
        founder.cli("cluster", "upgrade")
        # The disk of the machine that runs this test may be nearly full.
        founder.cli("partition", "balancer", "on", "--delay=0", "--disk-max-percent=100")
        others = [
            Broker(f"--rack=rack{node_id % 3}", settings=settings).with_peer_port(node_id, founder)
            for node_id in range(2, size + 1)
        ]
        for node in others:
            stack.push(node).spawn()
        loop.run_until("the new brokers", lambda: all(node.is_ready() for node in others))
        loop.run_until("the balancer", lambda: is_balanced(founder, size))
        assert {"input", "output"} <= set(status(founder)["single_replica_topics"])

        # librdkafka hangs if a broker leaves while a producer still takes it for the group's coordinator (its issue
        # 5511). So that coordinator moves first, and a transaction finds the new one.
        founder.cli("partition", "move", "__consumer_offsets", "--to=2,3,4")
        loop.run_until("the move", lambda: not any(1 in it for it in replicas(founder, "__consumer_offsets")))
        written = len(loop.written)
        loop.run_until("a transaction with the new coordinator", lambda: loop.copied > written)

        founder.cli("cluster", "decommission", 1)
        loop.run_until("the founder to stop", lambda: founder.process and founder.process.poll() is not None)
        assert founder.wait() == 0
        nodes = status(others[0])["nodes"]
        assert [node["node"] for node in nodes] == [node.node_id for node in others]
        assert sum(node["voter"] for node in nodes) == 3
        for brokers in replicas(others[0], "__transaction_state"):
            assert len({broker % 3 for broker in brokers}) == 3, f"{brokers} are not in three racks"

        observer = Observer(others[0].address)
        loop.assert_copied_once(observer)
        assert observer.committed_offset("copier", "input", COMMITTED) == observer.ends("input", COMMITTED)[0]
        for node in others:
            node.assert_healthy()
