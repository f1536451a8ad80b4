"""Publications, snapshot modes, logins and settings of the Postgres source."""

import pytest
from harness import Certificates, wait_until
from postgres_capture import ITEMS, PARTITIONED, Capture, insert
from servers.postgres import Postgres


@pytest.mark.parametrize("tables", ["public.items", ""])
def test_partitions_arrive_under_the_name_of_their_table(capture, tables):
    capture.sql(*PARTITIONED)
    capture.start({"table.include.list": tables})
    capture.sql("DELETE FROM low", "CREATE TABLE high PARTITION OF items DEFAULT", insert(2, 2))
    assert capture.changes(2) == [("r", 1), ("d", 1), ("c", 2)]
    assert capture.broker.count("shop.public.low") == 0


def test_status_names_the_tables_that_an_existing_publication_lacks(capture):
    capture.sql(
        *PARTITIONED, "CREATE TABLE more (id int PRIMARY KEY)", "CREATE PUBLICATION dbz_publication FOR TABLE items"
    )
    capture.start({"table.include.list": "public.items,public.more"})
    capture.wait_for_progress("not capturing public.items, public.more")
    capture.wait_for_progress("publish_via_partition_root")


@pytest.mark.quick
def test_table_without_a_replica_identity_is_never_published(capture):
    capture.sql(ITEMS, "CREATE TABLE log AS SELECT 1 AS id")
    for settings in {}, {"table.include.list": "public.items", "publication.autocreate.mode": "all_tables"}:
        capture.create(settings)
        capture.worker.wait_for_trace("shop", "publishing public.log would make UPDATE and DELETE fail")
        capture.stop()
    capture.start({"table.include.list": "public.items"})
    capture.sql("UPDATE log SET id = 2")
    capture.stop()
    capture.start({"replica.identity.autoset.values": "public.log:FULL"})
    assert capture.values(1, "log")[0]["after"] == {"id": 2}
    capture.sql("UPDATE log SET id = 3")
    assert capture.values(2, "log")[1]["before"] == {"id": 2}


def test_snapshot_follows_the_publication_and_omits_inheriting_tables(capture):
    capture.sql(ITEMS, insert(1, 2), "CREATE TABLE child () INHERITS (items)", "INSERT INTO child VALUES (9)")
    capture.sql("CREATE PUBLICATION dbz_publication FOR TABLE ONLY items (id) WHERE (id > 1)")
    capture.start({"table.include.list": "public.items"})
    capture.sql(insert(3, 3))
    assert [value["after"] for value in capture.values(2)] == [{"id": 2}, {"id": 3}]


def test_signal_requests_a_snapshot(capture):
    capture.sql(ITEMS, insert(1, 2), "CREATE TABLE signals (id text PRIMARY KEY, type text, data text)")
    capture.start(
        {"snapshot.mode": "no_data", "table.include.list": "public.items", "signal.data.collection": "public.signals"}
    )
    capture.sql("""INSERT INTO signals VALUES ('a', 'execute-snapshot', '{'),
        ('b', 'execute-snapshot', '{"data-collections": ["public.it.*"], "type": "incremental"}')""")
    capture.changes(2)
    capture.sql(insert(3, 3))
    assert capture.changes(3) == [("r", 1), ("r", 2), ("c", 3)]
    assert "ignoring a signal" in capture.worker.log()


def test_initial_only_and_drop_on_stop_leave_no_slot(capture):
    capture.sql(*PARTITIONED)
    capture.create({"snapshot.mode": "initial_only"})
    capture.wait_for_progress("the snapshot is complete")
    assert (capture.changes(1), capture.slot("true")) == ([("r", 1)], None)
    capture.start({"snapshot.mode": "always", "slot.drop.on.stop": True})
    assert [value["op"] for value in capture.values(3)] == ["r", "t", "r"]
    capture.stop()
    wait_until(lambda: not capture.slot("true"), "the slot to be dropped")


def test_heartbeat_runs_its_query(capture):
    capture.sql(ITEMS)
    capture.start(
        {"heartbeat.interval.ms": 200, "heartbeat.action.query": "INSERT INTO items SELECT count(*) FROM items"}
    )
    assert [value["after"]["id"] for value in capture.values(2)[:2]] == [0, 1]
    assert capture.broker.consume("__debezium-heartbeat.shop", 2)[0].key() == b'{"serverName":"shop"}'


def test_logins_and_tls_modes(certificates, broker, worker):
    postgres = Postgres(certificates)
    rules = ["hostssl all client all cert", "hostssl all old all md5", "hostnossl all plain all password"]
    (postgres.data / "pg_hba.conf").write_text("\n".join([*rules, "host all postgres all scram-sha-256\n"]))
    trusted = {"sslmode": "verify-full", "sslrootcert": certificates["ca.crt"]}
    cases = [
        (trusted, None),
        (
            {**trusted, "user": "client", "sslcert": certificates["client.crt"], "sslkey": certificates["client.key"]},
            None,
        ),
        ({**trusted, "channelBinding": "require", "targetServerType": "primary"}, None),
        ({"sslmode": "allow", "user": "old", "password": "0ther"}, None),
        ({"sslmode": "prefer", "user": "plain", "password": "0ther"}, None),
        ({"sslmode": "require", "user": "plain", "password": "0ther"}, "pg_hba.conf"),
        ({"sslmode": "disable", "channelBinding": "require"}, "needs TLS"),
        ({**trusted, "sslrootcert": Certificates()["ca.crt"]}, "TLS failed"),
        ({"password": "wr0ng"}, "password authentication failed"),
    ]
    with postgres:
        capture = Capture(postgres, broker, worker)
        roles = [f"CREATE USER {name} REPLICATION PASSWORD '0ther'" for name in ("client", "old", "plain")]
        capture.sql("SET password_encryption = md5", *roles, ITEMS, insert(1, 1), "GRANT SELECT ON items TO PUBLIC")
        for count, (login, problem) in enumerate(cases, 1):
            capture.create({"snapshot.mode": "always", **{f"database.{key}": value for key, value in login.items()}})
            if problem:
                worker.wait_for_trace("shop", problem)
            else:
                assert len(capture.values(count)) == count
                wait_until(lambda: capture.slot("flush_lsn"), "the stream")
            assert "wr0ng" not in str(worker.request("GET", "/connectors/shop")) + worker.log()
            capture.stop()


@pytest.mark.quick
def test_unsupported_settings_are_refused_by_name(capture):
    for key, value in {
        "plugin.name": "decoderbufs",
        "slot.name": "a b",
        "table.include.list": "(",
        "table.whitelist": "public.a",
        "snapshot.mode": "custom",
        "converters": "mine",
        "database.gssEncMode": "require",
        "column.mask.hash.CRC.with.salt.a": "public.a.b",
    }.items():
        assert key in capture.worker.refusal({**capture.config, key: value})


def test_status_names_unlogged_tables(capture):
    capture.sql(ITEMS, "CREATE UNLOGGED TABLE cache (id int PRIMARY KEY)")
    capture.start()
    capture.wait_for_progress("not capturing the unlogged tables public.cache")


def test_status_reports_a_filter_that_matches_no_table_of_an_existing_publication(capture):
    capture.sql(ITEMS, "CREATE PUBLICATION dbz_publication FOR TABLE items")
    capture.start({"table.include.list": "items"})
    capture.wait_for_progress("no table matches the filters")
