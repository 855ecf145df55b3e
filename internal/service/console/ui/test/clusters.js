// Switches between the clusters of a standalone console. test/e2e/console sets up the contexts: prod needs a login,
// staging needs none, and offline does not respond.

import assert from "node:assert/strict";
import { launch } from "./browser.js";
import { simulatedUser } from "./user.js";

const [base, inputDevice, colorScheme, width, screenshotDir, stagingBrokers, stagingConsole] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({ colorScheme, viewport: { width: +width, height: 700 } });
page.setDefaultTimeout(60_000);
const user = await simulatedUser(page, inputDevice, screenshotDir);
const { activate, fill, expectText, expectNoText, checkPage, report } = user;

async function switchCluster(from, to) {
  await activate(`Cluster ${from}`, "header");
  await activate(to, "header");
  await page.getByRole("button", { name: `Cluster ${to}` }).waitFor();
}

try {
  await page.goto(base + "#/topics");
  await page.getByRole("heading", { name: "Log in to prod" }).waitFor();
  await fill({ User: "admin", Password: "secret" });
  await activate("Log in");
  await expectText("real-orders");
  await activate("Cluster prod", "header");
  await checkPage("clusters");
  await page.keyboard.press("Escape");
  await page.getByRole("navigation", { name: "Clusters" }).waitFor({ state: "detached" });

  await switchCluster("prod", "staging");
  await expectText("test-orders", `-b ${stagingBrokers}`);
  await expectNoText("real-orders");
  assert.equal(await page.title(), "Topics · staging");

  await switchCluster("staging", "offline");
  await expectText("The cluster offline does not respond");
  await checkPage("cluster-offline");

  await switchCluster("offline", "prod");
  await expectText("real-orders");

  await page.goto(stagingConsole);
  assert.match(await page.getByTitle("The cluster's ID").textContent(), /^[\w-]{22}$/);
  await checkPage("cluster-id");
} catch (error) {
  console.log(`at ${page.url()}:\n${(await page.locator("body").innerText()).slice(0, 1500)}`, report().failures);
  throw error;
} finally {
  await browser.close();
}
assert.deepEqual(report().failures, []);
