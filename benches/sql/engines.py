"""Runs one query in tidelog's SQL server or in Kafka Streams. Both read `bids` and `auctions`, and write `out`."""

from collections.abc import Sequence

from harness import Server, java, write_properties
from harness.kafka import compile_java
from harness.sql import SqlServer

#: The size of the cache of a persistent query.
CACHE_BYTES = 64 << 20

BIDS = "CREATE STREAM bids (id STRING KEY, bidder BIGINT, price BIGINT, channel STRING, url STRING, extra STRING)"
AUCTIONS = "CREATE {} auctions (id STRING {}KEY, item STRING, seller BIGINT, category INT)"
SALES = "SELECT b.id, bidder, price, seller FROM bids b JOIN auctions a {} ON b.id = a.id"
COUNTS = "SELECT id, COUNT(*) AS n FROM bids WINDOW {}, GRACE PERIOD 1 SECOND) GROUP BY id"

#: The kind and the SELECT of each query. Auctions.java has the same ones.
QUERIES = {
    "filter": ("STREAM", "SELECT id, bidder, price FROM bids WHERE price >= 9000"),
    "hopping": ("TABLE", COUNTS.format("HOPPING (SIZE 10 SECONDS, ADVANCE BY 2 SECONDS")),
    "sessions": ("TABLE", COUNTS.format("SESSION (200 MILLISECONDS")),
    "stream-table": ("STREAM", SALES.format("")),
    "stream-stream": ("STREAM", SALES.format("WITHIN 5 SECONDS GRACE PERIOD 1 SECOND")),
    "large-state": ("TABLE", "SELECT id, COUNT(*) AS n, LEN(LATEST_BY_OFFSET(extra)) AS `SIZE` FROM bids GROUP BY id"),
}


class Tidelog(SqlServer):
    def __init__(self, bootstrap: str, query: str) -> None:
        super().__init__(bootstrap)
        self.query = query

    def start(self) -> None:
        super().start()
        auctions = AUCTIONS.format(*(("TABLE", "PRIMARY ") if self.query == "stream-table" else ("STREAM", "")))
        kind, select = QUERIES[self.query]
        self.execute(
            f"{BIDS} WITH (KAFKA_TOPIC='bids', VALUE_FORMAT='JSON');"
            f"{auctions} WITH (KAFKA_TOPIC='auctions', VALUE_FORMAT='JSON');"
            f"CREATE {kind} results WITH (KAFKA_TOPIC='out') AS {select};"
        )


class Streams(Server):
    """One stream thread with RocksDB, and a record cache as large as tidelog's."""

    def __init__(self, bootstrap: str, query: str) -> None:
        super().__init__()
        self.query = query
        write_properties(self.directory / "streams.properties", {
            "bootstrap.servers": bootstrap,
            "application.id": "auctions",
            "processing.guarantee": "exactly_once_v2",
            "num.stream.threads": 1,
            "statestore.cache.max.bytes": CACHE_BYTES,
            "state.dir": self.directory / "state",
            # Otherwise a join can run ahead in one topic while the other is being fetched, and gets other results.
            "max.task.idle.ms": 5000,
        })

    def command(self) -> Sequence[object]:
        options = ["-Xmx1G", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        program = java(*compile_java("sql/Auctions.java", "streams.xml"), options=options)
        return [*program, "Auctions", self.query, "streams.properties"]

    def is_ready(self) -> bool:
        return "The application is RUNNING" in self.log(self.log_start)
