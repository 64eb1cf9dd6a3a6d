// Makes docs/images/console.png from a live `atoll dev --wan`. Usage: node screenshot.js PATH_TO_ATOLL

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { launch, newPage, visit } from "./lib/browser.js";
import { startCluster } from "./lib/cluster.js";

/** Until rates and round-trip estimates are steady. */
const SETTLE_MS = 15_000;

const cluster = await startCluster(process.argv[2], "--wan");
const browser = await launch();
try {
  const page = await newPage(browser, { deviceScaleFactor: 1.5 });
  await page.goto(await cluster.loginLink());
  await page.getByRole("button", { name: "Start a light load" }).click();
  await page.getByRole("button", { name: "Stop the load" }).waitFor();
  await visit(page, "Map");
  await page.mouse.move(0, 0);
  await sleep(SETTLE_MS);
  const clip = await page
    .locator(".halves")
    .evaluate((below) => ({ x: 0, y: 0, width: innerWidth, height: below.getBoundingClientRect().top - 1 }));
  await page.screenshot({ path: join(import.meta.dirname, "../../../../docs/images/console.png"), clip });
} finally {
  await browser.close();
  await cluster.stop();
}
