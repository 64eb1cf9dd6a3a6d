// Retry rules and argument checks, against scripted gateways. tests/conformance covers a real cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client, requestId, Session, text } from "atoll";

/** @typedef {(response: import("node:http").ServerResponse) => unknown} Answer */

/** @type {(body: string, headers?: Record<string, string>) => Answer} */
const ok = (body, headers) => (response) => response.writeHead(200, { "atoll-context": "A", ...headers }).end(body);
/** @type {(status: number, code: string, more?: object) => Answer} */
const problem = (status, code, more) => (response) => {
  response.writeHead(status, { "content-type": "application/problem+json" });
  response.end(JSON.stringify({ status, code, detail: code, may_have_applied: false, retry_after: 0, ...more }));
};
/** @type {Answer} */
const hangUp = (response) => response.destroy();
/** @type {Answer} */
const silence = () => {};

/**
 * Two gateways, `a` and `b`, which answer probes and otherwise follow the script.
 * @param {import("node:test").TestContext} t
 * @param {Answer[]} script
 */
async function gateways(t, ...script) {
  let asked = "";
  const server = createServer((request, response) => {
    if (request.url?.endsWith("/k")) return ok("{}")(response);
    asked += request.url?.[1];
    return request.resume().on("end", () => (script.shift() ?? hangUp)(response));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const urls = ["a", "b"].map((name) => `http://127.0.0.1:${port}/${name}`);
  const client = new Client({ gateways: urls, password: "secret", timeoutMs: 30_000 });
  t.after(() => server.close().closeAllConnections());
  return { client, keys: client.keyspace("k", { codec: text }), asked: () => asked };
}

test("a refused write moves on, and a rate-limited one stays", async (t) => {
  const { keys, asked } = await gateways(t, problem(503, "unavailable"), problem(429, "rate-limited"), ok(""));
  await keys.set("key", "value");
  assert.equal(asked(), "abb");
});

test("a Retry-After beyond the deadline ends the call", async (t) => {
  const { keys, asked } = await gateways(t, problem(503, "overloaded", { retry_after: 3600 }));
  await assert.rejects(keys.set("key", "value"), { code: "overloaded", mayHaveApplied: false });
  assert.equal(asked(), "a");
});

test("a write that may have been applied is sent once", async (t) => {
  const abort = new AbortController();
  /** @type {Answer[]} */
  const answers = [
    hangUp,
    (response) => response.writeHead(502).end(),
    problem(503, "unavailable", { may_have_applied: true }),
    ok("<html>"),
    () => abort.abort(),
  ];
  for (const answer of answers) {
    const { keys, asked } = await gateways(t, answer, ok("1"));
    await assert.rejects(keys.add("key", 1, { signal: abort.signal }), {
      code: "outcome-unknown",
      mayHaveApplied: true,
    });
    assert.equal(asked(), "a");
  }
});

test("an addition with an ID is retried, and stays unknown after a later refusal", async (t) => {
  const expired = ok('{"results":[{"error":{"code":"request-expired","may_have_applied":false}}]}');
  const { keys } = await gateways(t, hangUp, ok('{"results":[{"sum":"7","repeated":true}]}'), hangUp, expired);
  assert.deepEqual(await keys.add("key", 1, { once: requestId() }), { sum: 7n, repeated: true });
  await assert.rejects(keys.add("key", 1, { once: requestId() }), { code: "outcome-unknown" });
});

test("a slow read is hedged, and can still win", async (t) => {
  let finish = () => {};
  /** @type {Answer} */
  const slow = (response) => {
    finish = () => ok("slow")(response);
  };
  const { keys } = await gateways(t, slow, () => finish());
  assert.equal(await keys.get("key", { timeoutMs: 5000 }), "slow");
});

test("a batch is repeated only if all of it was refused, and its versions are exact", async (t) => {
  const refused = '{"error":{"code":"unavailable","may_have_applied":false,"retry_after":0}}';
  const bodies = [refused, '{"version":18446744073709551615}'].map((first) => `{"results":[${first},${refused}]}`);
  const { keys, asked } = await gateways(t, ...bodies.map((body) => ok(body)));
  const error = await keys.batch(["x", "y"].map((key) => ({ op: "set", key, value: "" }))).catch((error) => error);
  assert.deepEqual([error.results[0].version, error.mayHaveApplied, asked()], [2n ** 64n - 1n, true, "ab"]);
});

test("concurrent calls of a session pass its token on", async (t) => {
  /** @type {Answer} */
  const extend = (response) => ok("", { "atoll-session": `${response.req.headers["atoll-session"]}+` })(response);
  const session = new Session();
  const keys = (await gateways(t, extend, extend, extend)).client.keyspace("k", { session });
  await Promise.all(["x", "y", "z"].map((key) => keys.get(key)));
  assert.equal(session.token, "new+++");
});

test("an update needs a decision within its deadline", async (t) => {
  const { keys } = await gateways(t, ok("old"), ok("old"));
  // @ts-expect-error: JavaScript callers can forget the return.
  const forgotten = keys.update("key", silence);
  await assert.rejects(forgotten, /returned undefined/);
  const endless = keys.update("key", () => new Promise(() => {}), { timeoutMs: 100 });
  await assert.rejects(endless, { code: "timeout", mayHaveApplied: false });
});

test("arguments that would lose data are refused before anything is sent", async (t) => {
  const { keys, asked } = await gateways(t);
  // @ts-expect-error: the option is ttlMs.
  await assert.rejects(keys.set("key", "value", { ttl: 5 }), /no option `ttl`/);
  // @ts-expect-error: a string is not a list of members.
  await assert.rejects(keys.edit("key", { type: "set", insert: "ada" }), /an array/);
  await assert.rejects(keys.set("key", "value", { ttlMs: 0 }), /positive/);
  await assert.rejects(keys.set("\ud800", "value"), /surrogate/);
  await assert.rejects(keys.add("key", 2 ** 53), /bigint/);
  assert.equal(asked(), "");
});
