// Somebody at a browser, who has either a mouse or only a keyboard, and finds things by what they are called.

import assert from "node:assert/strict";
import axe from "axe-core";

export function person(page, hands, pictures) {
  const faults = [];
  let checked = 0;
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", () => faults.push("a record has run a script"));
  page.on("console", (message) => /Content.Security/i.test(message.text()) && faults.push(message.text()));

  const settled = () => page.waitForFunction(() => new Promise((done) => requestAnimationFrame(() => done(document.querySelector("h1") && !document.querySelector("[aria-busy=true]")))));
  const within = async () => ((await page.locator("form.action").count()) && page.url().includes("do=") ? page.locator("form.action") : page);

  async function tabTo(target) {
    const way = (e) => (e === document.activeElement ? "" : document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_FOLLOWING ? "Tab" : "Shift+Tab");
    for (let presses = 0, key; (key = await target.evaluate(way)); presses++) {
      assert(presses < 200, `Tab does not reach ${target}`);
      await page.keyboard.press(key);
    }
  }

  return {
    /** Follows a link or presses a button; in the open form if there is one. */
    async use(name, scope) {
      await settled();
      const place = scope ? page.locator(scope) : await within();
      const target = place.getByRole("link", { name, exact: true }).or(place.getByRole("button", { name, exact: true })).last();
      if (hands === "mouse") await target.click();
      else await tabTo(target), await page.keyboard.press("Enter");
    },

    async fill(fields) {
      await settled();
      for (const [label, text] of Object.entries(fields)) {
        const field = (await within()).getByLabel(label, { exact: true });
        const choice = await field.evaluate((e, text) => e.options && [...e.options].findIndex((o) => o.text === text), text);
        if (hands === "mouse") {
          await (choice === undefined ? field.fill(text) : field.selectOption({ label: text }));
          continue;
        }
        await tabTo(field);
        for (const key of choice === undefined ? ["ControlOrMeta+a", "Delete"] : ["Home", ...Array(choice).fill("ArrowDown")]) await page.keyboard.press(key);
        if (choice === undefined) await page.keyboard.insertText(text);
      }
    },

    async see(...texts) {
      for (const text of texts) await page.locator("main").getByText(text).first().waitFor();
    },

    async miss(text) {
      await settled();
      await page.locator("main").getByText(text).first().waitFor({ state: "detached" });
    },

    /** Judges what is on the screen, and takes a picture. */
    async check(name) {
      await settled();
      if (!(await page.evaluate("!!window.axe"))) await page.evaluate(axe.source);
      const found = await page.evaluate(async () => {
        const { violations } = await axe.run({ resultTypes: ["violations"], preload: false, rules: { "target-size": { enabled: true } } });
        const { scrollWidth, clientWidth } = document.documentElement;
        const told = violations.map((v) => `${v.id}: ${v.nodes[0].html} ${v.nodes[0].failureSummary}`);
        return scrollWidth > clientWidth ? [...told, "the page is wider than the screen"] : told;
      });
      faults.push(...found.map((fault) => `${name}: ${fault}`));
      checked++;
      if (pictures) await page.screenshot({ path: `${pictures}/${hands}-${name}.png` });
    },

    verdict: () => ({ faults, checked }),
  };
}
