"""Uses a SQL server through ksql-python-ng, with both versions of HTTP. Usage: client.py HOST:PORT"""

import json
import sys

from ksql import KSQLAPI, errors, utils  # type: ignore[import-not-found]


def main(address: str) -> None:
    client = KSQLAPI(f"http://{address}", timeout=120)
    client.ksql("CREATE STREAM py (id STRING KEY, n INT) WITH (KAFKA_TOPIC='py', VALUE_FORMAT='JSON', PARTITIONS=1)")
    client.create_stream_as("py_large", ["id", "n"], "py", kafka_topic="py-large", conditions="n > 1")
    try:
        client.ksql("DESCRIBE missing")
        raise AssertionError("the stream was described")
    except errors.KSQLError as error:
        assert error.error_code == 40001, error

    push = client.query("SELECT * FROM py_large EMIT CHANGES", use_http2=True)
    query_id = json.loads(next(push))["queryId"]
    acks = client.inserts_stream("py", [{"id": "a", "n": n} for n in range(3)])
    assert acks == [{"status": "ok", "seq": n} for n in range(3)], acks
    assert json.loads(next(push)) == ["a", 2]
    assert client.close_query(query_id) and list(push) == [] and not client.close_query(query_id)

    rows = list(client.query("SELECT n FROM py", use_http2=True, parse=True))
    assert rows == [{"N": 0}, {"N": 1}, {"N": 2}], rows
    earliest = {"ksql.streams.auto.offset.reset": "earliest"}
    text = "".join(client.query("SELECT n FROM py EMIT CHANGES LIMIT 1", stream_properties=earliest))
    assert json.loads(text)[1:] == [{"row": {"columns": [0]}}, {"finalMessage": "Limit Reached"}], text
    assert any(it["name"] == "ksql.service.id" for it in client.get_properties())
    utils.drop_all_streams(client, prefix="py")
    assert utils.get_all_streams(client, prefix="py") == []


main(sys.argv[1])
