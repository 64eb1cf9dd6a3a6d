import assert from "node:assert/strict";
import { it } from "node:test";
import { visit } from "../scripts/lib/browser.js";
import { asAdmin, asVisitor, button, card, cluster, go, inspect, settled, withReply } from "./fixture.js";

const LOOKS = {
  light: { colorScheme: "light" },
  dark: { colorScheme: "dark" },
  narrow: { viewport: { width: 360, height: 740 } },
};

/** Each link of the navigation, with text that shows that its data has arrived. */
const VIEWS = {
  Overview: "LOCAL_QUORUM",
  Map: "eu → us",
  Topology: "Last decision",
  Data: "Replicas of partition",
  Conflicts: "bread",
  Maintenance: "Records copied",
  Hints: "us-3",
  Tombstones: "us-3",
  Storage: "intact",
  Certificates: "days",
  Activity: "Busiest keys",
  Access: "open to all clients",
  Audit: "keyspace.create",
};

export function pages() {
  for (const [look, { colorScheme = "light", viewport }] of Object.entries(LOOKS)) {
    it(`shows every page: ${look}`, () =>
      asAdmin(async (page) => {
        await page.emulateMedia({ colorScheme });
        if (viewport) await page.setViewportSize(viewport);
        await go(page, "overview", { keyspace: "shop" });
        for (const [name, text] of Object.entries(VIEWS)) {
          await visit(page, name);
          if (name === "Data") await page.getByRole("link", { name: "cart/ada" }).click();
          await page.getByRole("main").getByText(text).first().waitFor();
          await inspect(page, `${look}-${name}`);
        }
      }));
  }

  it("loads under 300 KB for the first view", (test) =>
    asAdmin(async (page) => {
      await page.reload();
      await card(page, "Requests").waitFor();
      const sizes = await page.evaluate(() =>
        performance.getEntries().map((entry) => [entry.name, entry.decodedBodySize ?? 0]),
      );
      const total = [...new Map(sizes).values()].reduce((sum, size) => sum + size);
      test.diagnostic(`first view: ${total} bytes, uncompressed`);
      assert.ok(total > 0 && total < 300_000);
    }));

  it("pages, sorts and filters a long table", () =>
    asAdmin(async (page) => {
      const json = Array.from({ length: 40 }, (_, waiting) => ({
        node: `n-${waiting}`,
        error: null,
        obstacles: [],
        waiting,
      }));
      const firstRow = (node) => page.locator("tbody tr").first().getByText(node, { exact: true }).waitFor();
      await page.route("**/v1/admin/tombstones", (route) => route.fulfill({ json }));
      await go(page, "maintenance", { topic: "tombstones" });
      await button(page, "Next").click();
      await firstRow("n-15");
      await button(page, "Waiting").click();
      await firstRow("n-39");
      await page.getByRole("searchbox").fill("n-2");
      await firstRow("n-29");
      await inspect(page, "paged");
      await page.unroute("**/v1/admin/tombstones");
    }));

  it("shows residency rules, and names the serial keyspaces that fail", () =>
    asAdmin(async (page) => {
      const nodes = ["ap-1", "ap-2", "ap-3", "us-1", "us-2", "us-3", "us-4"];
      const residency = [
        { keyspace: "default", datacenters: ["eu", "us"], state: "holds", unclean_nodes: [] },
        { keyspace: "shop", datacenters: ["eu"], state: "adopting", unclean_nodes: nodes },
      ];
      const change = (overview) => ({
        ...overview,
        dcs: overview.dcs.map((dc) => ({ ...dc, serial_share: dc.dc === "us" ? 0 : 1 })),
        residency,
        serial_failures: "serial keyspace `locks` fails",
      });
      await withReply(page, "/v1/admin/overview", change, async () => {
        await page.getByText("serial keyspace locks fails in us").waitFor();
        await go(page, "data");
        const keyspaces = card(page, "Keyspaces");
        await keyspaces.getByText("eu, us holds").waitFor();
        await keyspaces.getByText(/^eu adopting not yet removed from ap-1, .* us-3 and 1 more$/).waitFor();
        await inspect(page, "residency");
      });
    }));

  it("shows the highest lag of the links that are down", () =>
    asAdmin(async (page) => {
      const link = (to, lag_ms) => ({ from: "eu", to, state: "down", lag_ms });
      const links = [link("us", 9_800), link("ap", 50_000)];
      await withReply(
        page,
        "/v1/admin/overview",
        (overview) => ({ ...overview, links }),
        () => page.locator(".stat", { hasText: /50\ss.*eu cannot reach ap/ }).waitFor(),
      );
    }));

  it("shows only the summary of a node that was removed", () =>
    asAdmin(async (page) => {
      const removed = (overview) => ({ ...overview, health: "unknown", summary: "Node eu-1 was removed." });
      await withReply(page, "/v1/admin/overview", removed, async () => {
        await page.getByText("eu-1 was removed").waitFor();
        assert.equal(await page.locator(".card, .stat").count(), 0);
      });
    }));

  it("covers no number with a badge on a phone", () =>
    asAdmin(async (page) => {
      const comparing = (rows) => rows.map((row) => ({ ...row, pending: 1_234 }));
      await withReply(page, "/v1/admin/repair", comparing, async () => {
        await page.setViewportSize(LOOKS.narrow.viewport);
        await visit(page, "Maintenance");
        await page.getByRole("cell", { name: "comparing" }).first().waitFor();
        await inspect(page, "narrow-comparing");
      });
    }));

  it("works by keyboard, and remembers the theme", () =>
    asAdmin(async (page) => {
      await page.getByRole("link", { name: "Overview" }).focus();
      for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
      const kill = page.getByRole("button", { name: /^Kill / });
      await kill.press("Enter");
      await page.locator("dialog input:focus").waitFor();
      await inspect(page, "dialog");
      await page.keyboard.press("Escape");
      await kill.and(page.locator(":focus")).waitFor();
      await button(page, "Theme").press("Space");
      await page.reload();
      assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
      await button(page, "Theme").press("Space");
    }));

  it("does not poll in a hidden tab", () =>
    asVisitor(async (page) => {
      const setHidden = (value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      };
      await page.clock.install();
      await page.goto(await cluster.loginLink());
      await card(page, "Requests").waitFor();
      await settled(page);
      await page.evaluate(setHidden, true);
      const requests = await page.evaluateHandle(() => {
        const [original, seen] = [fetch, []];
        window.fetch = (url, options) => seen.push(url) && original(url, options);
        return seen;
      });
      await page.clock.runFor(60_000);
      assert.deepEqual(await requests.jsonValue(), []);
      await Promise.all([page.waitForRequest("**/overview"), page.evaluate(setHidden, false)]);
    }));
}
