// Visits every page and performs every action of the console. test/e2e/console sets up the cluster.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { launch } from "./browser.js";
import { simulatedUser } from "./user.js";

const [base, inputDevice, colorScheme, width, screenshotDir] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({
  colorScheme,
  viewport: { width: +width, height: 900 },
  timezoneId: "Asia/Kolkata",
});
page.setDefaultTimeout(60_000);
const user = await simulatedUser(page, inputDevice, screenshotDir);
const { activate, fill, expectText, expectNoText, checkPage, report } = user;
const externalRequests = [];
page.on("request", (r) => r.url().startsWith(base) || externalRequests.push(r.url()));

// The commands that the console shows connect to the SASL listener, so they need the credentials of a user.
const configDir = mkdtempSync(join(tmpdir(), "moldau-console-"));
const adminConfig = join(configDir, "admin.properties");
writeFileSync(
  adminConfig,
  [
    "security.protocol=SASL_PLAINTEXT",
    "sasl.mechanism=SCRAM-SHA-512",
    "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule " +
      'required username="admin" password="secret";',
  ].join("\n"),
);

const shell = (line, env) => execSync(line, { encoding: "utf8", stdio: "pipe", env: { ...process.env, ...env } });
/** Runs the first command that the page shows. */
const runShownCommand = async () =>
  shell(await page.locator(".shell code").first().textContent(), { MOLDAU_CONFIG: adminConfig });
const expectHeading = (title) => page.getByRole("heading", { level: 1, name: title, exact: true }).waitFor();
const expectFormClosed = () => page.locator("form.action").waitFor({ state: "detached" });

async function open(section, name) {
  await activate(section, "header");
  await expectHeading(section);
  if (name) {
    await activate(name);
    await expectHeading(name);
  }
}

async function submit(fields, button) {
  await fill(fields);
  await activate(button);
}

async function runAction(link, fields, button) {
  await activate(link);
  await page.locator("form.action").waitFor();
  await submit(fields, button);
}

async function downloadContents() {
  const [download] = await Promise.all([page.waitForEvent("download"), activate("Download")]);
  return readFileSync(await download.path(), "utf8");
}

const avro = (more = "") => `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}${more}]}`;

const steps = {
  async login() {
    await page.goto(base + "#/topics?q=ord");
    await submit({ User: "admin", Password: "wrong" }, "Log in");
    await page.getByRole("alert").waitFor();
    await checkPage("login");
    await submit({ Password: "secret" }, "Log in");
    await expectText("orders");
    await expectNoText("clicks");
  },

  async flow() {
    await open("Data flow");
    await expectText("group billing, reading orders: not running");
    await expectNoText("order-stats-totals-changelog");
    assert.match(await runShownCommand(), /topic mirror +application order-stats/);
    await checkPage("flow");
    await activate(/^share group archive/, ".flow");
    await expectText("Upstream and downstream of share group archive");
    await expectNoText("order-stats");
    await page.getByRole("row", { name: /^kgo .*clicks .*\d\/s/ }).waitFor();
    await checkPage("flow-focus");
    await fill({ "Search the data flow": "BILL" });
    await expectNoText("archive");
    await activate("Open topic orders");
    await expectHeading("orders");
    await activate("Flow");
    await expectText("billing", "Writers");
    await checkPage("topic-flow");
    await activate("Delete");
    await expectText("group billing reads it");
    await checkPage("delete-used");
    await activate("Cancel");
  },

  async topics() {
    await open("Topics");
    await activate("Size");
    await page.locator("tbody tr:first-child", { hasText: "oddities" }).waitFor();
    await checkPage("topics");
    await runAction("New topic", { Name: "no name" }, "Create");
    await page.getByRole("alert").waitFor();
    await fill({ Name: "fresh", Partitions: "2" });
    await expectText("moldau topics create fresh --partitions 2");
    await checkPage("create");
    await activate("Create");
    await expectHeading("fresh");
    await runAction("Add partitions", { "New partition count": "4" }, "Add");
    await expectFormClosed();
    await activate("Partitions");
    await page.locator("tbody tr").nth(3).waitFor();
    await checkPage("partitions");
    await activate("Settings");
    await fill({ "Search settings": "retention" });
    await runAction("Change retention.ms", { Value: "9223372036854775807" }, "Set");
    await expectFormClosed();
    await expectText("9223372036854775807");
    await checkPage("settings");
    await runAction("Unset retention.ms", {}, "Unset");
    await expectNoText("9223372036854775807");
  },

  // An action that completes after the user has left its form must not open another page.
  async slowAction() {
    await open("Topics");
    let hold;
    const held = new Promise((resolve) => (hold = resolve));
    await page.route(/topics\/create/, hold, { times: 1 });
    await runAction("New topic", { Name: "late" }, "Create");
    await expectText("Working…");
    await page.keyboard.press("Escape");
    await expectFormClosed();
    const created = page.waitForEvent("requestfinished", (request) => request.method() === "POST");
    await (await held).continue();
    await created;
    await expectText(/^late$/);
    assert.equal(page.url(), base + "#/topics");
  },

  async records() {
    await open("Topics", "orders");
    await expectText("The newest 50 records", "order-59", "+05:30");
    await checkPage("records");
    await activate("Local time");
    await expectNoText("+05:30");
    await activate("Oldest");
    await expectText("order-0");
    await activate("Next");
    await expectText("10 records, oldest first. No more records.");
    await submit({ Since: "150m" }, "Search");
    await expectText(/^3 records, oldest/);
    assert.equal((await runShownCommand()).trim().split("\n").length, 3);
    await submit({ Since: "", Filter: "value.amount >" }, "Search");
    await page.getByRole("alert").waitFor();
    await submit({ Filter: "value.amount >= 580" }, "Search");
    await expectText(/^2 records found \(60 scanned/);
    assert.match(await downloadContents(), /^.*9007199254741050.*\n.*9007199254741051.*\n$/);
    assert.match(await runShownCommand(), /9007199254741051/);
    await submit({ Filter: "", Key: "order-1" }, "Search");
    await expectText(/^1 record found/);
    await page.reload();
    await expectText(/^1 record found/);
    assert.match(await runShownCommand(), /9007199254740993/);
    await checkPage("key");
    await activate("0");
    await expectText('"id": 9007199254740993');
    await checkPage("record");
    await runAction("Edit and send", { Topic: "fresh", Key: "it's" }, "Send");
    await expectText("Sent to fresh");
    await checkPage("send");
    await runShownCommand();
    const [first, second] = shell("moldau consume fresh --to end -f '%k %h %v\\n'").split("\n");
    assert.match(first, /^it's source.web.*9007199254740993/);
    assert.equal(first, second);
    await page.keyboard.press("Escape");
    await expectFormClosed();
  },

  async unusualRecords() {
    await open("Topics", "oddities");
    await expectText(/^null$/, /^empty$/, "<img src=x");
    await checkPage("oddities");
    await activate("2");
    await expectText("truncated");
    await expectNoText("THE END");
    await activate("Show all");
    await expectText("THE END");
    await activate("oddities");
    await activate("4");
    await expectText("ca fe ba be");
    await activate("oddities");
    await activate("0");
    await runAction("Send again", {}, "Send");
    await expectText("partition 0, offset 5");
    await checkPage("again");
    await runShownCommand();
    const [original, ...copies] = shell("moldau consume oddities --key gone --to end -o json")
      .trim()
      .split("\n")
      .map((line) => ({ ...JSON.parse(line), offset: 0, timestamp: 0 }));
    assert.deepEqual(copies, [original, original]);
    await open("Topics", "payments");
    await activate("0");
    await expectText("masked");
    await expectNoText(/4111|Send again/);
    assert.doesNotMatch(await downloadContents(), /41111111/);
  },

  async live() {
    await open("Topics", "fresh");
    await activate("Live");
    await expectText("2 records so far");
    shell("moldau produce fresh just-now");
    await expectText("just-now");
    await checkPage("live");
    await activate("Exit live mode");
    await runAction("Delete records", { "Type fresh to confirm": "fresh" }, "Delete all records");
    await expectFormClosed();
    await expectText("No records.");
  },

  async compare() {
    await open("Topics", "orders");
    await activate("Compare");
    await submit({ "With topic": "mirror" }, "Compare");
    await expectText("retention.ms", "order-5", "order-6", /^missing$/);
    await checkPage("compare");
    await activate("Groups", "main");
    await expectText("billing");
    await expectNoText("analytics");
  },

  async overview() {
    await open("Overview");
    await expectText("The cluster is healthy", "billing");
    await page.locator("canvas").first().waitFor();
    await checkPage("overview");
  },

  async groups() {
    await open("Groups");
    await checkPage("groups");
    await activate("analytics");
    await expectText("The group keeps up", "counter", /^consumer$/);
    await checkPage("healthy");
    await open("Groups", "billing");
    await expectText("Record 12 of orders-1", "order-37");
    await checkPage("lagging");
    await activate("Skip this record");
    await expectText("0 offsets will be read again, 1 skipped", "order-37");
    await submit({ "Reset to": "a specific offset", Value: "15", "Topic or partitions": "" }, "Preview");
    await expectText("10 offsets will be read again, 3 skipped", "order-45");
    await checkPage("reset");
    const lag = () => JSON.parse(shell("moldau groups describe billing -o json"))[0].lag;
    assert.equal(lag(), 8);
    await activate("Apply the reset");
    await expectHeading("billing");
    assert.equal(lag(), 15);
    await runAction("Delete", { "Type billing to confirm": "billing" }, "Delete the group");
    await expectHeading("Groups");
    await expectNoText("billing");
  },

  async shareGroups() {
    await open("Groups", "archive");
    await expectText(/^share$/, /^Start offset$/, "The group keeps up", "archiver", "clicks: 0");
    await checkPage("queue");
    await open("Groups", "packers");
    await expectText("No consumer is reading");
    await activate("Reset offsets");
    await activate("Preview");
    await expectText("45 offsets will be read again");
    await activate("Apply the reset");
    await expectHeading("packers");
    assert.equal(JSON.parse(shell("moldau share describe packers -o json"))[0].lag, 59);
    await runAction("Delete", { "Type packers to confirm": "packers" }, "Delete the group");
    await expectHeading("Groups");
    await expectNoText("packers");
  },

  async streams() {
    await open("Streams");
    assert.match(await runShownCommand(), /order-stats +Stable +1 +6 +59/);
    await checkPage("streams");
    await activate("order-stats");
    await expectHeading("order-stats");
    await page.getByRole("img", { name: /^Subtopology 0: Source mirror.*lag 59/ }).waitFor();
    await expectText("order-stats-totals-changelog", "0_0 0_1 0_2 1_0 1_1 1_2");
    assert.match(await runShownCommand(), /JoinTable/);
    await checkPage("application");
  },

  async schemas() {
    await open("Schemas");
    await runAction("New schema", { Subject: "fresh-value", Schema: avro() }, "Register");
    await expectHeading("fresh-value");
    await runAction("Check compatibility", { Schema: avro(',{"name":"city","type":"string"}') }, "Check");
    await expectText(/The schema is not compatible[^]*city/);
    await checkPage("incompatible");
    await activate("Cancel");
    await runAction("New version", { Schema: avro(',{"name":"city","type":"string","default":""}') }, "Register");
    await page.locator("ins", { hasText: '"city"' }).waitFor();
    await runAction("Set compatibility", { Level: "FULL" }, "Set");
    await expectFormClosed();
    await expectText(/^FULL$/);
    await checkPage("schema");
    await open("Schemas");
    await checkPage("schemas");
    await activate("fresh");
    await runAction(
      "Send a record",
      { Value: '{"id":9223372036854775807,"city":"Brno"}', "Value format": "JSON with schema", Partition: "3" },
      "Send",
    );
    await expectText("Sent to fresh");
    await activate("Close");
    await activate(/^\d+$/);
    await expectText("AVRO", '"id": 9223372036854775807');
    await activate("Schema 2");
    await activate("fresh-value");
    await runAction("Delete", { "Type fresh-value to confirm": "fresh-value" }, "Delete the subject");
    await expectText("There are no schemas");
    await open("Topics", "fresh");
    await activate("Delete");
    assert(await page.getByRole("button", { name: "Delete the topic" }).isDisabled());
    await fill({ "Type fresh to confirm": "fresh" });
    await checkPage("delete");
    await activate("Delete the topic");
    await expectHeading("Topics");
    await expectNoText("fresh");
  },

  async connectors() {
    await open("Connectors");
    await expectText("There are no connectors");
    await runAction("New connector", {}, "Try");
    await expectText('"viewtime"');
    await checkPage("connector-try");
    await activate("Create");
    await expectHeading("pageviews");
    await expectText("Task 0 is writing", "kafka.topic", "current.iteration");
    await checkPage("connector");
    await runAction("Restart", {}, "Restart the connector");
    await expectFormClosed();
    await runAction("Pause", {}, "Pause the connector");
    await expectText("The connector is paused");
    await runAction("Resume", {}, "Resume the connector");
    await expectNoText("The connector is paused");
    await open("Connectors");
    await expectText("1 of 1");
    assert.match(await runShownCommand(), /pageviews +source/);
    await checkPage("connectors");
    await activate("pageviews");
    await runAction("Delete", { "Type pageviews to confirm": "pageviews" }, "Delete the connector");
    await expectText("There are no connectors");
  },

  async sql() {
    await open("SQL");
    await expectText("There are no queries");
    await submit({ Statements: "SHOW STRAEMS;" }, "Run");
    await expectText("Line 1, column 6", "did you mean STREAMS?");
    const script = `
      CREATE STREAM sales (item STRING KEY, price DECIMAL(5, 2))
        WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=1);
      INSERT INTO sales VALUES ('tea', 1.25);
      INSERT INTO sales VALUES ('tea', 2.25);
      SET 'auto.offset.reset'='earliest';`;
    await submit({ Statements: `${script} CREATE STREAM copy AS SELECT * FROM sales;` }, "Run");
    await page.getByRole("cell", { name: "running", exact: true }).waitFor();
    await submit({ Statements: "SELECT item, SUM(price) AS total FROM copy GROUP BY item EMIT CHANGES;" }, "Run");
    await expectText("3.50", "Changes received: 2");
    await expectNoText("1.25");
    await checkPage("sql");
    await activate("Stop");
    await submit({ Statements: "DROP STREAM copy DELETE TOPIC; DROP STREAM sales DELETE TOPIC;" }, "Run");
    await expectText("There are no queries");
  },

  async brokers() {
    await open("Brokers");
    await expectText("active controller");
    await checkPage("brokers");
    await activate("Broker 1");
    await fill({ "Search settings": "log.retention" });
    await expectText("log.retention.ms");
    await checkPage("broker");
  },

  async store() {
    await open("Store");
    await expectText("no object store", "moldau store status");
    await checkPage("store");
  },

  async tables() {
    await open("Tables");
    await expectText("iceberg.enable=true", "moldau tables list");
    await checkPage("tables");
  },

  async moves() {
    await open("Moves");
    await expectText("Balancer", "No partitions are moving");
    await checkPage("moves");
  },

  async doctor() {
    await open("Doctor");
    await expectText("have a single replica", "moldau partitions move", "open-listeners");
    await checkPage("doctor");
  },

  async transactions() {
    await open("Transactions");
    await activate("Find hanging transactions");
    await expectText("There are no hanging transactions", "Ongoing");
    await checkPage("transactions");
    await activate("payments-7");
    await expectText("payments-0");
    await checkPage("transaction");
    await runAction("Abort", { "Type payments-7 to confirm": "payments-7" }, "Abort the transaction");
    await expectText("The transaction does not block any partitions");
  },

  async access() {
    await open("Access");
    for (const Operation of ["read", "write"]) {
      await runAction("New ACL", { Principal: "alice", Operation, Name: "orders" }, "Add");
      await expectFormClosed();
    }
    await runAction(/^Remove .*WRITE/, {}, "Remove the ACL");
    await expectFormClosed();
    await expectNoText(/^write$/);
    await checkPage("acls");
    await activate("Explain");
    await submit({ Principal: "alice", Operation: "write", Name: "orders" }, "Explain");
    await expectText("Denied");
    await checkPage("explain");
    await activate("Users");
    for (const User of ["alice", "bob"]) {
      await runAction("New user or password", { User, Password: "wonder land" }, "Set");
      await expectFormClosed();
    }
    await runAction("Delete bob", { "Type bob to confirm": "bob" }, "Delete the user");
    await expectNoText("bob");
    await checkPage("users");
    await activate("Quotas");
    await runAction("Set a quota", { User: "alice", Limit: "2MiB" }, "Set");
    await expectText("2.0 MiB/s");
    await checkPage("quotas");
    await runAction(/^Remove/, {}, "Remove the quota");
    await expectText("No quotas are set");
  },

  async shortcuts() {
    await page.keyboard.type("?");
    await expectHeading("Keyboard shortcuts");
    await checkPage("keys");
    await page.keyboard.type("gt");
    await expectText("oddities");
    await page.keyboard.type("/or");
    await expectNoText("oddities");
    for (const key of ["Escape", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
    await expectHeading("mirror");
  },

  async permissions() {
    await open("Topics");
    await activate("Log out");
    await expectHeading("Log in");
    await submit({ User: "alice", Password: "wonder land" }, "Log in");
    await expectText("orders");
    await expectNoText("payments");
    await activate("orders");
    await expectText("order-59");
    await activate("Settings");
    await expectText(/User:alice does not have the ACL DESCRIBE_CONFIGS on topic orders/i);
    await runAction("Send a record", { Value: "x" }, "Send");
    await expectText(/User:alice does not have the ACL WRITE on topic orders/i);
    await checkPage("denied");
    await open("Moves");
    await expectText(/User:alice does not have the ACL DESCRIBE on cluster/i);
    await open("Doctor");
    await expectText(/the user lacks the Describe permission on the cluster/);
    await expectNoText("payments");
  },
};

// STEPS selects some steps by name, as in STEPS=records,live. The login always runs.
const selected = process.env.STEPS?.split(",").concat("login");

try {
  for (const [name, step] of Object.entries(steps)) {
    if (selected && !selected.includes(name)) continue;
    await step();
    console.log("ok", name);
  }
} catch (error) {
  console.log(`at ${page.url()}:\n${(await page.locator("body").innerText()).slice(0, 1500)}`, report().failures);
  throw error;
} finally {
  rmSync(configDir, { recursive: true });
  await browser.close();
}
assert.deepEqual([...report().failures, ...externalRequests], []);
console.log(`axe-core found no violations on ${report().checked} screens`);
