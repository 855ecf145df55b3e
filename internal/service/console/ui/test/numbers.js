// Measures in the browser, by its own clock, in the cluster that test/e2e/console has set up.

import { launch } from "./browser.js";

const [base, what] = process.argv.slice(2);
const browser = await launch();
const quantile = (values, q) => Math.round(values.toSorted((a, b) => a - b)[Math.floor(q * (values.length - 1))]);

/** In the page: gives the time at which the first frame that has the text in such an element is drawn. */
function install() {
  window.drawn = (selector, text) =>
    new Promise((done) => {
      const look = () => ([...document.querySelectorAll(selector)].some((e) => e.textContent.includes(text)) ? setTimeout(() => done(performance.now())) : requestAnimationFrame(look));
      requestAnimationFrame(look);
    });
  window.overview = drawn("td", "topic-");
}

async function pages() {
  const rows = {};
  const note = (name, value) => (rows[name] ??= []).push(value);
  for (let round = 0; round < 7; round++) {
    const page = await browser.newPage(); // With an empty cache.
    await page.goto(base + "healthz"); // The browser starts a process, which is not the console's time.
    await page.waitForTimeout(500);
    await page.addInitScript(install);
    await page.goto(base);
    const filled = await page.evaluate("overview");
    await page.locator("canvas").waitFor();
    note("bytes transferred, with the chart", await page.evaluate(() => performance.getEntries().reduce((sum, e) => sum + (e.transferSize ?? 0), 0)));
    note("first contentful paint, ms", await page.evaluate(() => performance.getEntriesByName("first-contentful-paint")[0].startTime));
    note("overview with its numbers, ms", filled);
    for (const [view, selector, text] of [
      ["topics", "th", "Worst lag"],
      ["topics?page=2", "td", "topic-0025"],
      ["groups", "th", "Members"],
      ["groups/group-of-topic-0001", "h2", "Offsets"],
      ["topics/topic-0001", "td", "{}"],
      ["brokers", "td", "Broker 1"],
    ]) {
      await page.waitForTimeout(300);
      note(`next page, ${view}, ms`, await page.evaluate(async ([view, ...wanted]) => {
        const began = performance.now();
        location.hash = "#/" + view;
        return (await drawn(...wanted)) - began;
      }, [view, selector, text]));
    }
    await page.close();
  }
  for (const [name, values] of Object.entries(rows)) console.log(`${name}: median ${quantile(values, 0.5)}, first ${Math.round(values[0])}, worst ${quantile(values, 1)}`);
}

// A record counts as on the screen with the first frame that has it, or a later one. Its time is from before it was acknowledged.
async function live() {
  const page = await browser.newPage();
  await page.goto(base + "#/topics/ticks?live=true");
  await page.getByText("have scrolled out").waitFor();
  await page.waitForTimeout(1000);
  const frames = await page.evaluate(async () => {
    const frames = [];
    for (const end = Date.now() + 10_000; Date.now() < end; ) {
      await new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
      frames.push({ at: Date.now(), newest: +document.querySelector("tbody a").textContent });
    }
    return frames;
  });
  const [from, to] = [frames[0].newest + 1, frames.at(-1).newest];
  const text = await (await fetch(`${base}rest/v3/clusters/-/topics/ticks/records?format=ndjson&from=${from}&limit=${to - from + 1}`)).text();
  const delays = text.trim().split("\n").map(JSON.parse).map((r) => frames.find((f) => f.newest >= r.offset).at - r.value.data.sent);
  console.log(`record sent to on screen, ms: p50 ${quantile(delays, 0.5)}, p99 ${quantile(delays, 0.99)}, of ${delays.length} records in 10 s`);
}

await { pages, live }[what]().finally(() => browser.close());
