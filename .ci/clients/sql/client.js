// Uses a SQL server through ksqldb-client, which speaks HTTP/2. Usage: node client.js HOST:PORT
"use strict";
const assert = require("node:assert/strict");
const http2 = require("node:http2");
const { once } = require("node:events");
const KsqldbClient = require("ksqldb-client");

async function main(host, port) {
  const client = new KsqldbClient({ host: `http://${host}`, port, timeout: 120000 });
  await client.connect();
  for (const statement of [
    "CREATE STREAM js (id STRING KEY, n INT) WITH (KAFKA_TOPIC='js', VALUE_FORMAT='JSON', PARTITIONS=1);",
    "CREATE TABLE js_sums AS SELECT id, SUM(n) AS total FROM js GROUP BY id;",
  ]) {
    assert.equal((await client.executeStatement(statement)).error, undefined);
  }
  assert.equal((await client.executeStatement("DROP STREAM missing;")).error.error_code, 40001);

  // The requests share the connection with the push query.
  const rows = [];
  let start, finish;
  const started = new Promise((resolve) => (start = resolve));
  const complete = new Promise((resolve) => (finish = resolve));
  const push = client.streamQuery("SELECT * FROM js_sums WHERE id = 'b' EMIT CHANGES;", (data) => {
    start(data.metadata.queryId);
    rows.push(...(data.rows ?? []));
    if (rows.length > 0) finish();
  });
  const queryId = await started;
  for (const row of [{ id: "a", n: 1 }, { id: "a", n: 2 }, { id: "b", n: 5 }]) {
    assert.deepEqual((await client.insertInto("js", row)).data.rows, [{ status: "ok", seq: 0 }]);
  }
  assert.equal((await client.insertInto("js", { n: "five" })).error.status, "error");
  await complete;
  assert.deepEqual(rows, [{ ID: "b", TOTAL: 5 }]);
  assert((await client.listQueries()).some((query) => query.id === queryId && query.queryType === "PUSH"));
  assert.equal((await client.terminatePushQuery(queryId)).status, 200);
  assert.equal((await push).status, 200);

  assert.deepEqual((await client.query("SELECT * FROM js_sums WHERE id = 'a';")).data.rows, [{ ID: "a", TOTAL: 3 }]);
  const all = [];
  await client.streamQuery("SELECT n FROM js;", (data) => all.push(...(data.rows ?? [])));
  assert.deepEqual(all, [{ N: 1 }, { N: 2 }, { N: 5 }]);
  assert((await client.listStreams()).some((stream) => stream.name === "JS"));
  assert((await client.listTables()).some((table) => table.name === "JS_SUMS"));
  assert((await client.listTopics()).some((topic) => topic.name === "js"));
  assert.deepEqual((await client.describeSource("js")).fields.map((field) => field.name), ["ID", "N"]);
  await client.disconnect();

  // The check of the host name also applies to HTTP/2, which has no Host header.
  const session = http2.connect(`http://${host}:${port}`);
  const [headers] = await once(session.request({ ":path": "/info", ":authority": "page.example" }), "response");
  assert.equal(headers[":status"], 403);
  session.destroy();
}

main(...process.argv[2].split(":")).catch((error) => {
  console.error(error);
  process.exit(1);
});
