// The choice of gateways and connections.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { gateways, hangUp, ok, problem, silence, written } from "./gateways.js";

/** @import { Answer } from "./gateways.js" */

const PAGE = ok('{"states":[],"cursor":"A"}');
const NOT_LOCAL = problem(409, "cursor-not-local", { retry_after: undefined });

test("calls return to the preferred gateway after 16 probes in a row", async (t) => {
  const { connect, probes, asked } = await gateways(t, hangUp, ...Array(5).fill(ok("")));
  const events = new EventEmitter();
  const keys = connect({ onAttempt: (attempt) => () => events.emit(attempt.operation) }).keyspace("k");
  await keys.get("key");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  /** Waits for the probe that `start` causes, and for the client to act on it. @param {() => unknown} start */
  const probed = async (start) => {
    await Promise.all([once(events, "probe"), start()]);
    await new Promise(setImmediate);
  };
  /** @param {number} count */
  const advance = async (count) => {
    for (let done = 0; done < count; done++) await probed(() => t.mock.timers.tick(2000));
  };
  await probed(() => keys.get("key"));
  await advance(13);
  probes.answer = problem(503, "unavailable");
  await advance(1);
  probes.answer = ok("{}");
  t.mock.timers.tick(2000);
  await new Promise(setImmediate);
  await probed(() => keys.get("key"));
  await advance(14);
  await keys.get("key");
  await advance(1);
  await keys.get("key");
  assert.deepEqual([asked(), probes.asked], ["abbbba", "a".repeat(31)]);
});

test("a feed stays with the gateway that accepts its cursor, and moves no other call", async (t) => {
  const { keys, asked } = await gateways(t, NOT_LOCAL, PAGE, PAGE, ok(""), NOT_LOCAL, NOT_LOCAL);
  const feed = keys.changes({ cursor: "A" });
  await feed.next();
  await feed.next();
  await keys.get("key");
  await assert.rejects(feed.next(), { code: "cursor-not-local" });
  assert.equal(asked(), "abbaba");
});

test("a feed waits for its own datacenter", async (t) => {
  const { keys, asked } = await gateways(t, PAGE, hangUp, NOT_LOCAL, hangUp, NOT_LOCAL, PAGE);
  const feed = keys.changes();
  await feed.next();
  await feed.next();
  assert.equal(asked(), "aababa");
});

test("one URL has probes and hedges", async (t) => {
  const { connect, urls, probes, asked } = await gateways(t, written, silence, ok(""));
  const keys = connect({ gateways: urls.slice(1) }).keyspace("k");
  await keys.delete("key");
  await keys.get("key", { timeoutMs: 5000 });
  assert.deepEqual([probes.asked, asked()], ["b", "bbb"]);
});

test("after `Connection: close`, no write uses another idle connection", async (t) => {
  /** @type {import("node:http").ServerResponse[]} */
  const held = [];
  /** @type {Answer} */
  const pair = (response) => held.push(response) === 2 && held.forEach(ok(""));
  const { keys, received } = await gateways(t, pair, pair, ok("", { connection: "close" }), written);
  await Promise.all([keys.get("x"), keys.get("y")]);
  await keys.get("key");
  await keys.delete("key");
  assert.equal(new Set(received.map(({ request }) => request.socket)).size, 3);
});

test("feeds leave the connections of other calls free", async (t) => {
  const events = new EventEmitter();
  const { keys } = await gateways(t, ...Array(299).fill(silence), () => events.emit("full"), ok("value"));
  const abort = new AbortController();
  const follow = () => keys.changes({ signal: abort.signal, timeoutMs: 600_000 }).next();
  const feeds = Array.from({ length: 300 }, () => assert.rejects(follow(), { code: "aborted" }));
  await once(events, "full", { signal: AbortSignal.timeout(60_000) });
  assert.equal(await keys.get("key"), "value");
  abort.abort();
  await Promise.all(feeds);
});
