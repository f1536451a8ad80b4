"""The SQL sink's modes, table management and bad rows."""

from base64 import b64encode

from harness import DEAD_LETTERS, SCHEMALESS
from sql_support import AUTOMATIC, DATABASES, UPSERT, expect_warning, keyed, on, reasons, struct

INT = {"type": "int32"}


@on(*DATABASES, quick="postgres")
def test_the_last_operation_on_a_key_wins_in_a_table_that_is_created_and_evolved(db, broker, worker):
    rows = [9, {"id": 1, "n": 1, "s": None}, {"id": 1, "n": 2, "s": None}, {"id": 0, "n": 3, "s": "x"}]
    rows += [{"id": 0, "n": 4, "s": None}, {"id": 2, "n": 5}, {"id": 3}, 2, 3, {"id": 3, "s": "back"}]
    broker.produce_records("t", keyed(*rows))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT | AUTOMATIC)
    db.expect("SELECT * FROM t ORDER BY id", [(0, 4, None), (1, 2, None), (3, None, "back")])


@on(*DATABASES, quick="postgres")
def test_refused_rows_are_isolated_and_the_rest_are_written_once(db, broker, worker):
    db("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL CHECK (n >= 0))")
    rows = [{"id": n, "n": n} for n in range(300)]
    bad = {0: {"id": 0, "n": -1}, 50: {"id": 49, "n": 0}, 51: {"id": 51, "n": None}, 90: {"id": 90, "n": 1.5}}
    bad |= {120: {"id": 120}, 150: [1], 151: None, 152: {}, 299: {"id": 299, "n": 1, "extra": 1}}
    broker.produce("t", [bad.get(n, row) for n, row in enumerate(rows)])
    worker.create("out", db.sink() | SCHEMALESS | DEAD_LETTERS)
    db.expect("SELECT * FROM t ORDER BY id", [(n, n) for n in range(300) if n not in bad])
    found = reasons(broker, len(bad))
    assert len(found) == len(bad) and all("table t" in reason for reason in found) and "auto.evolve" in found[-1]


@on("sqlite")
def test_without_tolerance_the_task_stops_at_a_refused_row(db, broker, worker):
    db("CREATE TABLE t (id int)")
    db("CREATE TRIGGER guard BEFORE INSERT ON t WHEN NEW.id IN (4, 5) BEGIN SELECT RAISE(ROLLBACK, 'not yet'); END")
    broker.create_topic("t", 2)
    broker.produce_records("t", [{"partition": n % 2, "value": {"id": n}} for n in range(10)])
    worker.create("out", db.sink() | SCHEMALESS)
    assert "not yet" in worker.wait_for_state("out", "FAILED")["trace"]
    assert db("SELECT max(id) < 4 FROM t") == [(True,)]
    db("DROP TRIGGER guard")
    worker.request("POST", "/connectors/out/tasks/0/restart")
    db.expect("SELECT id FROM t ORDER BY id", [(n,) for n in range(10)])


@on(*DATABASES)
def test_an_upsert_never_overwrites_a_row_through_another_unique_index(db, broker, worker):
    db("CREATE TABLE t (id int PRIMARY KEY, mail varchar(9) UNIQUE, n int)")
    rows = [(1, "a", 1), (1, "a", 1), (2, "a", 2), (3, "c", 3), (3, "c", 4), (3, "a", 5)]
    broker.produce_records("t", keyed(*[{"id": key, "mail": mail, "n": n} for key, mail, n in rows]))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT | DEAD_LETTERS)
    assert len(reasons(broker, 2)) == 2
    db.expect("SELECT * FROM t ORDER BY id", [(1, "a", 1), (3, "c", 4)])


@on(*DATABASES)
def test_update_mode_changes_only_listed_fields_of_existing_rows(db, broker, worker):
    db("CREATE TABLE t (a int, b varchar(9), n int, m int)", "INSERT INTO t VALUES (1, '0', 0, 0), (1, 'x', 0, 0)")
    broker.produce("t", [{"a": 2, "b": 0, "N": 5, "m": 5}, {"a": 1, "b": 0, "N": 7, "m": 7}])
    settings = {"insert.mode": "update", "pk.mode": "record_value", "pk.fields": "b,a", "fields.whitelist": "N"}
    worker.create("out", db.sink() | SCHEMALESS | settings)
    db.expect("SELECT * FROM t ORDER BY b", [(1, "0", 7, 0), (1, "x", 0, 0)])


@on(*DATABASES)
def test_null_stays_null_although_the_column_and_the_schema_have_a_default(db, broker, worker):
    number, text = INT | {"default": 7}, {"type": "string", "default": "it's \\ é"}
    broker.produce("t", [struct(id=(INT, 1)), struct(id=(INT, 2), n=(number, None), s=(text, None))])
    worker.create("out", db.sink() | AUTOMATIC | {"value.converter.replace.null.with.default": False})
    db.expect("SELECT * FROM t ORDER BY id", [(1, 7, "it's \\ é"), (2, None, None)])


@on(*DATABASES)
def test_names_and_values_stay_text(db, broker, worker):
    name = "a\"`'); -- ? :b $1 \\"
    values = ["'); DROP TABLE t; --", "\\.\n\t\r\\", "\\N", "", "🙂"]
    broker.produce("t", [{"id": n, name: value} for n, value in enumerate(values)] + [{"id": 9, "a\0": 1}, {"": 1}])
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS | {"table.name.format": "${topic} `x"})
    db.expect('SELECT id, "{}" FROM "t `x" ORDER BY id'.format(name.replace('"', '""')), list(enumerate(values)))
    assert len(reasons(broker, 2)) == 2


@on("mariadb", "mysql")
def test_text_keys_of_a_created_table_are_compared_exactly(db, broker, worker):
    broker.produce_records("t", [{"key": key, "value": key} for key in ("a", "A", "a ", "ä")])
    strings = {"key.converter": "StringConverter", "value.converter": "StringConverter", "pk.fields": "k"}
    worker.create("out", db.sink() | UPSERT | AUTOMATIC | strings)
    db.expect("SELECT record_value FROM t ORDER BY k", [("A",), ("a",), ("a ",), ("ä",)])


@on("postgres")
def test_copy_is_used_only_where_it_equals_insert(db, broker, worker):
    db(
        "CREATE TABLE t (id int, q text DEFAULT left(current_query(), 4)); CREATE VIEW v AS TABLE t",
        "CREATE TABLE ruled (id int); CREATE RULE r AS ON INSERT TO ruled DO INSTEAD INSERT INTO t VALUES (NEW.id)",
    )
    for n, topic in enumerate(("t", "v", "ruled")):
        broker.produce(topic, [{"id": n}] * 50)
    worker.create("out", db.sink("t,v,ruled") | SCHEMALESS)
    expected = [(0, "COPY", 50), (1, "INSE", 50), (2, "INSE", 50)]
    db.expect("SELECT id, min(q), count(*) FROM t GROUP BY id ORDER BY id", expected)


@on("postgres")
def test_nul_long_names_and_deferred_constraints_reject_only_their_rows(db, broker, worker):
    db("CREATE TABLE t (s text UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    broker.produce("t", [{"s": s} for s in ("a", "b\0c", "a", "d", "e")] + [{"x" * 64: 1}, {"xmin": 1}])
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS)
    for reason, expected in zip(reasons(broker, 4), ("0x00", "duplicate", "63 bytes", "system column"), strict=True):
        assert expected in reason
    assert db("SELECT * FROM t ORDER BY s") == [("a",), ("d",), ("e",)]


@on("mariadb", "mysql")
def test_values_are_not_cut_and_a_table_without_rollback_gets_no_duplicates(db, broker, worker):
    db("CREATE TABLE t (s varchar(2), n bigint unsigned) ENGINE = MyISAM")
    rows = [("a", str(2**64 - 1)), ("long", 1), ("b", -1), ("c", 2**63 + 1), ("d", 2)]
    broker.produce("t", [{"s": s, "n": n} for s, n in rows])
    worker.create("out", db.sink() | SCHEMALESS | DEAD_LETTERS)
    assert len(reasons(broker, 2)) == 2
    db.expect("SELECT * FROM t", [("a", 2**64 - 1), ("c", 2**63 + 1), ("d", 2)])


@on("postgres")
def test_several_tasks_create_and_evolve_one_table(db, broker, worker):
    broker.create_topic("t", 3)
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | {"tasks.max": 3, "pk.mode": "kafka"})
    broker.produce_records("t", [{"partition": n % 3, "value": {f"c{n // 3}": n}} for n in range(30)])
    db.expect("SELECT count(*), count(c9), max(__connect_offset) FROM t", [(30, 3, 9)])


@on("sqlite")
def test_a_missing_table_fails_the_task_instead_of_skipping_records(db, broker, worker):
    broker.produce("t", [{"id": 1}])
    worker.create("out", db.sink() | SCHEMALESS | DEAD_LETTERS)
    worker.wait_for_trace("out", "auto.create")
    assert broker.count("dead") == 0


@on("sqlite")
def test_listed_timestamps_and_defaults_are_converted_on_request(db, broker, worker):
    broker.produce("t", [struct(at=({"type": "int64"}, 1_000_001), n=(INT | {"default": 7}, None))])
    settings = {"timestamp.fields.list": "at", "replace.null.with.default": True}
    worker.create("out", db.sink() | AUTOMATIC | settings | {"value.converter.replace.null.with.default": False})
    db.expect("SELECT * FROM t", [("1970-01-01 00:00:01.000001", 7)])


@on("sqlite")
def test_the_placeholder_of_a_geometry_leaves_its_column_unchanged(db, broker, worker):
    db("CREATE TABLE t (id int PRIMARY KEY, n int, shape text)", "INSERT INTO t VALUES (1, 1, 'large')")
    shape = {"wkb": b64encode(b"__debezium_unavailable_value").decode(), "srid": None, "extensions": None}
    broker.produce_records("t", keyed({"id": 1, "n": 2, "shape": shape}))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT)
    db.expect("SELECT * FROM t", [(1, 2, "large")])


@on("sqlite")
def test_a_configured_time_unit_overrides_the_precision_of_the_column(db, broker, worker):
    db("CREATE TABLE t (at timestamp(0))")
    broker.produce("t", [{"at": 1_000_000}, {"op": "c", "source": {}, "after": {"at": 1_000_000}}])
    worker.create("out", db.sink() | SCHEMALESS | {"tidelog.time.unit": "microseconds"})
    db.expect("SELECT * FROM t", [("1970-01-01 00:00:01",)] * 2)


@on("mariadb", "mysql")
def test_a_delete_compares_every_digit_of_a_long_key(db, broker, worker):
    db("CREATE TABLE t (id decimal(30))", f"INSERT INTO t VALUES ({10**25}), ({10**25 + 1})")
    broker.produce_records("t", keyed(str(10**25)))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT)
    db.expect("SELECT * FROM t", [(10**25 + 1,)])


@on("postgres")
def test_copy_stops_at_a_record_with_other_fields_and_no_row_is_written_twice(db, broker, worker):
    db("CREATE TABLE t (id int, n int)")
    odd = {150: {"id": 150}, 420: {"id": 420, "n": 1.5}}
    broker.produce("t", [odd.get(n, {"id": n, "n": n}) for n in range(900)])
    worker.create("out", db.sink() | SCHEMALESS | DEAD_LETTERS | {"batch.size": 300})
    db.expect("SELECT * FROM t ORDER BY id", [(n, None if n == 150 else n) for n in range(900) if n != 420])
    assert len(reasons(broker, 1)) == 1


@on("sqlite")
def test_value_with_an_unread_schema_names_the_converter_setting(db, broker, worker):
    broker.produce("t", [{"schema": {"type": "struct", "fields": []}, "payload": {}}])
    worker.create("out", db.sink() | SCHEMALESS | {"auto.create": True})
    worker.wait_for_trace("out", "schemas.enable=true")


@on("postgres", "mariadb", "mysql")
def test_a_value_that_its_column_would_round_or_cut_is_a_bad_record(db, broker, worker):
    columns = f"n decimal(4,2), f float4, at {db.timestamp.replace('(6)', '')}(0), s varchar(2)"
    db(f"CREATE TABLE t ({columns})", f"CREATE TABLE rounded ({columns})")
    good, bad = {"n": "1.2300", "f": 0.5, "at": 0, "s": "a "}, {"n": 1.234, "f": 16777217, "at": 1, "s": "ab "}
    broker.produce("t", [good] * 200 + [good | {name: value} for name, value in bad.items()])
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS)
    worker.create("rounding", db.sink() | SCHEMALESS | {"table.name.format": "rounded", "tidelog.round.values": True})
    assert [reason.split('"')[1] for reason in reasons(broker, 4)] == list(bad)
    db.expect("SELECT (SELECT count(*) FROM t), count(*) FROM rounded", [(200, 204)])


@on("sqlite")
def test_a_delete_stops_the_task_until_it_is_enabled_or_disabled(db, broker, worker):
    broker.produce_records("t", keyed({"id": 1}, 1, {"id": 2}))
    config = db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS
    worker.create("out", config)
    worker.wait_for_trace("out", "delete.enabled=true")
    worker.create("out", config | {"delete.enabled": False})
    db.expect("SELECT * FROM t", [(1,), (2,)])


@on("sqlite")
def test_a_listed_field_that_matches_nothing_is_reported(db, broker, worker):
    broker.produce("t", [{"id": 1, "card": "x"}])
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | {"field.exclude.list": "iban"})
    expect_warning(worker, '"iban" in field.exclude.list')


@on("sqlite")
def test_a_near_miss_of_an_excluded_field_stops_the_task(db, broker, worker):
    broker.produce("t", [{"id": 1, "card": "x"}])
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS | {"field.exclude.list": "Card"})
    worker.wait_for_trace("out", 'does not hide the field "card"')


@on("sqlite")
def test_a_key_that_no_record_has_fails_the_task_instead_of_skipping_them(db, broker, worker):
    broker.produce("t", [{"id": 1}, {"id": 2}])
    config = db.sink() | SCHEMALESS | AUTOMATIC | DEAD_LETTERS | {"pk.mode": "record_value", "pk.fields": "key"}
    worker.create("out", config)
    assert "configuration may be at fault" in worker.wait_for_state("out", "FAILED")["trace"]
    assert broker.count("dead") == 0
    broker.produce("t", [{"key": 3}])
    worker.request("POST", "/connectors/out/tasks/0/restart")
    assert len(reasons(broker, 2)) == 2
    db.expect("SELECT * FROM t", [(3,)])


@on("postgres")
def test_a_value_with_a_syntax_error_is_one_bad_record(db, broker, worker):
    db("CREATE TABLE t (words tsvector)")
    broker.produce("t", [{"words": "'open" if n == 2 else "a"} for n in range(9)])
    worker.create("out", db.sink() | SCHEMALESS | DEAD_LETTERS)
    assert "syntax error" in reasons(broker, 1)[0]
    db.expect("SELECT count(*) FROM t", [(8,)])


@on("postgres", "sqlite")
def test_a_generated_key_identifies_rows_but_is_not_written(db, broker, worker):
    db("CREATE TABLE t (n int, s text, id int GENERATED ALWAYS AS (n * 2) STORED UNIQUE)")
    broker.produce_records("t", keyed(*[{"id": 2 * n, "n": n, "s": s} for n, s in [(1, "a"), (2, "b"), (1, "c")]], 4))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT)
    db.expect("SELECT * FROM t", [(1, "c", 2)])


@on("sqlite")
def test_the_key_can_be_in_headers(db, broker, worker):
    broker.produce_records("t", [{"value": {"n": n}, "headers": [("id", b"007"), ("other", b"x")]} for n in (1, 2)])
    settings = {"insert.mode": "upsert", "primary.key.mode": "record_header", "primary.key.fields": "id"}
    worker.create("out", db.sink() | SCHEMALESS | AUTOMATIC | settings)
    db.expect("SELECT * FROM t", [("007", 2)])


@on("sqlite")
def test_debeziums_new_row_without_its_large_value_is_a_bad_record(db, broker, worker):
    event = {"op": "c", "source": {"version": "3.7.1.Final"}, "after": {"s": "__debezium_unavailable_value"}}
    broker.produce_records("t", [{"key": {"id": 1}, "value": event}])
    worker.create("out", db.sink() | SCHEMALESS | UPSERT | AUTOMATIC | DEAD_LETTERS)
    assert "REPLICA IDENTITY FULL" in reasons(broker, 1)[0]


@on("sqlite")
def test_update_of_a_missing_row_is_reported(db, broker, worker):
    db("CREATE TABLE t (id int PRIMARY KEY, n int)")
    broker.produce_records("t", keyed({"id": 1, "n": 1}))
    worker.create("out", db.sink() | SCHEMALESS | {"insert.mode": "update", "pk.mode": "record_key"})
    expect_warning(worker, "skipping records whose rows are not in table t")
