// Uses the REST API over HTTP/2 with the package ksqldb-client.
const assert = require("node:assert/strict");
const [tools, address] = process.argv.slice(2);
const Client = require(tools + "/node/node_modules/ksqldb-client");

async function main() {
  const [host, port] = address.split(":");
  const client = new Client({ host: "http://" + host, port });
  await client.connect();
  const created = await client.executeStatement(
    "CREATE STREAM js (id INT KEY, item STRING) WITH (KAFKA_TOPIC='js', FORMAT='JSON', PARTITIONS=1);",
  );
  assert.equal(created.status, 200);
  assert.deepEqual((await client.listStreams()).map((s) => s.name), ["JS"]);
  assert.equal((await client.describeSource("js")).topic, "js");
  assert.equal((await client.insertInto("js", { id: 1, item: "tea" })).status, 200);
  const want = [{ ID: 1, ITEM: "tea" }];
  assert.deepEqual((await client.query("SELECT * FROM js;")).data.rows, want);
  assert.equal((await client.query("SELECT nothing FROM js;")).status, 400);

  const pushed = [];
  const onData = ({ metadata, rows }) => {
    if (rows?.length) {
      pushed.push(...rows);
      client.terminatePushQuery(metadata.queryId);
    }
  };
  const properties = { "auto.offset.reset": "earliest" };
  await client.streamQuery("SELECT * FROM js EMIT CHANGES;", onData, { properties });
  assert.deepEqual(pushed, want);
  await client.disconnect();
}

main();
