// Headless Chromium from PATH.

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";

/** Enough for an unoptimized binary on a busy machine. */
const PATIENCE_MS = Number(process.env.ATOLL_CONSOLE_PATIENCE_MS ?? 120_000);

export const DESKTOP = { width: 1360, height: 860 };

export const executablePath = (process.env.PATH ?? "")
  .split(delimiter)
  .flatMap((folder) => ["chromium", "chromium-browser"].map((name) => join(folder, name)))
  .find(existsSync);

export function launch() {
  if (!executablePath) throw new Error("chromium is not on PATH");
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

/**
 * A page with storage of its own. With ATOLL_CONSOLE_FRESH set, it gets the files in dist instead of the embedded ones.
 * @param {import("playwright-core").Browser} browser
 * @param {import("playwright-core").BrowserContextOptions} options
 */
export async function newPage(browser, options = {}) {
  const page = await browser.newPage({ viewport: DESKTOP, ...options });
  page.setDefaultTimeout(PATIENCE_MS);
  if (process.env.ATOLL_CONSOLE_FRESH) {
    // Only the browser resolves the host names of proxies, so pages behind one keep the embedded files.
    await page.route(/\/\/127\.0\.0\.1:\d+\/console\/(app\.js|app\.css)?$/, async (route) => {
      const name = route.request().url().split("/").at(-1) || "index.html";
      const path = join(import.meta.dirname, "../../../dist", name);
      const policy = (await route.fetch()).headers()["content-security-policy"] ?? "";
      await route.fulfill({ path, headers: { "content-security-policy": policy } });
    });
  }
  return page;
}

/**
 * Follows a link of the navigation, and waits until its page is shown.
 * @param {import("playwright-core").Page} page
 * @param {string} name
 */
export async function visit(page, name) {
  const link = page.locator("nav a", { hasText: name });
  await link.click();
  await link.and(page.locator("[aria-current=page], [aria-current=true]")).waitFor();
}
