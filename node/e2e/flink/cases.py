"""The statements and records on which both engines must agree. Every translation to Flink has a case here.

The records of a key are in one partition, and times ascend, so no result depends on the order in which partitions are
read. `{name}` stands for the result of the query with that name on the same engine.
"""

import random
import time
from typing import Any

PARTITIONS = 3
START = (int(time.time()) // 3600 - 3) * 3_600_000
#: The time of the last record in each partition, which closes all earlier windows.
END = START + 3_600_000

SOURCES = """
CREATE STREAM samples (k STRING KEY, i INT, n BIGINT, x DOUBLE, d DECIMAL(9, 2), s STRING, flag BOOLEAN, t TIMESTAMP,
    blob BYTES, camelCase STRING, `it's; a ``name``` INT, tags ARRAY<STRING>, numbers ARRAY<INT>, m MAP<STRING, INT>,
    address STRUCT<zipCode INT, city STRING>, items ARRAY<STRUCT<sku STRING, amount INT>>, doc STRING, stamp STRING,
    trace BYTES HEADER('trace'))
  WITH (KAFKA_TOPIC='samples', VALUE_FORMAT='JSON');
CREATE STREAM lines (k INT KEY, s STRING, n BIGINT, d DECIMAL(5, 2), flag BOOLEAN, stamp STRING)
  WITH (KAFKA_TOPIC='lines', KEY_FORMAT='DELIMITED', VALUE_FORMAT='DELIMITED', VALUE_DELIMITER=';',
    TIMESTAMP='stamp', TIMESTAMP_FORMAT='yyyy-MM-dd''T''HH:mm:ssX');
CREATE STREAM orders (customer STRING KEY, id INT, total DECIMAL(9, 2), item STRING, placed BIGINT)
  WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', TIMESTAMP='placed');
CREATE STREAM payments (customer STRING KEY, order_id INT, amount DOUBLE)
  WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='JSON');
CREATE TABLE customers (name STRING PRIMARY KEY, city STRING, level INT)
  WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON');
CREATE TABLE invoices (number INT PRIMARY KEY, customer STRING, payer STRING, amount INT)
  WITH (KAFKA_TOPIC='invoices', VALUE_FORMAT='JSON');
CREATE TABLE accounts (name STRING PRIMARY KEY, balance INT, since TIMESTAMP)
  WITH (KAFKA_TOPIC='accounts', KEY_FORMAT='JSON', VALUE_FORMAT='JSON', TIMESTAMP='since');
"""

OPERATORS = r"""
    i, n, x, d, s, flag, t, blob, camelCase, `it's; a ``name```, tags, m, address, items, trace, ROWTIME + 0,
    ROWPARTITION + 0, ROWOFFSET + 0, 'it''s \u0041 ${file:x} `ö` 😀 */ --', '
', 1.50, 1.5E0, -7, DATE '2024-05-03', CAST(NULL AS INT), CAST('AQI=' AS BYTES),
    i + 1, i - n, i * i, n * n, i / 2, 7 / i, n / i, i % 3, n % i, -i, -n, -x, -d, x + i, x / i, x * d, d + i,
    d * d, d / 3, 1 / d, d % 2, d - 0.001, s + '!', s || camelCase, i = 7, i <> 7, NOT (n > i), x <= d, s < 'b',
    t > '2024-01-01', i IS DISTINCT FROM n, flag AND i > 0, flag OR i > 0, NOT flag, s IS NULL, address IS NOT NULL,
    i IN (0, 7), s IN ('a', 'a,b;c', ''), s NOT IN ('a', 'bb'), i BETWEEN 0 AND 7, s LIKE '%b_c', s LIKE 'a.%',
    s LIKE '%!%%' ESCAPE '!', CASE WHEN i > 0 THEN 'up' WHEN i < 0 THEN 'lower' END, CASE i WHEN 7 THEN 1 ELSE d END,
    address->zipCode, items[1]->sku, tags[1], tags[-1], tags[0], numbers[i], m['a'], ARRAY[i, 1], ARRAY['a', 'bb'],
    MAP('a' := i, 'bb' := 2), STRUCT(a := i, b := STRUCT(c := s)), STRUCT(a := i)->a,
    CAST(i AS BIGINT), CAST(n AS INT), CAST(x AS INT), CAST(x AS BIGINT), CAST(d AS INT), CAST(n AS DOUBLE),
    CAST(x AS DECIMAL(5, 1)), CAST(d AS DECIMAL(3, 1)), CAST(i AS DECIMAL(3, 1)), CAST(i AS STRING), CAST(x AS STRING),
    CAST(d AS STRING), CAST(flag AS STRING), CAST(s AS INT), CAST(s AS BIGINT), CAST(s AS DOUBLE), CAST(s AS BOOLEAN),
    CAST(s AS DECIMAL(4, 1)), CAST(t AS STRING), CAST(t AS DATE), CAST(t AS TIME), CAST(CAST(t AS DATE) AS STRING),
    CAST(CAST(t AS TIME) AS STRING), CAST(CAST(t AS DATE) AS TIMESTAMP), CAST(numbers AS ARRAY<DOUBLE>)
"""

FUNCTIONS = r"""
    CONCAT(s, '-', camelCase), CONCAT_WS('/', s, camelCase), LCASE(s), UCASE(s), LEN(s), TRIM(s), SUBSTRING(s, 2),
    SUBSTRING(s, -2, 1), SUBSTRING(s, i, i), REPLACE(s, 'a', '$'), INSTR(s, 'b'), SPLIT(s, ','), SPLIT(s, ''),
    LPAD(s, 4, 'xy'), RPAD(s, 4, '.'), REGEXP_EXTRACT('\d+', s), REGEXP_EXTRACT('(\w),(\w)', s, 2),
    REGEXP_REPLACE(s, '(\w),', '-'), EXTRACTJSONFIELD(doc, '$.a[0].b'), EXTRACTJSONFIELD(doc, '$.a'),
    TO_JSON_STRING(s), TO_JSON_STRING(n), TO_JSON_STRING(address), TO_JSON_STRING(tags), TO_JSON_STRING(m),
    ABS(i), ABS(x), ABS(d), CEIL(x), CEIL(d), FLOOR(x), FLOOR(d), FLOOR(i), ROUND(x), ROUND(x, 1), ROUND(d),
    ROUND(d, 1), ROUND(n),
    SQRT(x), POWER(x, 2), ROUND(EXP(d / 100), 9), ROUND(LN(ABS(x) + 1), 9), PI(), ROUND(ATAN2(x, 2), 9),
    ROUND(SIN(d) + COS(d) + TAN(d) + ATAN(d) + ASIN(d / 1000) + 2 * ACOS(d / 1000), 9), GREATEST(i, 3), LEAST(s, 'b'),
    GREATEST(d, 1.5), ROUND(GEO_DISTANCE(d, 10, 48.1, x), 6), ROUND(GEO_DISTANCE(d, 10, 48.1, 2, 'MILES'), 6),
    UNIX_TIMESTAMP(t), UNIX_TIMESTAMP() > ROWTIME, FROM_UNIXTIME(n), UNIX_DATE(FROM_DAYS(i)),
    FORMAT_TIMESTAMP(t, 'yyyy-MM-dd''T''HH:mm:ss.SSS'), FORMAT_TIMESTAMP(t, 'd.M.yy h', 'Europe/Oslo'),
    TIMESTAMPTOSTRING(ROWTIME, 'uuuuMMdd HHmm', '+05:30'), PARSE_TIMESTAMP(stamp, 'dd.MM.yyyy HH:mm:ss.SSS'),
    STRINGTOTIMESTAMP(stamp, 'dd.MM.yyyy HH:mm:ss.SSS', 'Europe/Oslo'), TIMESTAMPADD(MINUTES, 90, t),
    TIMESTAMPSUB(DAYS, i, t), CONVERT_TZ(t, 'America/New_York', 'Asia/Tokyo'),
    COALESCE(i, n, 0), IFNULL(s, 'none'), NULLIF(i, 7), NULLIF(s, 'a'), AS_VALUE(k), ARRAY_LENGTH(items),
    ARRAY_CONTAINS(tags, s), ARRAY_JOIN(tags), ARRAY_JOIN(numbers, '+'), ARRAY_DISTINCT(numbers), ARRAY_MAX(numbers),
    ARRAY_MIN(numbers), MAP_KEYS(m)
"""

SUMS = "COUNT(*) AS n, COUNT(item) AS named, SUM(total) AS revenue, SUM(id) AS ids, AVG(id) AS mean"
SETS = "MIN(total) AS least, MAX(item) AS most, COUNT_DISTINCT(item) AS kinds, TOPK(total, 2) AS top"
ORDERED = (
    "EARLIEST_BY_OFFSET(item) AS earliest, LATEST_BY_OFFSET(total) AS latest, COLLECT_LIST(item) AS items, "
    "COLLECT_SET(item) AS distinct_items, COLLECT_LIST(id, 2) AS two, COLLECT_SET(item, 2) AS two_items"
)
BOUNDS = "WINDOWSTART AS since, WINDOWEND AS till"
JOINED = "o.id, total, amount FROM orders o {} JOIN payments p WITHIN (1 SECOND, 3 SECONDS) {} ON o.id = p.order_id"

#: For each query, its kind, its properties and its SELECT.
QUERIES: dict[str, tuple[str, str, str]] = {
    "operators": ("STREAM", "", f"SELECT k, {OPERATORS} FROM samples"),
    "functions": ("STREAM", "", f"SELECT k, {FUNCTIONS} FROM samples"),
    "filtered": ("STREAM", "TIMESTAMP='later'", "SELECT *, placed + 5 AS later FROM orders WHERE NOT (item = 'ink')"),
    "exploded": (
        "STREAM", "KEY_FORMAT='JSON'",
        "SELECT k, i, EXPLODE(items) AS item FROM samples WHERE s <> 'a' PARTITION BY k, i",
    ),
    "rekeyed": ("STREAM", "WRAP_SINGLE_VALUE=false", "SELECT k, item->sku FROM {exploded} PARTITION BY k"),
    "delimited": ("STREAM", "", "SELECT * FROM lines"),
    "single": ("STREAM", "FORMAT='KAFKA'", "SELECT n, s FROM lines PARTITION BY n"),
    "unkeyed": ("STREAM", "VALUE_FORMAT='JSON'", "SELECT n, s FROM {single} WHERE s IS NOT NULL PARTITION BY NULL"),
    "avro": (
        "STREAM", "VALUE_FORMAT='AVRO'",
        "SELECT k, i, n, x, d, s, flag, t, CAST(t AS DATE) AS day, blob, tags, address, items FROM samples",
    ),
    "from_avro": ("STREAM", "VALUE_FORMAT='JSON'", "SELECT * FROM {avro}"),
    "totals": (
        "TABLE", "",
        f"SELECT customer, {SUMS}, {SETS}, {ORDERED}, SUM(placed) AS big FROM orders GROUP BY customer",
    ),
    "overall": ("TABLE", "", "SELECT COUNT(*) AS n, SUM(amount) AS paid FROM payments"),
    "tumbling": (
        "TABLE", "",
        f"SELECT id % 3 - 1 AS part, {SUMS}, {BOUNDS} FROM orders WINDOW TUMBLING (SIZE 20 SECONDS) "
        + "GROUP BY id % 3 - 1 HAVING COUNT(*) <> 3",
    ),
    "hopping": (
        "TABLE", "KEY_FORMAT='JSON'",
        f"SELECT customer, item, {SUMS}, {BOUNDS} FROM orders "
        + "WINDOW HOPPING (SIZE 25 SECONDS, ADVANCE BY 10 SECONDS) GROUP BY customer, item",
    ),
    "tumbling_final": (
        "TABLE", "",
        f"SELECT customer, {SUMS}, {ORDERED}, {BOUNDS} FROM orders "
        + "WINDOW TUMBLING (SIZE 20 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY customer EMIT FINAL",
    ),
    "hopping_final": (
        "TABLE", "",
        f"SELECT item, {SUMS}, {SETS} FROM orders WINDOW HOPPING (SIZE 30 SECONDS, ADVANCE BY 10 SECONDS) "
        + "GROUP BY item HAVING COUNT(*) > 1 EMIT FINAL",
    ),
    "sessions": (
        "TABLE", "",
        f"SELECT customer, {SUMS}, {SETS}, {BOUNDS} FROM orders WINDOW SESSION (4 SECONDS) "
        + "GROUP BY customer EMIT FINAL",
    ),
    "gold": ("TABLE", "", "SELECT name, UCASE(city) AS city FROM customers WHERE level > 1"),
    "cities": ("TABLE", "", "SELECT city, COUNT(*) AS n, SUM(level) AS levels FROM customers GROUP BY city"),
    "enriched": (
        "STREAM", "",
        "SELECT customer, id, city, balance FROM orders LEFT JOIN customers c ON customer = c.name "
        + "JOIN accounts a ON customer = a.name WHERE balance > 10",
    ),
    "enriched_windows": (
        "TABLE", "",
        "SELECT city, COUNT(*) AS n FROM orders JOIN customers ON customer = name "
        + "WINDOW TUMBLING (SIZE 30 SECONDS) GROUP BY city",
    ),
    "paid": ("STREAM", "", "SELECT " + JOINED.format("", "")),
    "unpaid": ("STREAM", "", "SELECT " + JOINED.format("LEFT", "GRACE PERIOD 1 SECOND")),
    "unordered": ("STREAM", "", "SELECT " + JOINED.format("RIGHT", "GRACE PERIOD 1 SECOND")),
    "unmatched": ("STREAM", "", "SELECT ROWKEY, " + JOINED.format("FULL", "GRACE PERIOD 1 SECOND")),
    "both_tables": ("TABLE", "", "SELECT c.name, city, balance FROM customers c JOIN accounts a ON c.name = a.name"),
    "either_table": (
        "TABLE", "", "SELECT ROWKEY, city, balance FROM customers c FULL JOIN accounts a ON c.name = a.name",
    ),
    "billed": ("TABLE", "", "SELECT number, name, city, amount FROM invoices JOIN customers ON customer = name"),
    "unbilled": (
        "TABLE", "",
        "SELECT number, city, balance FROM invoices LEFT JOIN customers c ON customer = c.name "
        + "LEFT JOIN accounts a ON LCASE(payer) = a.name WHERE amount > 2",
    ),
    "billed_cities": (
        "TABLE", "",
        "SELECT city, COUNT(*) AS n, SUM(amount) AS due FROM invoices JOIN customers ON customer = name GROUP BY city",
    ),
}

#: The queries in which a row is taken back. Flink then forgets that row's time, and the native engine does not.
OWN_TIMES = {"cities", "either_table", "unbilled", "billed_cities"}

Record = dict[str, Any]

SAMPLES: list[Any] = [
    {},
    {
        "i": 7, "n": 7, "x": 2.5, "d": 12.35, "s": "a,b;c", "flag": True, "t": 1719835200123, "blob": "AQI=",
        "camelCase": "C", "it's; a `name`": 1, "tags": ["a,b;c", None, "z"], "numbers": [3, None, 1, 3],
        "m": {"b": 2, "a": 1, "ab": None}, "address": {"zipCode": 150, "city": "Oslo"},
        "items": [{"sku": "x", "amount": 1}, None, {"sku": "y"}], "doc": '{"a":[{"b":"x"}]}',
        "stamp": "01.07.2024 12:30:05.250", "extra": [1],
    },
    {
        "I": -2147483648, "N": 9223372036854775807, "X": -2.5, "D": -2.5, "S": " 42 ", "FLAG": False, "T": 0,
        "CAMELCASE": "", "TAGS": [], "NUMBERS": [], "M": {}, "ADDRESS": {"ZIPCODE": 1}, "ITEMS": [{"SKU": "u"}],
        "DOC": '{"a":[{"b":1.5}]}', "STAMP": "27.10.2024 02:30:00.000",
    },
    {"i": 0, "n": -1, "x": 1e20, "d": 0, "s": "", "t": -1500, "camelcase": "c", "items": [], "doc": '{"b":1}'},
    {"i": 2147483647, "x": -0.25, "d": -0.05, "s": "1.5", "t": 1704067199999, "doc": "{", "stamp": "1.7.2024"},
    {"i": -1, "n": 3, "x": 0, "d": 99.95, "s": "Yes", "numbers": [5], "stamp": "31.03.2024 02:30:00.000"},
    {"i": 2, "x": 1e-5, "s": '\tÄrger 100% "x"\n', "doc": '{"a":[{"b":true}]}', "stamp": "01.13.2024 00:00:00.000"},
    {"i": 1, "x": -1.15, "s": "a", "tags": ["a"], "address": {}, "stamp": "31.12.1969 23:59:58.500"},
    "not JSON",
    *({"t": text} for text in ("2024-07-01T12:00:00.123000+05:30", "2024-07-01 12:00:00Z", "1969-12-31T23:59:58.5")),
    {"t": "2024-02-29"},
]


def records() -> list[Record]:
    """Returns all input in the order of time. Each record has a topic, a partition, a key, a value and a timestamp."""
    found: list[Record] = []
    draw = random.Random(1)

    def add(topic: str, partition: int, key: object, value: object, at: int) -> None:
        found.append({"topic": topic, "partition": partition % PARTITIONS, "key": key, "value": value, "timestamp": at})

    def change_tables(number: int, at: int) -> None:
        city = ["Oslo", "Rome"][number if number < 2 else draw.randrange(2)]
        customer = {"city": city, "level": draw.randrange(4)}
        add("customers", number, f"c{number}", None if number > 3 and draw.random() < 0.4 else customer, at)
        if number != 3:
            account = {"balance": draw.randrange(50), "since": at - 5}
            add("accounts", number, f'"c{number}"', None if draw.random() < 0.2 else account, at)

    for index, sample in enumerate(SAMPLES):
        add("samples", index, None if index == 5 else f"k{index}", sample, START + index)
    found[1]["headers"] = {"trace": "abc"}
    for index, line in enumerate(['plain;1;1.50;true', '"a;""b""";-2;0.05;false', ";;;", " x ;4;100;TRUE"]):
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(START // 1000 + index))
        add("lines", index, str(index - 1), f"{line};{stamp}{['Z', '+01'][index % 2]}", START)
    add("lines", 0, "9", "no time;1;1;true;", START)
    for number in range(7):
        change_tables(number, START + 10)
    for order in range(120):
        at = START + 1000 * (order + 1)
        number = draw.randrange(8)
        item = draw.choice(["ink", "pen", "pad", None])
        value = {"id": order, "total": draw.randrange(10_000) / 100, "item": item, "placed": at}
        add("orders", number, f"c{number}", {**value, "placed": None} if order == 50 else value, at)
        if order % 4:
            paid = at + draw.choice([-2000, -1000, 0, 3000, 3001])
            add("payments", number, f"c{number}", {"order_id": order, "amount": order / 4}, max(START, paid))
        if order % 5 == 0:
            change_tables(draw.randrange(7), at + 500)
    for change in range(60):
        number = draw.randrange(20)
        customer, payer = (draw.choice([None, *(f"{letter}{it}" for it in range(8))]) for letter in "cC")
        invoice = None if draw.random() < 0.15 else {"customer": customer, "payer": payer, "amount": draw.randrange(9)}
        add("invoices", number, number.to_bytes(4), invoice, START + 2000 * change + 700)
    for partition in range(PARTITIONS):
        add("customers", partition, f"last{partition}", {"city": "Oslo", "level": 0}, END)
        add("accounts", partition, f'"other{partition}"', {"balance": 0, "since": END}, END)
        add("orders", partition, f"z{partition}", {"id": -1 - partition, "item": "pen", "placed": END}, END)
        add("payments", partition, f"z{partition}", {"order_id": -1 - partition}, END)
    return sorted(found, key=lambda record: record["timestamp"])


def statement(name: str, prefix: str) -> str:
    """Returns the statement of a query, whose result and topic start with `prefix`."""
    kind, properties, select = QUERIES[name]
    for other in QUERIES:
        select = select.replace(f"{{{other}}}", f"{prefix}_{other}")
    properties = ", ".join(filter(None, [f"KAFKA_TOPIC='{prefix}_{name}'", properties]))
    return f"CREATE OR REPLACE {kind} {prefix}_{name} WITH ({properties}) AS {select};"
