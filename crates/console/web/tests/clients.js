// The pages for access, activity and the audit log.

import assert from "node:assert/strict";
import { before, it } from "node:test";
import { asAdmin, button, card, cluster, go, inspect, MARKUP, withReply } from "./fixture.js";

/** @typedef {import("playwright-core").Page} Page */

/** @type {(page: Page, title: string, name: string | RegExp) => import("playwright-core").Locator} */
const row = (page, title, name) => card(page, title).getByRole("row", { name });

export function clients() {
  let password = "";

  before(async () => {
    await cluster.atoll("keyspace", "create", "payroll");
    ({ password } = JSON.parse(await cluster.atoll("password", "create", "hr", "-o", "json")));
    await cluster.atoll("client", "limit", "hr", "50");
  });

  it("says who has access to a keyspace", () =>
    asAdmin(async (page) => {
      await go(page, "access");
      await page.getByText("New keyspaces are open").waitFor();
      await row(page, "Keyspaces", "payroll open to all clients").waitFor();
      await cluster.atoll("keyspace", "grant", "payroll", "hr", "read");
      await row(page, "Keyspaces", "payroll 1 client hr read").waitFor();
      await row(page, "Clients", /^hr 50\/s payroll read \w{8} created/).waitFor();
      await inspect(page, "grants");
      await cluster.atoll("keyspace", "revoke", "payroll", "hr");
      await go(page, "data");
      await row(page, "Keyspaces", /^payroll .*admins only/).waitFor();
    }));

  it("shows a busy client with its limit, keyspace and key", () =>
    asAdmin(async (page) => {
      await go(page, "activity");
      const url = new URL(`/v1/keyspaces/shop/keys?key=${encodeURIComponent(MARKUP)}`, page.url()).href;
      let waiting = true;
      async function load() {
        while (waiting) await page.request.get(url, { headers: { Authorization: `Bearer ${password}` } });
      }
      const shown = Promise.all([
        row(page, "Busiest clients", /^hr .* 50\/s$/).waitFor(),
        row(page, "Busiest keyspaces", "shop").waitFor(),
        row(page, "Busiest keys", "<script>").waitFor(),
      ]).finally(() => {
        waiting = false;
      });
      await Promise.all([shown, load()]);
      await inspect(page, "busy");
      await page.getByRole("link", { name: "<script>" }).click();
      await card(page, MARKUP).locator("pre", { hasText: MARKUP }).waitFor();
    }));

  it("says where the keys of a resident keyspace are counted", () =>
    asAdmin(async (page) => {
      const keyspaces = [{ name: "people", reads_per_second: 1, writes_per_second: 0, keys_counted_in: ["eu"] }];
      await withReply(
        page,
        "/v1/admin/top",
        (top) => ({ ...top, keyspaces }),
        async () => {
          await go(page, "activity");
          await page.getByText("Keys of people are counted only in eu").waitFor();
        },
      );
    }));

  it("filters the audit log, and keeps the filter in the URL", () =>
    asAdmin(async (page) => {
      await go(page, "audit");
      await page.getByLabel("Object").fill("payroll");
      await page.getByLabel("Action").fill("keyspace.create");
      await page.getByLabel("Outcome").selectOption("ok");
      // The page renders again with each overview, which must not reset the form.
      await page.waitForResponse("**/overview");
      await button(page, "Search").click();
      await page.getByText("1 record", { exact: true }).waitFor();
      await button(page, "Search").and(page.locator(":focus")).waitFor();
      await page.reload();
      await row(page, "Audit log", /keyspace.create payroll.*\(admin\).*127\.0\.0\.1.* ok$/).waitFor();
      assert.equal(await page.getByLabel("Outcome").inputValue(), "ok");
      await page.getByLabel("Before").fill("2020-01-01T00:00");
      await button(page, "Search").click();
      await page.getByText("No records match").waitFor();
    }));

  it("finds the grants of a client in the audit log", () =>
    asAdmin(async (page) => {
      await go(page, "audit", { object: "hr" });
      await row(page, "Audit log", /keyspace.grant payroll/).waitFor();
    }));

  it("loads older records once each, even if their times are equal", () =>
    asAdmin(async (page) => {
      const all = Array.from({ length: 130 }, (_, id) => ({
        id: String(id),
        time: `2026-01-01T00:00:00.00${9 - Math.floor(id / 60)}500Z`,
        action: `action-${id}`,
        details: { comment: MARKUP },
        outcome: "denied",
        count: 12_345,
      }));
      await page.route("**/v1/admin/audit?*", (route) => {
        const { until, limit } = Object.fromEntries(new URL(route.request().url()).searchParams);
        const older = all.filter(({ time }) => !until || Date.parse(time) < Date.parse(until));
        const problems = until ? [] : [{ node: "us-1", detail: "it does not answer" }];
        return route.fulfill({ json: { records: older.slice(0, limit), more: older.length > limit, problems } });
      });
      await go(page, "audit");
      for (const total of [100, 130]) {
        await button(page, "Load older").click();
        await page.getByText(`${total} records`).waitFor();
      }
      assert.deepEqual(
        await page.locator("td strong").allTextContents(),
        all.map(({ action }) => action),
      );
      assert.equal(await button(page, "Load older").count(), 0);
      await page.getByText("Data from 1 node is missing").waitFor();
      await page.setViewportSize({ width: 360, height: 740 });
      await inspect(page, "narrow-refusals");
      await page.unroute("**/v1/admin/audit?*");
    }));
}
