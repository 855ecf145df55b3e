// Walks every page and does every action, in the cluster that test/e2e/console has set up.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { launch } from "./browser.js";
import { person } from "./person.js";

const [base, hands, colorScheme, width, pictures] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({ colorScheme, viewport: { width: +width, height: 900 }, timezoneId: "Asia/Kolkata" });
page.setDefaultTimeout(60_000);
const { use, fill, see, miss, check, verdict } = person(page, hands, pictures);
const strayed = [];
page.on("request", (r) => r.url().startsWith(base) || strayed.push(r.url()));

const shell = (line) => execSync(line, { encoding: "utf8", stdio: "pipe" });
/** Runs the first command that the page shows. */
const runShown = async () => shell(await page.locator(".shell code").first().textContent());
const at = (title) => page.getByRole("heading", { level: 1, name: title, exact: true }).waitFor();
const done = () => page.locator("form.action").waitFor({ state: "detached" });

async function open(section, name) {
  await use(section, "header");
  await at(section);
  if (name) await use(name), await at(name);
}

async function submit(fields, button) {
  await fill(fields);
  await use(button);
}

async function act(offer, fields, button) {
  await use(offer);
  await page.locator("form.action").waitFor();
  await submit(fields, button);
}

async function saved() {
  const [download] = await Promise.all([page.waitForEvent("download"), use("Save")]);
  return readFileSync(await download.path(), "utf8");
}

const avro = (more = "") => `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}${more}]}`;

const steps = {
  async login() {
    await page.goto(base + "#/topics?q=ord");
    await submit({ User: "admin", Password: "wrong" }, "Log in");
    await page.getByRole("alert").waitFor();
    await check("login");
    await submit({ Password: "secret" }, "Log in");
    await see("orders");
    await miss("clicks");
  },

  async topics() {
    await open("Topics");
    await use("Size");
    await page.locator("tbody tr:first-child", { hasText: "oddities" }).waitFor();
    await check("topics");
    await act("New topic", { Name: "no name" }, "Create");
    await page.getByRole("alert").waitFor();
    await fill({ Name: "fresh", Partitions: "2" });
    await see("moldau topics create fresh --partitions 2");
    await check("create");
    await use("Create");
    await at("fresh");
    await act("Add partitions", { "Partitions afterwards": "4" }, "Add");
    await done();
    await use("Partitions");
    await page.locator("tbody tr").nth(3).waitFor();
    await check("partitions");
    await use("Settings");
    await fill({ "Search settings": "retention" });
    await act("Change retention.ms", { Value: "9223372036854775807" }, "Set");
    await done();
    await see("9223372036854775807");
    await check("settings");
    await act("Unset retention.ms", {}, "Unset");
    await miss("9223372036854775807");
  },

  async records() {
    await open("Topics", "orders");
    await see("The newest 50 records", "order-59", "+05:30");
    await check("records");
    await use("Local time");
    await miss("+05:30");
    await use("Oldest");
    await see("order-0");
    await use("Next");
    await see("10 records, the oldest first. That is all.");
    await submit({ Since: "150m" }, "Search");
    await see(/^3 records, the oldest/);
    assert.equal((await runShown()).trim().split("\n").length, 3);
    await submit({ Since: "", Filter: "value.amount >" }, "Search");
    await page.getByRole("alert").waitFor();
    await submit({ Filter: "value.amount >= 580" }, "Search");
    await see(/^2 records found among 60/);
    assert.match(await saved(), /^.*9007199254741050.*\n.*9007199254741051.*\n$/);
    assert.match(await runShown(), /9007199254741051/);
    await submit({ Filter: "", Key: "order-1" }, "Search");
    await see(/^1 record found/);
    await page.reload();
    await see(/^1 record found/);
    assert.match(await runShown(), /9007199254740993/);
    await check("key");
    await use("0");
    await see('"id": 9007199254740993');
    await check("record");
    await act("Edit and send", { Topic: "fresh", Key: "it's" }, "Send");
    await see("Sent to fresh");
    await check("send");
    await runShown();
    const [first, second] = shell("moldau consume fresh --to end -f '%k %h %v\\n'").split("\n");
    assert.match(first, /^it's source.web.*9007199254740993/);
    assert.equal(first, second);
    await page.keyboard.press("Escape");
    await done();
  },

  async oddities() {
    await open("Topics", "oddities");
    await see(/^null$/, /^empty$/, "<img src=x");
    await check("oddities");
    await use("2");
    await see("cut off");
    await miss("THE END");
    await use("Show all");
    await see("THE END");
    await use("oddities");
    await use("4");
    await see("ca fe ba be");
    await use("oddities");
    await use("0");
    await act("Send again", {}, "Send");
    await see("partition 0, offset 5");
    await check("again");
    await runShown();
    const [original, ...copies] = shell("moldau consume oddities --key gone --to end -o json").trim().split("\n").map((line) => ({ ...JSON.parse(line), offset: 0, timestamp: 0 }));
    assert.deepEqual(copies, [original, original]);
    await open("Topics", "payments");
    await use("0");
    await see("masked");
    await miss(/4111|Send again/);
    assert.doesNotMatch(await saved(), /41111111/);
  },

  async live() {
    await open("Topics", "fresh");
    await use("Live");
    await see("2 records so far");
    shell("moldau produce fresh just-now");
    await see("just-now");
    await check("live");
    await use("End live");
    await act("Empty", { "Type fresh to confirm": "fresh" }, "Delete all records");
    await done();
    await see("No records.");
  },

  async compare() {
    await open("Topics", "orders");
    await use("Compare");
    await submit({ "With topic": "mirror" }, "Compare");
    await see("retention.ms", "order-5", "order-6", /^missing$/);
    await check("compare");
    await use("Groups", "main");
    await see("billing");
    await miss("analytics");
  },

  async overview() {
    await open("Overview");
    await see("All is well", "billing");
    await page.locator("canvas").waitFor();
    await check("overview");
  },

  async groups() {
    await open("Groups");
    await check("groups");
    await use("analytics");
    await see("It keeps up", "counter", /^consumer$/);
    await check("healthy");
    await open("Groups", "billing");
    await see("Record 12 of orders-1", "order-37");
    await check("why");
    await use("Skip it");
    await see("0 records will be read again, 1 skipped", "order-37");
    await submit({ "Move to": "an offset", Which: "15", "Only in": "" }, "Preview");
    await see("10 records will be read again, 3 skipped", "order-45");
    await check("reset");
    const lag = () => JSON.parse(shell("moldau groups describe billing -o json"))[0].lag;
    assert.equal(lag(), 8);
    await use("Move the offsets");
    await at("billing");
    assert.equal(lag(), 15);
    await act("Delete", { "Type billing to confirm": "billing" }, "Delete the group");
    await at("Groups");
    await miss("billing");
  },

  async queues() {
    await open("Groups", "archive");
    await see(/^share$/, /^Start$/, "It keeps up", "archiver", "clicks: 0");
    await check("queue");
    await open("Groups", "packers");
    await see("Nobody reads");
    await use("Reset offsets");
    await use("Preview");
    await see("45 records will be read again");
    await use("Move the offsets");
    await at("packers");
    assert.equal(JSON.parse(shell("moldau share describe packers -o json"))[0].lag, 59);
    await act("Delete", { "Type packers to confirm": "packers" }, "Delete the group");
    await at("Groups");
    await miss("packers");
  },

  async schemas() {
    await open("Schemas");
    await act("New schema", { Subject: "fresh-value", Schema: avro() }, "Register");
    await at("fresh-value");
    await act("Try a change", { Schema: avro(',{"name":"city","type":"string"}') }, "Check");
    await see(/It is not compatible[^]*city/);
    await check("incompatible");
    await use("Cancel");
    await act("New version", { Schema: avro(',{"name":"city","type":"string","default":""}') }, "Register");
    await page.locator("ins", { hasText: '"city"' }).waitFor();
    await act("Compatibility", { Level: "FULL" }, "Set");
    await done();
    await see(/^FULL$/);
    await check("schema");
    await open("Schemas");
    await check("schemas");
    await use("fresh");
    await act("Send a record", { Value: '{"id":9223372036854775807,"city":"Brno"}', "Value as": "JSON, by schema", Partition: "3" }, "Send");
    await see("Sent to fresh");
    await use("Close");
    await use(/^\d+$/);
    await see("AVRO", '"id": 9223372036854775807');
    await use("Schema 2");
    await use("fresh-value");
    await act("Delete", { "Type fresh-value to confirm": "fresh-value" }, "Delete the subject");
    await see("There are no schemas");
    await open("Topics", "fresh");
    await use("Delete");
    assert(await page.getByRole("button", { name: "Delete the topic" }).isDisabled());
    await fill({ "Type fresh to confirm": "fresh" });
    await check("delete");
    await use("Delete the topic");
    await at("Topics");
    await miss("fresh");
  },

  async brokers() {
    await open("Brokers");
    await see("active controller");
    await check("brokers");
    await use("Broker 1");
    await fill({ "Search settings": "log.retention" });
    await see("log.retention.ms");
    await check("broker");
  },

  async transactions() {
    await open("Transactions");
    await use("Find hanging ones");
    await see("No transaction hangs", "Ongoing");
    await check("transactions");
    await use("payments-7");
    await see("payments-0");
    await check("transaction");
    await act("Abort", { "Type payments-7 to confirm": "payments-7" }, "Abort the transaction");
    await see("It holds no partition back");
  },

  async access() {
    await open("Access");
    for (const Operation of ["read", "write"]) await act("New ACL", { Principal: "alice", Operation, Name: "orders" }, "Add"), await done();
    await act(/^Remove .*WRITE/, {}, "Remove the ACL");
    await done();
    await miss(/^write$/);
    await check("acls");
    await use("Explain");
    await submit({ Principal: "alice", Operation: "write", Name: "orders" }, "Explain");
    await see("Denied");
    await check("explain");
    await use("Users");
    for (const User of ["alice", "bob"]) await act("New user or password", { User, Password: "wonder land" }, "Set"), await done();
    await act("Delete bob", { "Type bob to confirm": "bob" }, "Delete the user");
    await miss("bob");
    await check("users");
    await use("Quotas");
    await act("Set a quota", { User: "alice", Limit: "2MiB" }, "Set");
    await see("2.0 MiB/s");
    await check("quotas");
    await act(/^Remove/, {}, "Remove the quota");
    await see("No quota is set");
  },

  async shortcuts() {
    await page.keyboard.type("?");
    await at("Keyboard");
    await check("keys");
    await page.keyboard.type("gt");
    await see("oddities");
    await page.keyboard.type("/or");
    await miss("oddities");
    for (const key of ["Escape", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
    await at("mirror");
  },

  async rights() {
    await open("Topics");
    await use("Log out");
    await at("Log in");
    await submit({ User: "alice", Password: "wonder land" }, "Log in");
    await see("orders");
    await miss("payments");
    await use("orders");
    await see("order-59");
    await use("Settings");
    await see(/User:alice does not have the ACL DESCRIBE_CONFIGS on topic orders/i);
    await act("Send a record", { Value: "x" }, "Send");
    await see(/User:alice does not have the ACL WRITE on topic orders/i);
    await check("refused");
  },
};

try {
  for (const [name, step] of Object.entries(steps)) await step(), console.log("ok", name);
} catch (error) {
  console.log(`at ${page.url()}:\n${(await page.locator("body").innerText()).slice(0, 1500)}`, verdict().faults);
  throw error;
} finally {
  await browser.close();
}
assert.deepEqual([...verdict().faults, ...strayed], []);
console.log(`axe-core has found nothing on ${verdict().checked} screens`);
