"""A consumer with a `client.rack` reads committed records from the follower in that rack (KIP-392)."""

import contextlib
import json

from confluent_kafka import Consumer, TopicPartition
from harness import TIMEOUT, Broker, start_all, wait_until
from harness.observer import COMMITTED, Observer


def test_consumer_reads_from_its_rack() -> None:
    founder = Broker("--rack=rack1").with_peer_port(1)
    nodes = {1: founder} | {node: Broker(f"--rack=rack{node}").with_peer_port(node, founder) for node in (2, 3)}
    for node in nodes.values():
        node.settings["transaction.state.log.num.partitions"] = 1
    with contextlib.ExitStack() as stack:
        start_all([stack.push(node) for node in nodes.values()])
        observer = Observer(",".join(node.address for node in nodes.values()))
        topic = observer.create("orders", 1)
        leader = observer.admin.list_topics(topic, TIMEOUT).topics[topic].partitions[0].leader
        follower = leader % 3 + 1
        sources: list[int] = []
        consumer = Consumer(observer.settings({}) | {
            "group.id": "reader",
            "client.rack": f"rack{follower}",
            "isolation.level": COMMITTED,
            "statistics.interval.ms": 100,
            "stats_cb": lambda text: sources.append(json.loads(text)["topics"][topic]["partitions"]["0"]["broker"]),
        })
        stack.callback(consumer.close)
        consumer.assign([TopicPartition(topic, 0, 0)])
        received: list[bytes | None] = []

        def has_received(*expected: bytes) -> bool:
            received.extend(message.value() for message in consumer.consume(100, 0.1) if not message.error())
            assert received == list(expected[: len(received)])
            return len(received) == len(expected)

        producer = observer.producer({"transactional.id": "writer"})
        producer.init_transactions(TIMEOUT)

        def write(value: bytes, commits: bool) -> None:
            producer.begin_transaction()
            producer.produce(topic, value)
            assert producer.flush(TIMEOUT) == 0
            (producer.commit_transaction if commits else producer.abort_transaction)(TIMEOUT)

        wait_until(lambda: has_received() and sources[-1:] == [follower], "the consumer to move to the follower")
        for value, commits in [(b"first", True), (b"aborted", False), (b"second", True)]:
            write(value, commits)
        wait_until(lambda: has_received(b"first", b"second"), "the committed records")
        assert sources[-1] == follower

        nodes[follower].stop()
        write(b"third", True)
        wait_until(lambda: has_received(b"first", b"second", b"third"), "the consumer to return to the leader")
