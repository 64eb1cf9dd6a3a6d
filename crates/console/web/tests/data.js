import assert from "node:assert/strict";
import { it } from "node:test";
import {
  asAdmin,
  button,
  card,
  cluster,
  confirm,
  go,
  inspect,
  MARKUP,
  request,
  shop,
  siblings,
  withReply,
} from "./fixture.js";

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

  it("gives each key a name of its own, and finds it by that name", () =>
    asAdmin(async (page) => {
      const keys = {
        "odd/a b": "odd/a b",
        "odd/a\\x20\\x20b": "odd/a  b",
        "odd/a b\\x20": "odd/a b ",
        "odd/a\\xc2\\xa0b": "odd/a\xc2\xa0b",
        "odd/\\xff": "odd/\xff",
        "odd/\\x5cxff": "odd/\\xff",
      };
      const operations = Object.values(keys).map((key, index) => ({
        op: "put",
        key_base64: btoa(key),
        value: `value ${index}`,
      }));
      await request(page, "POST", "/v1/keyspaces/default/batch?level=ALL&timeout=60s", { operations });
      await go(page, "data", { prefix: "odd/" });
      const list = card(page, "Keys in default");
      await list.getByText("6 keys").waitFor();
      assert.deepEqual((await list.getByRole("link").allTextContents()).sort(), Object.keys(keys).sort());
      for (const [index, name] of Object.keys(keys).entries()) {
        await page.getByLabel("Prefix or key").fill(name);
        await button(page, "Open").click();
        await card(page, name)
          .locator("pre", { hasText: `value ${index}` })
          .waitFor();
      }
      await page.getByLabel("Prefix or key").fill("odd/\\xff");
      await button(page, "List").click();
      await list.getByText("1 key", { exact: true }).waitFor();
      await page.goBack();
      await list.getByText("6 keys").waitFor();
      assert.equal(await page.getByLabel("Prefix or key").inputValue(), "odd/");
    }));

  it("keeps the focus in the card while a value is edited", () =>
    asAdmin(async (page) => {
      await shop("set", "focus", "before");
      await go(page, "data", { ...SHOP, key: "focus" });
      await button(page, "Edit").press("Enter");
      await page.locator("textarea:focus").fill("after");
      await button(page, "Save").press("Enter");
      await card(page, "focus").and(page.locator(":focus")).locator("pre", { hasText: "after" }).waitFor();
    }));

  it("says what to do if a merged key was written meanwhile", () =>
    asAdmin(async (page) => {
      const set = (value) => cluster.atoll("set", "raced", value, "--keyspace", "notes", "--level", "ALL");
      await cluster.atoll("keyspace", "create", "notes", "--kind", "merged");
      await set("first");
      await go(page, "data", { keyspace: "notes", level: "ALL", key: "raced" });
      await button(page, "Edit").click();
      await page.getByLabel("New value").fill("mine");
      await set("theirs");
      await button(page, "Save").click();
      await page.getByText("Cancel, refresh, and try again").waitFor();
    }, /status of 409/));

  it("marks sizes as estimates, and keeps numbers with their units", () =>
    asAdmin(async (page) => {
      const size = { keys: 1_234_567, bytes: 3 * 2 ** 30, dead_keys: 0, dead_bytes: 0 };
      const large = ({ keyspaces }) => ({ keyspaces: keyspaces.map((keyspace) => ({ ...keyspace, size })) });
      await withReply(page, "/v1/keyspaces", large, async () => {
        await go(page, "data");
        const cell = page.locator("[data-title='Live data']").first();
        assert.equal(await cell.textContent(), "≈\u00a01.23M\u00a0keys, 3\u00a0GiB");
      });
    }));

  it("lists keys in pages, and deletes a binary key by its name", () =>
    asAdmin(async (page) => {
      const operations = Array.from({ length: 110 }, (_, index) => ({ op: "put", key: `many/${index}`, value: "" }));
      operations.push({ op: "put", key_base64: btoa("many/\xff\0+"), value_base64: btoa("\xfe\x01") });
      const written = await request(page, "POST", "/v1/keyspaces/default/batch?timeout=60s", { operations });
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
