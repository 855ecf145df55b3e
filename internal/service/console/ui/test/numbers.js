// Measures page load times and live record latency with the browser's clock. test/e2e/console sets up the cluster.

import { launch } from "./browser.js";

const [base, scenario] = process.argv.slice(2);
const browser = await launch();
const quantile = (values, q) => Math.round(values.toSorted((a, b) => a - b)[Math.floor(q * (values.length - 1))]);

/**
 * Runs in the page and defines `drawn`, which resolves to the time of the first frame in which an element that matches
 * the selector contains the text.
 */
function install() {
  window.drawn = (selector, text) =>
    new Promise((done) => {
      const poll = () =>
        [...document.querySelectorAll(selector)].some((e) => e.textContent.includes(text))
          ? setTimeout(() => done(performance.now()))
          : requestAnimationFrame(poll);
      requestAnimationFrame(poll);
    });
  window.overview = drawn("td", "topic-");
}

async function pages() {
  const rows = {};
  const addSample = (name, value) => (rows[name] ??= []).push(value);
  for (let round = 0; round < 7; round++) {
    // Each new page starts with an empty cache.
    const page = await browser.newPage();
    // The first navigation starts a browser process, which must not count toward the console's load time.
    await page.goto(base + "healthz");
    await page.waitForTimeout(500);
    await page.addInitScript(install);
    await page.goto(base);
    const filled = await page.evaluate("overview");
    await page.locator("canvas").first().waitFor();
    addSample(
      "bytes transferred, including the chart",
      await page.evaluate(() => performance.getEntries().reduce((sum, e) => sum + (e.transferSize ?? 0), 0)),
    );
    addSample(
      "first contentful paint, ms",
      await page.evaluate(() => performance.getEntriesByName("first-contentful-paint")[0].startTime),
    );
    addSample("overview with data, ms", filled);
    for (const [view, selector, text] of [
      ["topics", "th", "Max lag"],
      ["topics?page=2", "td", "topic-0025"],
      ["groups", "th", "Members"],
      ["groups/group-of-topic-0001", "h2", "Offsets"],
      ["topics/topic-0001", "td", "{}"],
      ["brokers", "td", "Broker 1"],
    ]) {
      await page.waitForTimeout(300);
      addSample(
        `next page, ${view}, ms`,
        await page.evaluate(
          async ([view, ...wanted]) => {
            const began = performance.now();
            location.hash = "#/" + view;
            return (await drawn(...wanted)) - began;
          },
          [view, selector, text],
        ),
      );
    }
    await page.close();
  }
  for (const [name, values] of Object.entries(rows))
    console.log(
      `${name}: median ${quantile(values, 0.5)}, first ${Math.round(values[0])}, worst ${quantile(values, 1)}`,
    );
}

// Measures the delay from sending a record, including its acknowledgement, to the first frame that shows that record or
// a later one.
async function live() {
  const page = await browser.newPage();
  await page.goto(base + "#/topics/ticks?live=true");
  await page.getByText("no longer shown").waitFor();
  await page.waitForTimeout(1000);
  const frames = await page.evaluate(async () => {
    const frames = [];
    for (const end = Date.now() + 10_000; Date.now() < end;) {
      await new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
      frames.push({ at: Date.now(), newest: +document.querySelector("tbody a").textContent });
    }
    return frames;
  });
  const [from, to] = [frames[0].newest + 1, frames.at(-1).newest];
  const text = await (
    await fetch(`${base}rest/v3/clusters/-/topics/ticks/records?format=ndjson&from=${from}&limit=${to - from + 1}`)
  ).text();
  const delays = text
    .trim()
    .split("\n")
    .map(JSON.parse)
    .map((r) => frames.find((f) => f.newest >= r.offset).at - r.value.data.sent);
  console.log(
    `delay from send to screen, ms: p50 ${quantile(delays, 0.5)}, p99 ${quantile(delays, 0.99)}, ` +
      `of ${delays.length} records in 10 s`,
  );
}

await { pages, live }[scenario]().finally(() => browser.close());
