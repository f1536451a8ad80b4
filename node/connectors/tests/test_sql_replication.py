"""Replicates Postgres tables through change capture and the SQL sink."""

import pytest
from harness import DEAD_LETTERS, SCHEMALESS
from postgres_capture import source_config
from postgres_workload import SCALARS, SETUP
from sql_support import AUTOMATIC, DATABASES, UPSERT, Database, on, reasons, struct

LONG = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 200) n)"


@pytest.fixture
def origin(postgres):
    database = Database("postgres", postgres)
    yield database
    database.connection.close()


def replicate(worker, origin, db, tables, converters):
    captured = {"table.include.list": ",".join(f"public.{table}" for table in tables)}
    if "computed" in tables:
        captured["column.exclude.list"] = "public.computed.twice"
    worker.create("in", source_config(origin.server, origin.name) | converters | captured)
    sink = db.sink(",".join(f"shop.public.{table}" for table in tables)) | UPSERT | AUTOMATIC | DEAD_LETTERS
    names = {"topics.to.tables.mapping": ",".join(f"shop.public.{table}:{table}" for table in tables)}
    sink |= {"tidelog.decimal.strings": "base64", "tidelog.time.unit": "column"}
    worker.create("out", sink | converters | names | {"truncate.enabled": True, "errors.log.enable": True})


@on(*DATABASES, quick="sqlite")
def test_a_replica_follows_all_changes_and_keeps_unchanged_large_values(db, origin, broker, worker):
    origin("CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 5, s text NOT NULL, b bytea)")
    origin(f"INSERT INTO t VALUES (1, 1, {LONG}, {LONG}::bytea), (2, NULL, 'b', ''), (3, 3, 'c', NULL)")
    replicate(worker, origin, db, ["t"], {})
    query = "SELECT * FROM t ORDER BY id"
    for change in (
        "SELECT 1",
        "UPDATE t SET n = n + 1; DELETE FROM t WHERE id = 3; UPDATE t SET id = 4 WHERE id = 2",
        "ALTER TABLE t ADD m text DEFAULT 'new'; INSERT INTO t VALUES (5, NULL, 'e', NULL, NULL)",
        "UPDATE t SET id = 8 WHERE id = 1",
        "UPDATE t SET id = 6 WHERE id = 8; TRUNCATE t; INSERT INTO t VALUES (7, 7, 'g')",
    ):
        db.expect(query, origin(change, query))
    # Row 6 was gone before the source could read its large values.
    assert broker.count("dead") == 0


@on("postgres")
@pytest.mark.parametrize("converters", [{}, SCHEMALESS], ids=["schemas", "schemaless"])
def test_column_types_arrive_unchanged_in_an_equal_table(db, origin, broker, worker, converters):
    # Change events omit these types, or do not determine their values.
    lossy = ["box", "pair", "pg_lsn", "int4multirange"] + (["money"] if converters else [])
    for database in (origin, db):
        database(*SETUP, "DELETE FROM extremes WHERE id = 4", "ALTER TABLE extremes ADD span interval")
        database(*[f'ALTER TABLE scalars DROP "{kind}"' for kind in lossy])
        database("CREATE TABLE lists (id timestamp PRIMARY KEY, s text[], n dec(5,2)[], d date[], u uuid[], i int[])")
    origin("""INSERT INTO lists SELECT '2020-01-01', '{"a\\"\\\\,",NULL,"NULL"}', '{1.5}', '{2020-02-29}',
        array_agg(md5(n::text)::uuid), array_agg(hashint4(n)) FROM generate_series(1, 900) n""")
    origin("UPDATE extremes SET span = '-100:00:01.5'", "INSERT INTO lists VALUES ('2021-01-01')")
    db("TRUNCATE scalars, extremes, computed")
    tables = ["scalars", "extremes", "computed", "lists"]
    replicate(worker, origin, db, tables, converters)
    for change in ("SELECT 1", "DELETE FROM lists WHERE s IS NULL; UPDATE lists SET n = '{}'"):
        origin(change)
        for table in tables:
            query = f"SELECT to_jsonb(t) FROM {table} t ORDER BY id"
            db.expect(query, origin(query))
    assert broker.count("dead") == 0


@on(*DATABASES)
def test_tables_are_created_for_all_column_types_and_defaults(db, origin, broker, worker):
    origin(*SETUP, "DELETE FROM scalars WHERE id > 1")
    replicate(worker, origin, db, ["scalars", "arrays", "defaults"], {})
    for table, count in ("scalars", 1), ("arrays", 2), ("defaults", 1):
        db.expect(f"SELECT count(*) FROM {table}", [(count,)])
    kinds = ["numeric(50)", "text", "date", "time", "timestamp", "uuid", "bit(10)"]
    [row] = db('SELECT "{}" FROM scalars'.format('", "'.join(kinds)))
    assert list(map(str, row)) == [SCALARS[kind][0] for kind in kinds]


@on(*DATABASES)
def test_a_created_column_keeps_the_text_of_json(db, origin, broker, worker):
    text = '{"b": 1e2,  "a": 1, "a": 2}'
    origin("CREATE TABLE t (id int PRIMARY KEY, j json)", f"INSERT INTO t VALUES (1, '{text}')")
    replicate(worker, origin, db, ["t"], {})
    db.expect("SELECT CAST(j AS char(27)) FROM t", [(text,)])


@on("postgres")
def test_an_identity_column_keeps_the_ids_of_the_source(db, origin, broker, worker):
    for database in (origin, db):
        identity = "id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
        database(f"CREATE TABLE t ({identity}, n int)", f"CREATE TABLE bare ({identity})")
    origin("INSERT INTO t (n) VALUES (1), (2)", "DELETE FROM t WHERE id = 1", "INSERT INTO bare DEFAULT VALUES")
    replicate(worker, origin, db, ["t", "bare"], {})
    db.expect("SELECT * FROM t, bare", [(2, 2, 1)])


@on("postgres")
def test_a_changed_identity_outside_the_key_is_copied_without_replacing_the_row(db, origin, broker, worker):
    for database in (origin, db):
        database("CREATE TABLE t (id text PRIMARY KEY, number int GENERATED ALWAYS AS IDENTITY)")
    origin("ALTER TABLE t ALTER number RESTART 500", "INSERT INTO t VALUES ('a')")
    replicate(worker, origin, db, ["t"], {})
    db.expect("SELECT * FROM t", [("a", 500)])
    db("CREATE TABLE child (id text REFERENCES t ON DELETE CASCADE)", "INSERT INTO child VALUES ('a')")
    origin("UPDATE t SET number = DEFAULT")
    db.expect("SELECT * FROM t JOIN child USING (id)", [("a", 501)])
    assert db("SELECT attidentity FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'number'") == [("a",)]


@on("postgres")
def test_number_columns_of_a_created_table_widen_with_their_source(db, origin, broker, worker):
    origin("CREATE TABLE t (id int PRIMARY KEY, n numeric(8,2), f real)", "INSERT INTO t VALUES (1, 9, 0.5)")
    replicate(worker, origin, db, ["t"], {})
    query = "SELECT t::text FROM t ORDER BY id"
    db.expect(query, [("(1,9.00,0.5)",)])
    origin("ALTER TABLE t ALTER id TYPE bigint, ALTER n TYPE numeric(12,4), ALTER f TYPE float8")
    db.expect(query, origin("INSERT INTO t VALUES (5000000000, 1.2345, 0.123456789012)", query))


@on(*DATABASES)
def test_columns_follow_renames_new_types_and_truncates_over_several_partitions(db, origin, broker, worker):
    broker.create_topic("shop.public.t", 3)
    db("CREATE TABLE t (id int PRIMARY KEY, n int, gone int NOT NULL)")
    origin("CREATE TABLE t (id int PRIMARY KEY, n int, gone int NOT NULL)")
    fill = "INSERT INTO t SELECT n, n{} FROM generate_series({}) n"
    origin(fill.format(", 0", "1, 9"))
    replicate(worker, origin, db, ["t"], {})
    db.expect("SELECT count(*) FROM t", [(9,)])
    query = "SELECT id, m FROM t ORDER BY id"
    for change in (
        "ALTER TABLE t RENAME n TO m; ALTER TABLE t DROP gone;" + fill.format("", "10, 19"),
        "ALTER TABLE t ALTER m TYPE text USING '00' || m",
        fill.format("", "20, 29") + "; TRUNCATE t;" + fill.format("", "30, 39"),
    ):
        db.expect(query, origin(change, query))
    assert len(db("SELECT * FROM t")[0]) == 3 and broker.count("dead") == 0


@on("postgres", "mariadb", "mysql")
def test_postgis_values_arrive_in_spatial_columns(db, origin, broker, worker):
    if not origin("SELECT 1 FROM pg_available_extensions WHERE name = 'postgis'"):
        pytest.skip("this build of PostgreSQL has no PostGIS")
    setup = "CREATE EXTENSION postgis; CREATE TABLE t (id int PRIMARY KEY, g geometry, area geography, list geometry[])"
    shapes = "'SRID=3857;POINT(1 2)', 'LINESTRING(1 1,3 3)', '{POINT(1 2):POINT EMPTY}'"
    origin(setup, f"INSERT INTO t VALUES (1, {shapes})")
    if db.kind == "postgres":
        db(setup)
    else:
        db("CREATE TABLE t (id int PRIMARY KEY, g point, area geometry)")
    replicate(worker, origin, db, ["t"], {})
    db.expect("SELECT ST_AsText(g), ST_SRID(g), ST_AsText(area) FROM t", [("POINT(1 2)", 3857, "LINESTRING(1 1,3 3)")])
    if db.kind == "postgres":
        assert db("SELECT t::text FROM t") == origin("SELECT t::text FROM t")
        record = {"key": struct(id=({"type": "int32"}, 2)), "value": struct(g=({"type": "string"}, "POINT(x)"))}
        broker.produce_records("shop.public.t", [record])
        assert "invalid geometry" in reasons(broker, 1)[0]


@on("postgres")
def test_the_header_with_exact_values_does_not_reveal_a_dropped_column(db, origin, broker, worker):
    origin("CREATE TABLE t (id int PRIMARY KEY, secret interval)", "INSERT INTO t VALUES (1, '7 mons')")
    config = source_config(origin.server, origin.name)
    transforms = {"transforms": "unwrap,drop", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
    transforms |= {"transforms.drop.type": "ReplaceField$Value", "transforms.drop.exclude": "secret"}
    transforms["tidelog.lossless.types"] = "false"
    variants = {"all": {}, "listed": {"column.exclude.list": "public.t.secret"}, "dropped": transforms}
    for prefix, settings in variants.items():
        worker.create(prefix, config | settings | {"topic.prefix": prefix, "slot.name": prefix + origin.name})
        [message] = broker.consume(f"{prefix}.public.t", 1)
        assert ("P7M" in str(message.headers())) == (prefix == "all")


@on(*DATABASES)
def test_debeziums_class_has_its_own_settings_and_names_of_tables(db, origin, broker, worker):
    origin('CREATE TABLE t (id int PRIMARY KEY, "Item" text, card text)')
    origin("INSERT INTO t VALUES (1, 'a', 'x'), (2, 'b', 'y')")
    worker.create("in", source_config(origin.server, origin.name))
    broker.consume("shop.public.t", 2)
    origin("DELETE FROM t WHERE id = 1", "INSERT INTO t VALUES (3, 'c', 'z')")
    config = {key.replace(".user", ".username"): value for key, value in db.sink("shop.public.t").items()}
    config |= {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "insert.mode": "upsert"}
    config |= {"primary.key.mode": "record_key", "schema.evolution": "basic", "connection.pool.max_size": 4}
    config |= {"use.time.zone": "UTC", "field.exclude.list": "shop.public.t:card,other:Item"}
    worker.create("kept", config | {"delete.enabled": False})
    config |= {"delete.enabled": True, "collection.name.format": "${source.schema}_${source.table}"}
    worker.create("routed", config)
    db.expect("SELECT * FROM shop_public_t ORDER BY id", [(1, "a"), (2, "b"), (3, "c")])
    db.expect("SELECT id, item FROM public_t ORDER BY id", [(2, "b"), (3, "c")])
