import assert from "node:assert/strict";
import { it } from "node:test";
import { visit } from "../scripts/lib/browser.js";
import { asVisitor, button, card, cluster, go, inspect, logIn, request, settled, shop } from "./fixture.js";

export function access() {
  it("shows nothing without a login, and accepts a link once", () =>
    asVisitor(async (page) => {
      await go(page, "map");
      await logIn(page, "wrong");
      await page.getByText("This password is wrong").waitFor();
      await inspect(page, "login");
      assert.doesNotMatch(await page.content(), /demo|eu-1|<nav/);
      assert.equal(await page.evaluate(async () => (await fetch("/v1/admin/overview")).status), 401);
      const link = await cluster.loginLink();
      await page.goto(link);
      await button(page, "Log out").click();
      assert.doesNotMatch(page.url(), /login/);
      await page.goto(link);
      await page.getByText("This link was already used").waitFor();
    }, /status of 401/));

  it("says that a revoked password may have ended the session", () =>
    asVisitor(async (page) => {
      const { password } = JSON.parse(await cluster.atoll("password", "create", "leaver", "-o", "json"));
      await logIn(page, password);
      await card(page, "Requests").waitFor();
      await cluster.atoll("password", "revoke", "leaver");
      await page.getByText("its password or certificate was revoked").waitFor();
      await logIn(page, password);
      await page.getByText("This password is wrong or was revoked").waitFor();
    }, /status of 401/));

  it("shows no data or draft after the node has ended the session", () =>
    asVisitor(async (page) => {
      const draft = { keyspace: "shop", key: "abandoned" };
      await page.goto(await cluster.loginLink());
      await card(page, "Requests").waitFor();
      await go(page, "data", draft);
      await button(page, "Create").click();
      await page.getByLabel("New value").fill("secret");
      // The node treats a session that was closed like one that has expired.
      assert.ok((await request(page, "DELETE", "/v1/console/session")).ok());
      await page.getByText("12 hours have passed").waitFor();
      assert.doesNotMatch(await page.content(), /secret|shop|<nav/);
      assert.equal(await page.evaluate(() => sessionStorage.length), 0);
      await page.goto(await cluster.loginLink());
      await card(page, "Requests").waitFor();
      await go(page, "data", draft);
      await page.getByText("This key has no value").waitFor();
    }, /status of 401/));

  it("changes nothing with a read grant", () =>
    asVisitor(async (page) => {
      const { password } = JSON.parse(await cluster.atoll("password", "create", "reader", "-o", "json"));
      const before = await shop("get", "cart/ada", "-o", "context");
      await cluster.atoll("keyspace", "grant", "shop", "reader", "read");
      await logIn(page, password);
      for (const name of ["Overview", "Map", "Topology", "Maintenance", "Hints"]) {
        await visit(page, name);
        await settled(page);
        assert.equal(await page.getByRole("button", { name: /Kill|Cut|load|Add|Pause|now/ }).count(), 0);
      }
      assert.equal(await page.getByRole("link", { name: /Activity|Access|Audit/ }).count(), 0);
      await go(page, "audit");
      await page.getByText("is for administrators").waitFor();
      await go(page, "conflicts", { keyspace: "shop", prefix: "cart/ada" });
      await card(page, "cart/ada").getByText("needs a write grant").waitFor();
      assert.equal(await card(page, "cart/ada").getByRole("button").count(), 0);
      await inspect(page, "read-only");
      await page.getByRole("link", { name: "Replicas" }).click();
      await page.getByRole("link", { name: "Compare them" }).waitFor();
      assert.equal(await button(page, "Delete this key").count(), 0);
      await cluster.atoll("keyspace", "open", "shop");
      await button(page, "Delete this key").waitFor();
      assert.equal(await shop("get", "cart/ada", "-o", "context"), before);
    }));
}
