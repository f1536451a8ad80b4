"""Apache Kafka's own tools work with a separate controller, and unregister a broker."""

import contextlib

from harness import Broker, Server, attempt, jars, java, run, start_all


class Controller(Broker):
    """A node with `process.roles=controller`, which has no client port."""

    def command(self) -> list[object]:
        roles = ["--config=process.roles=controller", f"--config=listeners=CONTROLLER://{self.address}"]
        voters = f"--config=controller.quorum.voters=1@{self.address}"
        return [self.program, "node", "--data-dir=data", "--config=node.id=1", *roles, voters]

    def is_ready(self) -> bool:
        return " runs as a controller " in self.log(self.log_start)


def test_quorum_and_cluster_tools() -> None:
    controller = Controller()
    brokers = []
    for node_id in (2, 3):
        settings = {"process.roles": "broker", "controller.quorum.bootstrap.servers": controller.address}
        brokers.append(Broker(settings=settings).with_peer_port(node_id))
    nodes: list[Server] = [controller, *brokers]

    def tool(name: str, *arguments: object) -> list[object]:
        return [*java(jars("tools.xml")), f"org.apache.kafka.tools.{name}", *arguments]

    with contextlib.ExitStack() as stack:
        start_all([stack.push(node) for node in nodes])
        server = f"--bootstrap-server={brokers[0].address}"
        rows = run(*tool("MetadataQuorumCommand", server, "describe", "--replication")).splitlines()[1:]
        states = {row.split()[0]: row.split()[-1] for row in rows}
        assert states == {"1": "Leader", "2": "Observer", "3": "Observer"}

        brokers[0].cli("topic", "create", "both", "--replication-factor=2")
        refused = attempt(*tool("ClusterTool", "unregister", server, "--id=3"))
        assert refused.returncode != 0 and "still has 1 replica" in refused.stdout + refused.stderr, refused
        brokers[0].cli("topic", "delete", "both")
        assert "no longer registered" in run(*tool("ClusterTool", "unregister", server, "--id=3"))
        assert brokers[1].wait() == 0
        rows = run(*tool("ClusterTool", "list-endpoints", server, "--include-fenced-brokers")).splitlines()[1:]
        assert [row.split()[0] for row in rows] == ["2"]
