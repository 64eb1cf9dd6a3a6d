// A save keeps the expiry that the key has at that moment.

import assert from "node:assert/strict";
import { before, it } from "node:test";
import { asAdmin, button, card, cluster, go, request } from "./fixture.js";

const KINDS = ["siblings", "lww", "merged", "serial"];
const HOUR_MS = 3_600_000;

const scopeOf = (kind) => ({ keyspace: `expiring-${kind}`, level: "ALL" });
const run = (kind, ...words) => cluster.atoll(...words, "--keyspace", scopeOf(kind).keyspace, "--level", "ALL");

/** Sends one operation of a batch with the page's session. */
async function send(page, kind, operation) {
  const path = `/v1/keyspaces/${scopeOf(kind).keyspace}/batch?level=ALL&timeout=60s`;
  const response = await request(page, "POST", path, { operations: [operation] });
  const [result] = (await response.json()).results;
  assert.equal(result.error, undefined);
  return result;
}

async function stored(page, kind, key) {
  const { values } = await send(page, kind, { op: "get", key });
  return values.map(({ value, expires_at }) => [value, expires_at]);
}

/** A repeated attempt of a touch can move the expiry by a moment, so it is compared in hours. */
async function assertStored(page, kind, key, value, expiry) {
  const hoursAfter = (time) => Math.round(Math.abs(Date.parse(time) - Date.parse(expiry)) / HOUR_MS);
  const found = (await stored(page, kind, key)).map(([text, time]) => [text, hoursAfter(time)]);
  assert.deepEqual(found, [[value, 0]], kind);
}

async function edit(page, kind, key) {
  await go(page, "data", { ...scopeOf(kind), key });
  await card(page, `Keys in ${scopeOf(kind).keyspace}`).waitFor();
  await button(card(page, key), "Edit").click();
  await page.getByLabel("New value").fill("new");
}

export function expiry() {
  before(async () => {
    for (const kind of KINDS)
      await cluster.atoll("keyspace", "create", scopeOf(kind).keyspace, "--kind", kind, "--ttl", "9h");
  });

  it("keeps an expiry that was extended during the edit, whatever the browser's clock", () =>
    asAdmin(async (page) => {
      await page.evaluate((ahead) => {
        const now = Date.now;
        Date.now = Object.assign(() => now() + ahead, { original: now });
      }, 48 * HOUR_MS);
      for (const kind of KINDS) {
        await run(kind, "set", "login", "old", "--ttl", "30m");
        await edit(page, kind, "login");
        await run(kind, "touch", "login", "--ttl", "1d");
        const [[, extended]] = await stored(page, kind, "login");
        await button(page, "Save").click();
        await page.locator("pre", { hasText: "new" }).waitFor();
        await assertStored(page, kind, "login", "new", extended);
      }
      await page.evaluate(() => {
        Date.now = Date.now.original;
      });
    }));

  it("says that a key has expired during the edit", () =>
    asAdmin(async (page) => {
      await run("lww", "set", "brief", "old");
      await edit(page, "lww", "brief");
      await send(page, "lww", { op: "set", key: "brief", value: "old", expires_at: "2001-01-01T00:00:00Z" });
      await button(page, "Save").click();
      await page.getByText("has expired").waitFor();
      assert.equal(await page.getByLabel("New value").inputValue(), "new");
      assert.deepEqual(await stored(page, "lww", "brief"), []);
    }));

  it("gives a merge the current expiry, and keeps a permanent sibling permanent", () =>
    asAdmin(async (page) => {
      for (const value of ["milk", "bread"]) await run("siblings", "put", "merge", value, "--ttl", "30m");
      await run("siblings", "put", "keep", "bread");
      await send(page, "siblings", { op: "set", key: "keep", value: "milk", context: "none", expires_at: "never" });
      await go(page, "conflicts", scopeOf("siblings"));
      await button(card(page, "merge"), "Merge").click();
      await page.getByLabel("Merged value").fill("both");
      await card(page, "keep").locator(".sibling", { hasText: "milk" }).getByRole("button").click();
      await run("siblings", "touch", "merge", "--ttl", "1d");
      const extended = (await stored(page, "siblings", "merge")).map(([, expiry]) => expiry).sort()[1];
      for (const key of ["merge", "keep"]) {
        await button(card(page, key), "Save").click();
        await card(page, key).getByText("Resolved").waitFor();
      }
      await assertStored(page, "siblings", "merge", "both", extended);
      assert.deepEqual(await stored(page, "siblings", "keep"), [["milk", undefined]]);
    }));
}
