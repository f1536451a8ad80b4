"""The balancer rebuilds the replicas of a dead broker, so that the records survive the loss of a second one."""

import json

import pytest
from harness import Broker, Cluster, wait_until

from .load import moves, replicas


@pytest.mark.quick
def test_replicas_of_a_dead_broker_are_rebuilt() -> None:
    settings = {"broker.session.timeout.ms": 2000, "tidelog.election.timeout.ms": 400}
    with Cluster(5, lambda: Broker(settings=settings)) as cluster:
        node = cluster.nodes[1]
        node.cli("topic", "create", "orders", "--replication-factor=3")
        first, second, last = replicas(node, "orders")[0]
        node = cluster.nodes[last]
        node.produce("orders", ["before"])
        # The machine's own disk may be past the default limit.
        node.cli("partition", "balancer", "--heal-delay=1", "--disk-max-percent=100")

        def delays() -> tuple[str, int | None]:
            balancer = json.loads(node.cli("partition", "balancer", "--json"))
            return balancer["configs"]["tidelog.balancer.heal.delay.ms"], balancer["heal_delay_ms"]

        # The controller's first status may still be on its way to this broker.
        wait_until(lambda: delays() == ("1000", 1000), "the healing delay")

        node.cli("cluster", "config", "set", "leader.replication.throttled.rate=9000000", f"--broker={second}")
        cluster_limit, own_limit, balancer_limit = node.cli("partition", "throttle", "--off").splitlines()
        assert cluster_limit == "sending: no limit; receiving: no limit"
        assert own_limit.startswith(f"except sending on broker {second}: 9000000 bytes per second")
        assert balancer_limit == "automatic moves: at most 50000000 bytes per second"

        cluster.nodes[first].kill()
        wait_until(lambda: first not in replicas(node, "orders")[0] and not moves(node), "the new replica")
        cluster.nodes[second].kill()
        node.produce("orders", ["after"])
        assert [message.value() for message in node.consume("orders", 2)] == [b"before", b"after"]
