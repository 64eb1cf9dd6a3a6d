// Unsaved edits, and saves that are still in flight.

import assert from "node:assert/strict";
import { it } from "node:test";
import { asAdmin, button, card, go, settled, shop, siblings } from "./fixture.js";

const SHOP = { keyspace: "shop", level: "ALL" };

async function changeLevel(page, level) {
  const scan = page.waitForResponse((response) => response.url().includes("/scan?") && response.url().includes(level));
  await page.getByLabel("Level").selectOption(level);
  await scan;
  await settled(page);
}

/** Clicks Save, and then Cancel while the write is held back. Returns its route. */
async function saveAndCancel(page, key) {
  await shop("set", key, "before");
  await go(page, "data", { ...SHOP, key });
  await button(card(page, key), "Edit").click();
  await page.getByLabel("New value").fill("after");
  let hold;
  const held = new Promise((resolve) => {
    hold = resolve;
  });
  await page.route(/\/shop\/keys\?/, hold, { times: 1 });
  await button(page, "Save").click();
  const route = await held;
  const reread = page.waitForResponse(/\/shop\/batch/);
  await button(page, "Cancel").click();
  await (await reread).finished();
  return route;
}

export function drafts() {
  it("shows the outcome of a save whose editor was closed", () =>
    asAdmin(async (page) => {
      await (await saveAndCancel(page, "slow")).continue();
      await page.locator("pre", { hasText: "after" }).waitFor();
      await (await saveAndCancel(page, "failing")).abort();
      await card(page, "failing").getByText("The node does not answer").waitFor();
    }, /ERR_FAILED/));

  it("keeps an edit across levels and pages, until it is cancelled", () =>
    asAdmin(async (page) => {
      await shop("set", "draft", "old");
      await go(page, "data", { ...SHOP, key: "draft" });
      await button(page, "Edit").click();
      const editor = page.getByLabel("New value");
      await editor.fill("unsaved");
      await changeLevel(page, "QUORUM");
      assert.equal(await editor.inputValue(), "unsaved");
      await go(page, "overview");
      await card(page, "Requests").waitFor();
      await page.goBack();
      assert.equal(await editor.inputValue(), "unsaved");
      await button(page, "Cancel").click();
      await button(page, "Edit").click();
      assert.equal(await editor.inputValue(), "old");
    }));

  it("keeps a merge, which then replaces only the siblings that it was made from", () =>
    asAdmin(async (page) => {
      await siblings("unsaved");
      await go(page, "conflicts", { ...SHOP, prefix: "unsaved" });
      await button(page, "Merge").click();
      const editor = page.getByLabel("Merged value");
      await editor.fill("milk, bread");
      for (const other of ["Merge", "Keep value 1"]) {
        await button(page, other).click();
        await editor.waitFor({ state: "detached" });
        await button(page, "Merge").click();
        assert.equal(await editor.inputValue(), "milk, bread");
      }
      await shop("put", "unsaved", "eggs");
      await changeLevel(page, "QUORUM");
      assert.equal(await editor.inputValue(), "milk, bread");
      await button(page, "Save").click();
      await page.getByText("another write arrived").waitFor();
      assert.deepEqual((await page.locator("pre").allTextContents()).sort(), ["eggs", "milk, bread"]);
    }));
}
