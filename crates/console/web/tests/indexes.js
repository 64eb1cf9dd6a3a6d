import assert from "node:assert/strict";
import { it } from "node:test";
import { asAdmin, button, card, cluster, go, inspect } from "./fixture.js";

/** @type {(...words: string[]) => Promise<string>} */
const sales = (...words) => cluster.atoll(...words, "--keyspace", "sales");

/** Two of the totals are equal as floats. */
const TOTALS = { "7/a": "9007199254740993", "7/b": "9007199254740992", "8/c": "5" };

/**
 * Waits until the browser lists exactly these keys, in this order.
 * @type {(page: import("playwright-core").Page, ...keys: string[]) => Promise<void>}
 */
const listed = (page, ...keys) => page.locator("ul.keys", { hasText: new RegExp(`^${keys.join("")}$`) }).waitFor();

export function indexes() {
  it("lists keys by an index, and shows which indexes are built", () =>
    asAdmin(async (page) => {
      await cluster.atoll("keyspace", "create", "sales", "--group-by", "/");
      for (const [key, total] of Object.entries(TOTALS))
        await sales("put", key, `{"status": "open", "total": ${total}}`, "--level", "ALL");
      await sales("index", "create", "by_status", "--field", "status:string", "--field", "total:number");
      await sales("index", "create", "by_total", "--per-group", "--field", "total:number");
      await go(page, "data", { keyspace: "sales" });
      const row = card(page, "Indexes of sales").getByRole("row", { name: /by_status/ });
      await row.getByText("ready").waitFor();
      assert.match(await row.innerText(), /status:string, total:number/);

      await page.getByLabel("Index", { exact: true }).selectOption("by_status");
      await listed(page, "8/c", "7/b", "7/a");
      await page.getByLabel("total:number equals").fill(TOTALS["7/a"]);
      await button(page, "Query").click();
      await page.getByText("A query cannot skip a field").waitFor();
      await page.getByLabel("status:string equals").fill("open");
      await button(page, "Query").click();
      await listed(page, "7/a");
      await page.getByRole("link", { name: "7/a" }).click();
      await card(page, "7/a").locator("pre", { hasText: TOTALS["7/a"] }).waitFor();
      await inspect(page, "query");

      await page.getByLabel("Index", { exact: true }).selectOption("by_total");
      await page.getByLabel("Group", { exact: true }).fill("7");
      await page.getByLabel("Next field at least").fill("6");
      await page.getByLabel("Order").selectOption("descending");
      await button(page, "Query").click();
      await listed(page, "7/a", "7/b");
    }));
}
