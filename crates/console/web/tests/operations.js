import assert from "node:assert/strict";
import { it } from "node:test";
import { visit } from "../scripts/lib/browser.js";
import { asAdmin, button, card, cluster, confirm, inspect, settled } from "./fixture.js";

const servingNode = async (page) => (await page.locator("footer").innerText()).match(/seen from (\S+)/)[1];

async function weightOf(name) {
  const { nodes } = JSON.parse(await cluster.atoll("topology", "show", "-o", "json"));
  return nodes.find(({ node }) => node === name).capacity;
}

export function operations() {
  it("says that a factor of 0 deletes a copy", () =>
    asAdmin(async (page) => {
      await visit(page, "Topology");
      await page.getByLabel("Change", { exact: true }).selectOption("Change a replication factor");
      for (const [name, text] of Object.entries({ Keyspace: "shop", Datacenter: "us", Replicas: "0" }))
        await page.getByRole("textbox", { name }).fill(text);
      await button(page, "Add to plan").click();
      await button(page, "Apply the plan to demo").click();
      const dialog = page.getByRole("dialog");
      await dialog.getByText("The copy of shop in us is deleted.").waitFor();
      await button(dialog, "Cancel").click();
      await button(page, "Discard").click();
    }));

  it("shows a plan before it applies it", () =>
    asAdmin(async (page) => {
      await visit(page, "Topology");
      await page.getByLabel("Node", { exact: true }).selectOption("us-1");
      await page.getByRole("textbox", { name: "Weight" }).fill("2");
      const apply = button(page, "Apply the plan to demo");
      assert.equal(await apply.count(), 0);
      await button(page, "Add to plan").click();
      await visit(page, "Map");
      await visit(page, "Topology");
      await page.getByText("Replicas to move").waitFor();
      await inspect(page, "plan");
      assert.equal(await weightOf("us-1"), 1);
      await apply.click();
      await confirm(page, "Apply", "demo");
      await page.getByText("The plan was applied").waitFor();
      await card(page, "Ring").getByRole("row", { name: "us-1 a 2" }).waitFor();
    }));

  it("pauses and resumes repair", () =>
    asAdmin(async (page) => {
      await visit(page, "Maintenance");
      await button(page, "Pause").click();
      await page.getByRole("cell", { name: "paused" }).first().waitFor();
      await visit(page, "Overview");
      await page.locator(".note", { hasText: "Repair is paused" }).getByRole("link").click();
      await button(page, "Resume").click();
      await page.getByText("Resumed on").waitFor();
      await button(page, "Pause").waitFor();
      await button(page, "Repair now").click();
      await page.getByText("Started on").waitFor();
    }));

  it("tells a cut link from an outage, and heals it", () =>
    asAdmin(async (page) => {
      await visit(page, "Map");
      await page.getByLabel("Between").selectOption((await servingNode(page)).split("-")[0]);
      await button(page, "Cut").click();
      await page.getByText("a link is probably broken").waitFor();
      const faults = page.getByRole("list", { name: "Active faults" }).getByRole("listitem");
      await faults.getByText("ap → eu: blocked").waitFor();
      await inspect(page, "cut");
      await visit(page, "Overview");
      await page.getByRole("row", { name: /^ALL .* No unknown from here unknown from here$/ }).waitFor();
      await page.getByRole("row", { name: /^LOCAL_QUORUM .* Yes unknown from here Yes$/ }).waitFor();
      await visit(page, "Map");
      await button(page, "Delay 200 ms").click();
      await faults.getByText("eu → us: delay 200ms").waitFor();
      await button(page, "Heal all").click();
      await faults.first().waitFor({ state: "detached" });
      await page.getByText("Healthy").waitFor();
      await settled(page);
    }));

  it("shows a datacenter as down after its button kills it", (test) =>
    asAdmin(async (page) => {
      await visit(page, "Map");
      await button(page, "Start a light load").click();
      const dc = await page.getByLabel("Datacenter or node").inputValue();
      await button(page, `Kill ${dc}`).click();
      await confirm(page, "Kill", dc);
      const start = performance.now();
      await page.locator(`[data-dc=${dc}]`).getByText("down", { exact: true }).waitFor();
      test.diagnostic(`shown as down after ${Math.round(performance.now() - start)} ms`);
      await inspect(page, "outage-Map");
      await visit(page, "Overview");
      await card(page, "Problems").getByText("dc-down").waitFor();
      await page.locator(".health code").getByText(dc, { exact: true }).waitFor();
      await page.locator("header .badge.bad", { hasText: "Degraded" }).waitFor();
      await card(page, "Consistency levels").getByText("--deadline 10s").waitFor();
      await inspect(page, "outage-Overview");
      for (const name of ["Activity", "Audit"]) {
        await visit(page, name);
        await page.getByText(/Data from \d nodes is missing/).waitFor();
        await inspect(page, `outage-${name}`);
      }
      await visit(page, "Overview");
      await button(page, "Stop the load").click();
      await visit(page, "Maintenance");
      await visit(page, "Hints");
      await button(page, `Drop the hints for ${dc}-1`).click();
      await confirm(page, "Drop", `${dc}-1`);
      await page.getByText("Dropped the hints").waitFor();
      await inspect(page, "outage-Hints");
      await visit(page, "Map");
      await button(page, "Start").click();
      await page.locator(`[data-dc=${dc}]`).getByText("3 of 3 up").waitFor();
      await settled(page);
    }));

  it("adds a node, and shows its moves", () =>
    asAdmin(async (page) => {
      await cluster.atoll("topology", "pause");
      await visit(page, "Map");
      await button(page, "Add a node").click();
      await card(page, "Nodes").getByRole("cell", { name: /-4$/ }).waitFor();
      await page.getByRole("link", { name: "Follow the move" }).click();
      await page.getByRole("progressbar").waitFor();
      await page.getByText(/Not listed: \d+ partitions/).waitFor();
      await inspect(page, "moves");
    }));

  it("warns before it removes its own node, or one that is down", () =>
    asAdmin(async (page) => {
      const own = await servingNode(page);
      async function planRemoval(node) {
        await page.getByLabel("Node", { exact: true }).selectOption(node);
        await button(page, "Add to plan").click();
      }
      await visit(page, "Topology");
      await page.getByLabel("Change", { exact: true }).selectOption("Remove a node");
      assert.notEqual(await page.getByLabel("Node", { exact: true }).inputValue(), own);
      await planRemoval(own);
      await page.locator("p.note", { hasText: `${own} serves this console` }).waitFor();
      await button(page, "Discard").click();
      await cluster.atoll("dev", "kill", "ap-3");
      await planRemoval("ap-3");
      await page.getByText("atoll topology remove ap-3 --lost").waitFor();
      await page.locator(".stat", { hasText: /Estimated time.*Blocked/ }).waitFor();
      await cluster.atoll("dev", "start", "ap-3");
      await button(page, "Discard").click();
    }));

  it("says when it has lost its node, and asks for a login after the restart", () =>
    asAdmin(async (page) => {
      await card(page, "Requests").waitFor();
      const node = await servingNode(page);
      await cluster.atoll("dev", "kill", node);
      await page.getByRole("alert").getByText(`Lost contact with ${node}`).waitFor();
      await inspect(page, "lost");
      await cluster.atoll("dev", "start", node);
      await page.getByText("Log in again").waitFor();
    }, /net::ERR_|status of (401|503)/));
}
