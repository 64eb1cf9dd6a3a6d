// Measures an update with 300 nodes, from parsing the answer until the next frame is painted.
// The nodes of `atoll dev` are multiplied in its answers. Usage: node measure-update.js PATH_TO_ATOLL

import { launch, newPage, visit } from "./lib/browser.js";
import { startCluster } from "./lib/cluster.js";

const NODES = 300;
const UPDATES = 30;

function randomRate() {
  const base = 1000 * (1 + Math.random());
  return { per_second: base, errors_per_second: 0, p50_us: base, p95_us: 2 * base, p99_us: 4 * base };
}

/**
 * Every figure of every node changes in each answer.
 * @param {import("../src/api").Overview} overview
 * @returns {import("../src/api").Overview}
 */
function enlarge(overview) {
  const each = NODES / overview.dcs.length;
  return {
    ...overview,
    requests: { reads: randomRate(), writes: randomRate() },
    interval_ms: 300,
    sampled_at_ms: Date.now(),
    dcs: overview.dcs.map((dc) => ({ ...dc, nodes: each, up: each })),
    nodes: overview.dcs.flatMap(({ dc }) =>
      Array.from({ length: each }, (_, index) => ({
        node: `${dc}-${index + 1}`,
        dc,
        rack: "abc".charAt(index % 3),
        state: Math.random() < 0.01 ? "silent" : "up",
        version: "1.0.0",
        uptime_seconds: Math.random() * 1e6,
        data_bytes: Math.random() * 1e12,
        requests_per_second: Math.random() * 1e4,
        p99_us: Math.random() * 1e4,
      })),
    ),
  };
}

/**
 * Runs in the page.
 * @returns {Promise<number>}
 */
function timeNextUpdate() {
  const original = Response.prototype.json;
  return new Promise((done) => {
    Response.prototype.json = async function () {
      const text = await this.text();
      if (this.url.endsWith("/overview")) {
        Response.prototype.json = original;
        const start = performance.now();
        requestAnimationFrame(() => setTimeout(() => done(performance.now() - start)));
      }
      return JSON.parse(text);
    };
  });
}

const cluster = await startCluster(process.argv[2]);
const browser = await launch();
const page = await newPage(browser);

/** @param {string} view */
async function measure(view) {
  const times = [];
  while (times.length < UPDATES) times.push(Math.round(await page.evaluate(timeNextUpdate)));
  times.sort((a, b) => a - b);
  console.log(`${view}: median ${times[UPDATES / 2]} ms, slowest ${times.at(-1)} ms`);
}

try {
  await page.route("**/v1/admin/overview", async (route) =>
    route.fulfill({ json: enlarge(await (await route.fetch()).json()) }),
  );
  await page.goto(await cluster.loginLink());
  await visit(page, "Overview");
  await measure("Overview");
  await visit(page, "Map");
  await measure("Map");
} finally {
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await browser.close();
  await cluster.stop();
}
