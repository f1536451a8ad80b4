"""Writes auctions and bids in the manner of the Nexmark benchmark, and reads a query's results."""

import hashlib
import random
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, Message, Producer, TopicPartition
from harness import TIMEOUT, Broker, Server

#: An auction opens after every so many bids, and gets bids while it is among the newest `OPEN_AUCTIONS`.
BIDS_PER_AUCTION = 50
OPEN_AUCTIONS = 100
#: The size of the text that `large-state` stores for each key.
NOTE_BYTES = 1000
#: The time of the first record. Each bid is one millisecond later than the one before.
START = (int(time.time()) // 3600 - 24) * 3_600_000
#: How many of the last results may belong to the last bid, which is in five hopping windows.
TAIL = 20


def bid(bidder: int, price: int, extra: str) -> str:
    url = f"https://example.com/item?bidder={bidder}&channel=web"
    return f'{{"bidder":{bidder},"price":{price},"channel":"web","url":"{url}","extra":"{extra}"}}'


class Load:
    """The same records for each engine. With `keys`, bids have that many keys, and long notes."""

    def __init__(self, broker: Broker, keys: int | None = None) -> None:
        self.keys = keys
        self.draw = random.Random(1)
        self.clock = 0
        self.last_key = ""
        own = {"transactional.id": "load", "transaction.timeout.ms": 900_000, "linger.ms": 20}
        self.producer = Producer({**broker.client_settings(), **own})
        self.producer.init_transactions(TIMEOUT)

    def send(self, topic: str, key: str, value: str) -> None:
        self.producer.produce(topic, key=key, value=value, timestamp=START + self.clock)

    def open_auction(self, key: str) -> None:
        seller = self.draw.randrange(10_000)
        self.send("auctions", key, f'{{"item":"{self.draw.randbytes(10).hex()}","seller":{seller},"category":10}}')
        self.clock += 1

    def prepare(self, bids: int, is_first: bool = False) -> None:
        """Writes records into an open transaction, so that the engine gets them all at once. The first ones have each
        key once."""
        self.producer.begin_transaction()
        opened: list[str] = []
        for number in range(bids):
            if self.keys:
                # A factor that is a large prime permutes the keys.
                key = str(number * 2_147_483_647 % self.keys if is_first else self.draw.randrange(self.keys))
            else:
                if number % BIDS_PER_AUCTION == 0:
                    opened = [*opened[1 - OPEN_AUCTIONS:], str(self.clock)]
                    self.open_auction(opened[-1])
                key = self.draw.choice(opened)
            extra = self.draw.randbytes(NOTE_BYTES // 2 if self.keys else 20).hex()
            self.send("bids", key, bid(self.draw.randrange(100_000), self.draw.randrange(10_000), extra))
            self.clock += 1
            if number % 20_000 == 0:
                self.producer.flush(TIMEOUT)
        self.last_key = f"last-{self.clock}"
        self.open_auction(self.last_key)
        self.send("bids", self.last_key, bid(0, 9999, ""))
        self.clock += 1
        # A join takes the last bid only when it has a later auction.
        self.open_auction("unused")
        assert self.producer.flush(TIMEOUT) == 0

    def release(self) -> None:
        self.producer.commit_transaction(TIMEOUT)


class Results:
    """The committed records of the topic `out`."""

    def __init__(self, broker: Broker) -> None:
        own = {"group.id": "results", "enable.auto.commit": False, "enable.partition.eof": True}
        self.consumer = Consumer({**broker.client_settings(), **own, "fetch.wait.max.ms": 10})

    def close(self) -> None:
        self.consumer.close()

    def read(self, offset: int) -> Iterator[Message]:
        self.consumer.assign([TopicPartition("out", 0, offset)])
        try:
            while True:
                for message in self.consumer.consume(10_000, 0.01):
                    if message.error():
                        return
                    yield message
        finally:
            self.consumer.unassign()

    def wait_for(self, key: str, engine: Server) -> float:
        """Returns when the result of the last bid was committed. It reads only the end, to use little CPU."""
        end, changed = -1, time.monotonic()
        while True:
            time.sleep(0.02)
            engine.assert_running()
            assert time.monotonic() < changed + TIMEOUT, f"{engine} has stopped at offset {end}:\n{engine.log_tail()}"
            if (found := self.consumer.get_watermark_offsets(TopicPartition("out", 0), TIMEOUT)[1]) != end:
                end, changed = found, time.monotonic()
                if any((message.key() or b"").startswith(key.encode()) for message in self.read(max(0, end - TAIL))):
                    return changed

    def digest(self, is_table: bool) -> tuple[int, int]:
        """Returns the number of rows, and a sum of their hashes, which does not depend on their order."""
        records = ((message.key(), message.value()) for message in self.read(0))
        rows = [row for row in (dict(records).items() if is_table else records) if row[1] is not None]
        return len(rows), sum(int.from_bytes(hashlib.sha256(repr(row).encode()).digest()[:8]) for row in rows)
