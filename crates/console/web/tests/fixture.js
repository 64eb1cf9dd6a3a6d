// The cluster and browser that all tests share, and the checks that apply to every page.

import assert from "node:assert/strict";
import { join } from "node:path";
import { DESKTOP, launch, newPage } from "../scripts/lib/browser.js";
import { startCluster } from "../scripts/lib/cluster.js";

export const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>";

export let cluster;
let browser;
let admin;

export const shop = (...words) => cluster.atoll(...words, "--keyspace", "shop", "--level", "ALL");

export async function siblings(key, ...options) {
  await shop("put", key, "milk", ...options);
  await shop("put", key, "bread", ...options);
}

export async function start() {
  cluster = await startCluster(process.env.ATOLL_BINARY);
  browser = await launch();
  admin = await openTab();
  await admin.page.goto(await cluster.loginLink());
  await button(admin.page, "Log out").waitFor();
  await cluster.atoll("keyspace", "create", "shop");
  await cluster.atoll("scale", "set", "eu", "--max", "1");
  await Promise.all([siblings("cart/ada"), shop("put", MARKUP, MARKUP), shop("put", MARKUP, "x".repeat(500))]);
}

export async function stop() {
  await browser?.close();
  await cluster?.stop();
}

/** Opens the login page, and records console errors, alerts and requests to other origins. */
async function openTab(linkOptions = []) {
  const page = await newPage(browser, { ignoreHTTPSErrors: true });
  const link = await cluster.loginLink(...linkOptions);
  const faults = [];
  page.on("console", (message) => {
    if (message.type() === "error") faults.push(`${message.text()} ${message.location().url}`);
  });
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", (dialog) => {
    faults.push(`alert: ${dialog.message()}`);
    dialog.dismiss();
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(link).origin) faults.push(`foreign request: ${request.url()}`);
  });
  await page.goto(link.split("#")[0]);
  await button(page, "Log in").waitFor();
  return { page, faults };
}

/** Runs `steps`, and fails on any fault that does not match `expected`. */
async function check({ page, faults }, steps, expected) {
  try {
    await steps(page);
    assert.deepEqual(
      faults.filter((fault) => !expected?.test(fault)),
      [],
    );
  } catch (error) {
    console.log(faults, (await page.locator("body").innerText()).replace(/\s+/g, " "));
    throw error;
  } finally {
    faults.length = 0;
  }
}

/** Starts on the overview of a tab that is logged in. Tests share it, because new tabs are slow. */
export async function asAdmin(steps, expected) {
  await admin.page.setViewportSize(DESKTOP);
  await go(admin.page, "overview");
  await card(admin.page, "Requests").waitFor();
  await check(admin, steps, expected);
}

/** Starts on the login page of a new tab, at the address that `atoll console` prints with `linkOptions`. */
export async function asVisitor(steps, expected, linkOptions) {
  const tab = await openTab(linkOptions);
  await check(tab, steps, expected).finally(() => tab.page.close());
}

export const button = (within, name) => within.getByRole("button", { name, exact: true });
export const card = (page, name) => page.getByRole("region", { name, exact: true });
export const go = (page, name, params) =>
  page.goto(new URL(`#/${name}?${new URLSearchParams(params)}`, page.url()).href);
export const settled = (page) => page.locator("[aria-busy=true]").first().waitFor({ state: "detached" });

export async function logIn(page, password) {
  await page.getByLabel("client password").fill(password);
  await button(page, "Log in").click();
}

/** Sends a request with the page's session. */
export async function request(page, method, path, data) {
  const token = await page.evaluate(() => sessionStorage.getItem("atoll-session"));
  return page.request.fetch(new URL(path, page.url()).href, {
    method,
    headers: { Authorization: `Bearer ${token}` },
    data,
  });
}

/** Runs `steps` while the page gets `change` of the real reply to `path`. */
export async function withReply(page, path, change, steps) {
  const json = change(await (await request(page, "GET", path)).json());
  await page.route(`**${path}`, (route) => route.fulfill({ json }));
  await steps().finally(() => page.unroute(`**${path}`));
}

/** Answers the open dialog, which must refuse another name. */
export async function confirm(page, verb, name) {
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("textbox").fill(`${name}x`);
  assert.ok(await button(dialog, verb).isDisabled());
  await dialog.getByRole("textbox").fill(name);
  await button(dialog, verb).click();
}

/** Checks that nothing overflows sideways, and saves a picture if ATOLL_CONSOLE_PICTURES names a folder. */
export async function inspect(page, name) {
  await settled(page);
  const folder = process.env.ATOLL_CONSOLE_PICTURES;
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true });
  const overflowing = await page
    .locator("html, .card, .scroll, td")
    .evaluateAll((all) =>
      all
        .filter((element) => element.scrollWidth > element.clientWidth + 1)
        .map((element) => element.textContent.slice(0, 60)),
    );
  assert.deepEqual(overflowing, [], `overflow in ${name}`);
}
