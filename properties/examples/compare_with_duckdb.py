"""Compares the batch evaluator of `properties/src/sql` with DuckDB:

    cargo run --example sql_cases -- 1000 | python3 properties/examples/compare_with_duckdb.py

Each case is translated to standard SQL. Where the evaluator allows several results, DuckDB's must be one of them.
"""

import json
import sys
from collections import Counter
from typing import Any

import duckdb  # type: ignore[import-not-found, unused-ignore]

Json = Any
#: A query for the rows of the output, and one for the skipped records.
Translation = tuple[str, str]

ORIGIN = "l.topic, l.part, l.pos"
#: A time from which a record is far ahead of the clock.
FUTURE = 7_260_000_000_000
NOTHING_SKIPPED = "SELECT 1 WHERE false"
AGGREGATES = {
    "COUNT": "count({0})",
    "SUM": "coalesce(sum({0}), 0)",
    "MIN": "min({0})",
    "MAX": "max({0})",
    "COUNT_DISTINCT": "count(DISTINCT {0})",
    "TOPK": "coalesce(max({0}, 2), [])",
    "EARLIEST_BY_OFFSET": "arg_min({0}, [l.seen, l.id])",
    "LATEST_BY_OFFSET": "arg_max({0}, [l.seen, l.id])",
}
#: Decodes the records. `seen` is the largest time so far in a row's partition, unless it is in the future.
RECORDS = f"""
CREATE OR REPLACE TABLE records AS
SELECT *, CASE WHEN is_table AND k IS NULL THEN 'null_key'
               WHEN value IS NULL THEN NULL
               WHEN NOT json_valid(value) THEN 'undecodable'
               WHEN json_type(value, '$.v') NOT IN ('BIGINT', 'UBIGINT', 'NULL') THEN 'undecodable'
               WHEN $has_windows AND ts >= {FUTURE} THEN 'invalid_time' END AS problem
FROM (SELECT r->>0 AS topic, (r->>1)::BIGINT AS part, (r->>2)::BIGINT AS pos, (r->>3)::BIGINT AS ts, r->>4 AS k,
             r->>5 AS value, list_contains($tables::TEXT[], r->>0) AS is_table
      FROM unnest(from_json($records, '["JSON"]')) AS t(r))
"""
ROWS = f"""
CREATE OR REPLACE TABLE rows AS
SELECT *, part * 1000000 + pos AS id,
       max(if(ts < {FUTURE}, ts, 0)) OVER (PARTITION BY topic, part ORDER BY pos) AS seen,
       value->>'g' AS g, (value->>'v')::BIGINT AS v, (value->>'w')::BIGINT AS w,
       pos = max(pos) OVER (PARTITION BY topic, k) AS is_latest
FROM (SELECT * FROM records WHERE problem IS NULL)
"""
WATERMARK = "(SELECT max(ts) FROM rows WHERE NOT is_table)"


def expression(tree: Json) -> str:
    ((kind, content),) = tree.items()
    if kind == "Literal":
        return f"{content}::BIGINT"
    if kind == "Column":
        return f"{'lr'[content[0]]}.{content[1]}"
    name, operands = content[0], [expression(operand) for operand in content[1]]
    template = {
        "/": "({0} // nullif({1}, 0))",
        "%": "({0} % nullif({1}, 0))",
        "NOT": "(NOT {0})",
        "IS NULL": "({0} IS NULL)",
        "CASE": "CASE WHEN {0} THEN {1} ELSE {2} END",
        "AS_VALUE": "{0}",
    }.get(name)
    if template:
        return template.format(*operands)
    if kind == "Call":
        return f"{name}({', '.join(operands)})"
    applied = f"({operands[0]} {name} {operands[1]})"
    # In ksqlDB's dialect, a comparison with NULL is false.
    return f"coalesce({applied}, false)" if name in ("=", "<", ">=") else applied


class Query:
    def __init__(self, tree: Json) -> None:
        ((self.kind, self.body),) = tree["body"].items()
        self.has_filter = tree["filter"] is not None
        self.filter = expression(tree["filter"]) if self.has_filter else "true"
        self.is_table = [topic["is_table"] for topic in tree["inputs"]]
        self.tables = [topic["name"] for topic in tree["inputs"] if topic["is_table"]]
        self.has_windows = bool(self.body.get("window") or self.body.get("within"))
        self.names = [topic["name"] for topic in tree["inputs"]]

    def rows(self, side: int, condition: str = "true") -> str:
        return f"(SELECT * FROM rows WHERE topic = '{self.names[side]}' AND value IS NOT NULL AND {condition})"

    def columns(self) -> str:
        return ", ".join(f"{expression(column)} AS C{index}" for index, column in enumerate(self.body["columns"]))

    def translate(self) -> Translation:
        if self.kind == "Project":
            return self.projection()
        if self.kind == "Aggregate":
            return self.table_aggregate() if self.is_table[0] else self.stream_aggregate()
        if self.is_table[0]:
            return self.table_join()
        return self.stream_table_join() if self.is_table[1] else self.stream_join()

    def projection(self) -> Translation:
        if self.is_table[0]:
            source = self.rows(0, "is_latest")
            return f"SELECT l.k AS KK, {self.columns()} FROM {source} l WHERE {self.filter}", NOTHING_SKIPPED
        key = expression(self.body["partition_by"]) if self.body["partition_by"] else "l.k"
        rows = f"""SELECT {key} AS KK, {self.columns()}, l.id AS ID, l.ts AS ROWTIME
                   FROM {self.rows(0)} l WHERE {self.filter}"""
        if not self.has_filter:
            rows += f""" UNION ALL BY NAME SELECT {"NULL" if "l.g" in key else key} AS KK, l.ts AS ROWTIME
                         FROM rows l WHERE value IS NULL"""
        return rows, NOTHING_SKIPPED

    def grouped(self, condition: str = "true") -> str:
        """Returns the rows that pass the filter, with their group as `kk`."""
        key = expression(self.body["key"])
        return f"(SELECT l.*, {key} AS kk FROM {self.rows(0, condition)} l WHERE {self.filter})"

    def aggregates(self) -> tuple[str, str]:
        """Returns the columns, and the condition of HAVING."""
        calls = [AGGREGATES[name].format(expression(argument)) for name, argument in self.body["calls"]]
        columns = ", ".join(["count(l.id) AS N", *(f"{call} AS C{index}" for index, call in enumerate(calls))])
        return columns, "count(l.id) {} {}".format(*self.body["having"]) if self.body["having"] else "true"

    def null_groups(self) -> str:
        return f"SELECT {ORIGIN}, 'null_key' FROM {self.grouped()} l WHERE kk IS NULL"

    def table_aggregate(self) -> Translation:
        columns, having = self.aggregates()
        # A group stays after its last row has left it. For such a group, no row may reach the aggregates.
        current = f"SELECT kk AS KK, {columns} FROM {self.grouped('is_latest')} l WHERE kk IS NOT NULL GROUP BY kk"
        empty = f"""SELECT * FROM (SELECT kk AS KK FROM {self.grouped()} WHERE kk IS NOT NULL
                                   EXCEPT SELECT kk FROM {self.grouped("is_latest")}),
                                  (SELECT {columns} FROM {self.rows(0, "false")} l)"""
        condition = having.replace("count(l.id)", "N")
        return f"SELECT * FROM ({current} UNION ALL {empty}) WHERE {condition}", self.null_groups()

    def stream_aggregate(self) -> Translation:
        columns, having = self.aggregates()
        members = f"(SELECT * FROM {self.grouped()} WHERE kk IS NOT NULL)"
        skipped = self.null_groups()
        window, grace, bounds, groups = self.body["window"], self.body["grace"], "", "kk"
        if window and "Time" in window:
            size, advance = window["Time"]["size"], window["Time"]["advance"]
            last = f"ts // {advance} * {advance}"
            skipped += f" UNION ALL SELECT {ORIGIN}, 'late' FROM {members} l WHERE {last} + {size + grace} <= seen"
            members = f"""(SELECT *, {last} - back * {advance} AS start FROM {members}, range(10) AS t(back)
                           WHERE start + {size} > ts AND start + {size + grace} > seen)"""
            bounds, groups = f", [start, start + {size}] AS BOUNDS", "kk, start"
            is_closed = f"start + {size + grace} <= {WATERMARK}"
        elif window:
            gap = window["Session"]["gap"]
            ends = f"(SELECT *, max(ts) OVER (PARTITION BY kk, session) AS last FROM {sessions(members, gap)})"
            skipped += f" UNION ALL SELECT {ORIGIN}, 'late' FROM {ends} l WHERE last + {gap + grace} < seen"
            members = sessions(f"(SELECT * EXCLUDE (session) FROM {ends} WHERE last + {gap + grace} >= seen)", gap)
            bounds, groups = ", [min(ts), max(ts)] AS BOUNDS", "kk, session"
            is_closed = f"max(ts) + {gap + grace} < {WATERMARK}"
        if self.body["is_final"]:
            having += f" AND {is_closed}"
        rows = f"""SELECT kk AS KK, {columns}, list(l.id ORDER BY l.id) AS IDS, max(ts) AS ROWTIME{bounds}
                   FROM {members} l GROUP BY {groups} HAVING {having}"""
        return rows, skipped

    def table_join(self) -> Translation:
        left, right = (self.rows(side, "is_latest") for side in (0, 1))
        key = expression(self.body["keys"][0])
        rows = f"""SELECT coalesce(l.k, r.k) AS KK, {self.columns()}
                   FROM {left} l {self.body["kind"]} JOIN {right} r ON {key} = r.k WHERE {self.filter}"""
        return rows, NOTHING_SKIPPED

    def stream_table_join(self) -> Translation:
        key = expression(self.body["keys"][0])
        is_inner = self.body["kind"] == "INNER"
        matched = f"""(SELECT l.*, (SELECT max(r.id) FROM rows r
                                    WHERE r.topic = '{self.names[1]}' AND r.k = {key} AND r.ts <= l.ts) AS version
                       FROM {self.rows(0)} l)"""
        rows = f"""SELECT {key} AS KK, {self.columns()}, l.id AS ID, l.ts AS ROWTIME
                   FROM {matched} l {self.body["kind"]} JOIN {self.rows(1)} r ON l.version = r.id WHERE {self.filter}"""
        return rows, f"SELECT {ORIGIN}, 'null_key' FROM {self.rows(0)} l WHERE {is_inner} AND {key} IS NULL"

    def stream_join(self) -> Translation:
        before, after = self.body["within"]
        grace, kind = self.body["grace"], self.body["kind"]
        sides, skipped = [], []
        for side, ahead in enumerate((after, before)):
            key = self.body["keys"][side]["Column"][1]
            source = f"""(SELECT *, {key} AS kk, ts + {ahead + (10**8 if grace is None else grace)} AS open_until
                          FROM {self.rows(side)})"""
            is_preserved = kind in ("FULL", ("LEFT", "RIGHT")[side])
            sides.append(f"(SELECT * FROM {source} WHERE {is_preserved} OR open_until >= seen)")
            if not is_preserved:
                skipped.append(f"SELECT {ORIGIN}, 'late' FROM {source} l WHERE kk IS NOT NULL AND open_until < seen")
                skipped.append(f"SELECT {ORIGIN}, 'null_key' FROM {source} l WHERE kk IS NULL")
        is_written = f"""{grace is None} OR l.id IS NOT NULL AND r.id IS NOT NULL OR coalesce(l.kk, r.kk) IS NULL
                         OR coalesce(l.open_until, r.open_until) < {WATERMARK}"""
        rows = f"""SELECT coalesce(l.kk, r.kk) AS KK, {self.columns()}, l.id AS ID, r.id AS ID_R,
                          greatest(l.ts, r.ts) AS ROWTIME
                   FROM {sides[0]} l {kind} JOIN {sides[1]} r
                     ON l.kk = r.kk AND r.ts BETWEEN l.ts - {before} AND l.ts + {after}
                     AND l.open_until >= l.seen AND r.open_until >= r.seen
                   WHERE ({is_written}) AND {self.filter}"""
        return rows, " UNION ALL ".join(skipped) or NOTHING_SKIPPED


def sessions(rows: str, gap: int) -> str:
    """Numbers the sessions of each group."""
    order = "PARTITION BY kk ORDER BY ts, id"
    starts = f"(SELECT *, coalesce(ts - lag(ts) OVER ({order}) > {gap}, true) AS is_first FROM {rows})"
    return f"(SELECT * EXCLUDE (is_first), sum(is_first::INT) OVER ({order}) AS session FROM {starts})"


def identity(row: dict[str, Json], is_table: bool) -> Json:
    if is_table:
        return {"Key": [row["KK"], row.get("BOUNDS")]}
    ids = [row["ID"], row.get("ID_R")]
    return {"Tombstone": [row["KK"], row["ROWTIME"]]} if ids == [None, None] else {"Ids": ids}


def compare(database: Any, case: Json) -> int:
    """Fails unless DuckDB agrees. Returns the number of its rows."""
    query = Query(case["query"])
    rows_sql, skipped_sql = query.translate()
    parameters = {"records": json.dumps(case["records"]), "tables": query.tables, "has_windows": query.has_windows}
    database.execute(RECORDS, parameters)
    database.execute(ROWS)
    result = database.execute(rows_sql)
    rows = [dict(zip([column[0] for column in result.description], values)) for values in result.fetchall()]
    allowed = {json.dumps(key): value for key, value in case["rows"]}
    counts: Counter[str] = Counter()
    for row in rows:
        key = json.dumps(identity(row, query.is_table[0] or query.kind == "Aggregate"))
        counts[key] += 1
        forms = allowed.get(key, {}).get("forms", [])
        assert any(all(row[name] in values for name, values in form.items()) for form in forms), (row, forms)
    for key, expected in allowed.items():
        assert expected["counts"][0] <= counts[key] <= expected["counts"][1], (key, expected, counts[key])
    skipped = database.execute(f"SELECT {ORIGIN}, problem FROM records l WHERE problem IS NOT NULL").fetchall()
    skipped += database.execute(skipped_sql).fetchall()
    assert sorted(skipped) == sorted((*origin, problem) for origin, problem in case["skipped"]), "skipped records"
    return len(rows)


def main() -> None:
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    cases: Counter[str] = Counter()
    rows = 0
    for seed, line in enumerate(sys.stdin):
        case = json.loads(line)
        try:
            rows += compare(database, case)
        except (AssertionError, duckdb.Error) as error:
            sys.exit(f"DuckDB disagrees for seed {seed}: {case['select']}\n{error}")
        cases[case["kind"]] += 1
    if not rows:
        sys.exit("The input has no case with rows.")
    print(f"DuckDB agrees on {rows} rows of {cases.total()} queries: {dict(sorted(cases.items()))}")


if __name__ == "__main__":
    main()
