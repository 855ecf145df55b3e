// Follows a mirror from its creation to a failover. test/e2e/console sets up the two clusters.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { launch } from "./browser.js";
import { simulatedUser } from "./user.js";

const [base, inputDevice, colorScheme, width, screenshotDir, source] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage({ colorScheme, viewport: { width: +width, height: 1500 } });
page.setDefaultTimeout(60_000);
const { activate, expectText, expectNoText, checkPage, report } = await simulatedUser(page, inputDevice, screenshotDir);

try {
  await page.goto(base + "#/mirrors");
  await expectText("There are no mirrors", "moldau mirrors create");

  execSync(`moldau mirrors create east --from ${source}`);
  await expectText(source, "1 problem");
  await checkPage("mirrors");
  await activate("east");
  await activate("orders");
  await expectText("mirrored and read-only", "tea");
  await expectNoText("Add partitions");
  await checkPage("mirrored-topic");

  await activate("east");
  execSync(`moldau topics delete clicks -y -b ${source}`);
  await expectText("1 halted", "unknown", "moldau topics delete clicks -b", "taken", "moldau mirrors drill east");
  await checkPage("mirror");

  const dryRun = await page.getByText("moldau mirrors failover east --dry-run").textContent();
  execSync(dryRun.replace("--dry-run", "--yes"));
  await expectText("Last complete", "Open transaction");
  await expectNoText("Switch to this cluster");
  await checkPage("mirror-report");
  await activate("orders");
  await expectText("tea", "Add partitions");
  await expectNoText("mirrored and read-only");
} catch (error) {
  console.log(`at ${page.url()}:\n${(await page.locator("body").innerText()).slice(0, 1500)}`, report().failures);
  throw error;
} finally {
  await browser.close();
}
assert.deepEqual(report().failures, []);
