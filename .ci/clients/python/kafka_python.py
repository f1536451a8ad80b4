"""Runs kafka-python for test_libraries.py and test_groups.py of node/e2e/clients."""

import sys

import kafka
from answering import as_read, encoded, headers_of, main, say, say_read, told_to_end
from kafka.admin import ConfigResource, ConfigResourceType, NewTopic


class Client:
    def __init__(self, address):
        self.address = address
        self.admin = kafka.KafkaAdminClient(bootstrap_servers=address)
        self.consumer = kafka.KafkaConsumer(bootstrap_servers=address, enable_auto_commit=False, auto_offset_reset="none")

    def about(self):
        return {"version": kafka.__version__, "codecs": ["none", "gzip", "snappy", "lz4", "zstd"], "idempotent": True}

    def create(self, topic, partitions, configs):
        self.admin.create_topics([NewTopic(topic, partitions, 1, topic_configs=configs)])

    def topics(self):
        return {it["name"]: len(it["partitions"]) for it in self.admin.describe_topics()}

    def configs(self, topic):
        found = self.admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
        return {name: it["value"] for name, it in found["topic"][topic].items()}

    def delete(self, topic):
        self.admin.delete_topics([topic])

    def produce(self, topic, codec, records):
        producer = kafka.KafkaProducer(
            bootstrap_servers=self.address, acks="all", enable_idempotence=True, compression_type=None if codec == "none" else codec, linger_ms=2)
        sent = []
        for at, it in enumerate(records):
            sent.append(producer.send(
                topic, encoded(it["value"]), encoded(it["key"]), headers_of(it), it["partition"], it["timestamp"]))
            if at == 300:
                sent[0].get(30)
                say({"some": True})
        producer.flush(60)
        for each in sent:
            each.get(0)
        producer.close()

    def read(self, topic, partition, offset, count):
        at = kafka.TopicPartition(topic, partition)
        self.consumer.assign([at])
        self.consumer.seek(at, offset)
        found = []
        while len(found) < count:
            found += self.consumer.poll(30_000, max_records=count - len(found)).get(at, [])
        return [as_read(it) for it in found]

    def offset(self, topic, partition, at):
        place = kafka.TopicPartition(topic, partition)
        if at == "earliest":
            return self.consumer.beginning_offsets([place])[place]
        if at == "latest":
            return self.consumer.end_offsets([place])[place]
        found = self.consumer.offsets_for_times({place: at})[place]
        return found and found.offset

    def follow(self, topic, group):
        consumer = kafka.KafkaConsumer(
            topic, bootstrap_servers=self.address, group_id=group, enable_auto_commit=False, auto_offset_reset="earliest",
            session_timeout_ms=6000, heartbeat_interval_ms=1000)
        while not told_to_end():
            try:
                found = [it for some in consumer.poll(2000).values() for it in some]
            except kafka.errors.KafkaConnectionError as error:
                # It says so, now and then, when the only broker is away for a moment.
                print(f"not polled: {error!r}", file=sys.stderr)
                continue
            if found:
                say_read(found)
                try:
                    consumer.commit()
                except kafka.errors.KafkaError as error:
                    print(f"not committed: {error!r}", file=sys.stderr)
        consumer.close()


main(Client(sys.argv[1]))
