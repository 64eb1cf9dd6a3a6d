import assert from "node:assert/strict";
import { it } from "node:test";
import { asAdmin, button, card, confirm, go, inspect, MARKUP, shop, siblings } from "./fixture.js";

const SHOP = { keyspace: "shop", level: "ALL" };

export function data() {
  it("resolves a conflict by clicks alone, and keeps its expiry", () =>
    asAdmin(async (page) => {
      await siblings("choose", "--ttl", "1h");
      await go(page, "conflicts", SHOP);
      const conflict = card(page, "choose");
      await conflict.locator(".sibling", { hasText: "milk" }).getByRole("button").click();
      await inspect(page, "chosen");
      await button(conflict, "Save").click();
      await conflict.getByText("Resolved").waitFor();
      await conflict.getByText("expires").waitFor();
      assert.equal(await shop("get", "choose", "-o", "raw"), "milk");
    }));

  it("merges without losing a write that arrives meanwhile", () =>
    asAdmin(async (page) => {
      await siblings("merge");
      await go(page, "conflicts", { ...SHOP, prefix: "merge" });
      await button(page, "Merge").click();
      await page.getByLabel("Merged value").fill("milk, bread");
      await inspect(page, "merge");
      await shop("put", "merge", "eggs");
      await button(page, "Save").click();
      await page.getByText("another write arrived").waitFor();
      assert.deepEqual((await page.locator("pre").allTextContents()).sort(), ["eggs", "milk, bread"]);
    }));

  it("shows markup in keys and values as text", () =>
    asAdmin(async (page) => {
      for (const name of ["conflicts", "data"]) {
        await go(page, name, SHOP);
        if (name === "data") await page.getByRole("link", { name: MARKUP }).click();
        await card(page, MARKUP).locator("pre", { hasText: MARKUP }).waitFor();
        assert.equal(await page.locator("body script, body img").count(), 0);
      }
    }));

  it("lists keys in pages, and deletes a binary key by its name", () =>
    asAdmin(async (page) => {
      const operations = Array.from({ length: 110 }, (_, index) => ({ op: "put", key: `many/${index}`, value: "" }));
      operations.push({ op: "put", key_base64: btoa("many/\xff\0+"), value_base64: btoa("\xfe\x01") });
      const written = await page.request.post(new URL("/v1/keyspaces/default/batch?timeout=60s", page.url()).href, {
        headers: { Authorization: `Bearer ${await page.evaluate(() => sessionStorage.getItem("atoll-session"))}` },
        data: { operations },
      });
      assert.equal((await written.json()).failed, 0);
      await go(page, "data", { prefix: "many/" });
      const total = card(page, "Keys in default").locator("small");
      for (let text = await total.innerText(); text !== "111 keys"; text = await total.innerText()) {
        await button(page, "Load more").click();
        await total.filter({ hasNotText: new RegExp(`^${text}$`) }).waitFor();
      }
      const name = "many/\\xff\\x00+";
      await page.getByRole("link", { name }).click();
      await page.getByText("fe 01").waitFor();
      await page.getByText("v1", { exact: true }).first().waitFor();
      await button(page, "Delete this key").click();
      await confirm(page, "Delete", name);
      await page.getByText("This key has no value").waitFor();
    }));
}
