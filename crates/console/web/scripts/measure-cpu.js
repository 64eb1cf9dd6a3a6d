// Measures the CPU time that an open console adds to each node of an idle cluster. Linux only.
// Usage: node measure-cpu.js PATH_TO_ATOLL [PAGE]

import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { launch, newPage, visit } from "./lib/browser.js";
import { startCluster } from "./lib/cluster.js";

/** Periods with and without a console alternate, so that drift affects both. */
const ROUNDS = 3;
const PERIOD_MS = 15_000;

/**
 * Nanoseconds on a CPU, by thread.
 * @param {number} pid
 */
function threadTimes(pid) {
  const folder = `/proc/${pid}/task`;
  return new Map(
    readdirSync(folder).map((id) => [id, Number.parseFloat(readFileSync(`${folder}/${id}/schedstat`, "utf8"))]),
  );
}

/**
 * The percentage of a core that a process uses in the next period.
 * @param {number} pid
 */
async function usage(pid) {
  const [before, start] = [threadTimes(pid), performance.now()];
  await sleep(PERIOD_MS);
  const used = [...threadTimes(pid)].reduce((total, [id, time]) => total + time - (before.get(id) ?? 0), 0);
  return (100 * used) / ((performance.now() - start) * 1e6);
}

const cluster = await startCluster(process.argv[2]);
const browser = await launch();
const nodes = [...cluster.pids].map(([node, pid]) => ({ node, pid, open: 0, closed: 0 }));

/** @param {"open" | "closed"} state */
function measure(state) {
  return Promise.all(
    nodes.map(async (node) => {
      node[state] += (await usage(node.pid)) / ROUNDS;
    }),
  );
}

try {
  const link = await cluster.loginLink();
  const page = await newPage(browser);
  await page.goto(link);
  await visit(page, process.argv[3] ?? "Overview");
  const address = page.url();
  console.log(await page.locator("footer").innerText());
  await sleep(PERIOD_MS);
  for (let round = 0; round < ROUNDS; round++) {
    await page.goto("about:blank");
    await measure("closed");
    await page.goto(address);
    await page.getByRole("region").first().waitFor();
    await measure("open");
  }
  for (const { node, open, closed } of nodes) {
    console.log(
      `${node}: ${closed.toFixed(2)}% of a core without the console, ${(open - closed).toFixed(2)}% more with it`,
    );
  }
} finally {
  await browser.close();
  await cluster.stop();
}
