"""The RabbitMQ source against a real server."""

import json
from decimal import Decimal

import pytest
from harness import DEAD_LETTERS, wait_until
from queues import ON_AS_JSON, consume_all, dead_letter_reasons, numbered, rabbit_source, values, wait_for_progress


def start(rabbitmq, worker, queue, *settings):
    worker.create("source", rabbit_source(rabbitmq, queue, *settings))
    wait_until(lambda: rabbitmq.counts(queue)[1], "the consumer")


def test_properties_are_optional_and_may_be_binary(rabbitmq, broker, worker):
    queue = rabbitmq.declare()
    rabbitmq.publish(queue, [b""])
    table = {"raw": b"\xff", "none": None, "price": Decimal("1.5"), "nested": {"list": [1, "a", True, 2**40]}}
    rabbitmq.publish(queue, [b"\0" * 300_000], message_id="m1", correlation_id=b"\xfe", timestamp=7, headers=table)
    start(rabbitmq, worker, queue)
    bare, full = broker.consume("in", 2)
    assert (bare.key(), bare.value(), dict(bare.headers())["rabbitmq.content.type"]) == (None, b"", None)
    assert (full.key(), full.value()) == (b"m1", b"\0" * 300_000)
    headers = {name.removeprefix("rabbitmq."): value for name, value in full.headers()}
    expected = {"correlation.id": b"\xfe", "timestamp": b"7", "routing.key": queue.encode(), "redeliver": b"false"}
    expected |= {"header.raw": b"\xff", "header.none": None, "header.price": b"1.5"}
    assert headers.items() >= expected.items()
    assert json.loads(headers["header.nested"]) == table["nested"]


def test_tasks_share_queues_and_acknowledge_every_message(rabbitmq, broker, worker):
    classic, quorum = rabbitmq.declare(), rabbitmq.declare({"x-queue-type": "quorum"})
    settings = {"tasks.max": 3, "rabbitmq.queue.topic.map": json.dumps({quorum: "other"})}
    worker.create("source", rabbit_source(rabbitmq, f"{classic},{quorum}", settings, {"rabbitmq.prefetch.count": 50}))
    for queue, topic in ((classic, "in"), (quorum, "other")):
        wait_until(lambda queue=queue: rabbitmq.counts(queue) == (0, 3))
        rabbitmq.publish(queue, numbered(1000))
        assert sorted(values(broker.consume(topic, 1000)), key=int) == numbered(1000)
    worker.stop()
    wait_until(lambda: rabbitmq.counts(classic) == rabbitmq.counts(quorum) == (0, 0), "empty queues")


@pytest.mark.parametrize("victim", ["worker", "rabbitmq"])
def test_delivered_messages_survive_kills_until_they_are_in_kafka(rabbitmq, broker, worker, victim, request):
    queue = rabbitmq.declare()
    start(rabbitmq, worker, queue)
    rabbitmq.publish(queue, numbered(500), delivery_mode=2)
    broker.consume("in", 500)
    broker.kill()
    rabbitmq.publish(queue, numbered(500, 3000), delivery_mode=2)
    wait_until(lambda: rabbitmq.counts(queue)[0] <= 2000, "deliveries")
    request.getfixturevalue(victim).kill()
    broker.start()
    request.getfixturevalue(victim).start()
    assert len(consume_all(broker, numbered(3000))) <= 4000


def test_cancelled_consumer_resumes_when_its_queue_is_back(rabbitmq, broker, worker):
    queue = rabbitmq.declare()
    start(rabbitmq, worker, queue)
    with rabbitmq.channel() as channel:
        channel.queue_delete(queue)
    worker.wait_for_trace("source", f"no queue '{queue}'")
    assert "cancelled the consumer" in worker.log()
    rabbitmq.publish(rabbitmq.declare(name=queue), [b"back"])
    consume_all(broker, [b"back"])


def test_consumer_timeout_during_a_broker_outage_loses_nothing(rabbitmq, broker, worker):
    queue = rabbitmq.declare()
    rabbitmq.configure(consumer_timeout=5000, channel_tick_interval=500)
    # The timeout is reached only if the heartbeats go on during the outage.
    start(rabbitmq, worker, queue, {"rabbitmq.requested.heartbeat.seconds": 2})
    rabbitmq.configure(consumer_timeout=1_800_000)
    broker.kill()
    rabbitmq.publish(queue, numbered(100))
    wait_until(lambda: "delivery acknowledgement" in rabbitmq.server_log())
    broker.start()
    wait_until(lambda: "delivery acknowledgement" in worker.log())
    rabbitmq.publish(queue, numbered(100, 200))
    consume_all(broker, numbered(200))


def test_oversized_message_stays_until_it_may_be_dead_lettered(rabbitmq, broker, worker):
    rejected, large = rabbitmq.declare(), b"x" * (17 << 20)
    queue = rabbitmq.declare({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": rejected})
    rabbitmq.publish(queue, [large, b"next"], message_id="m1")
    worker.create("source", rabbit_source(rabbitmq, queue))
    reason = f'message "m1" of queue "{queue}" has {len(large)} bytes'
    assert reason in worker.wait_for_state("source", "FAILED")["trace"]
    wait_until(lambda: rabbitmq.counts(queue) == (2, 0))
    start(rabbitmq, worker, queue, DEAD_LETTERS)
    consume_all(broker, [b"next"])
    assert reason in dead_letter_reasons(broker, 1)[0]
    assert len(rabbitmq.consume(rejected, 1)[0][1]) == len(large)
    worker.stop()
    wait_until(lambda: rabbitmq.counts(queue) == (0, 0))


def test_message_that_the_topic_refuses_is_acknowledged(rabbitmq, broker, worker):
    broker.create_topic("in", configs={"max.message.bytes": 10_000})
    queue = rabbitmq.declare()
    start(rabbitmq, worker, queue, DEAD_LETTERS)
    rabbitmq.publish(queue, [b"x" * 20_000, b"next"])
    consume_all(broker, [b"next"])
    worker.stop()
    wait_until(lambda: rabbitmq.counts(queue) == (0, 0))
    assert broker.count("dead") == 1


def test_backlog_stays_in_rabbitmq_without_a_prefetch_limit(rabbitmq, broker, worker):
    queue = rabbitmq.declare()
    start(rabbitmq, worker, queue, {"rabbitmq.prefetch.count": 0})
    broker.kill()
    for _ in range(8):
        rabbitmq.publish(queue, [b"x" * 500_000] * 100)
    broker.start()
    wait_until(lambda: broker.count("in") >= 800)
    assert worker.peak_memory() < 300_000_000


def test_stream_is_refused(rabbitmq, worker):
    stream = rabbitmq.declare({"x-queue-type": "stream"})
    worker.create("source", rabbit_source(rabbitmq, stream))
    trace = worker.wait_for_state("source", "FAILED")["trace"]
    assert "streams are not supported" in trace and stream in trace


def test_missing_queue_does_not_stop_another_or_use_up_its_delivery_limit(rabbitmq, broker, worker):
    queue = rabbitmq.declare({"x-queue-type": "quorum", "x-delivery-limit": 0})
    rabbitmq.publish(queue, numbered(500))
    worker.create("source", rabbit_source(rabbitmq, f"{queue},undeclared"))
    assert values(broker.consume("in", 500)) == numbered(500)
    wait_until(lambda: rabbitmq.server_log().count("no queue 'undeclared'") >= 2, "two checks")
    wait_for_progress(worker, "source", 'waiting for queue "undeclared"')
    rabbitmq.publish(rabbitmq.declare(name="undeclared"), [b"500"])
    assert values(broker.consume("in", 501)) == numbered(501)
    wait_until(lambda: "progress" not in worker.task("source"), "the end of the warning")


def test_body_has_the_schema_of_bytes(rabbitmq, broker, worker):
    queue = rabbitmq.declare()
    start(rabbitmq, worker, queue, {"value.converter": "JsonConverter"})
    rabbitmq.publish(queue, [b"on"])
    assert json.loads(broker.consume("in", 1)[0].value()) == ON_AS_JSON


def test_message_that_nears_the_delivery_limit_is_reported(rabbitmq, worker):
    queue = rabbitmq.declare({"x-queue-type": "quorum", "x-delivery-limit": 20})
    rabbitmq.publish(queue, [b"again"])
    with rabbitmq.channel() as channel:
        for _ in range(10):
            channel.basic_reject(wait_until(lambda: channel.basic_get(queue)[0]).delivery_tag)
    start(rabbitmq, worker, queue)
    wait_for_progress(worker, "source", "drops them at its delivery-limit")
