// A result is true of every attempt, and the hook sees each of them.

import assert from "node:assert/strict";
import http from "node:http";
import { test } from "node:test";
import { AtollError, BatchError, requestId, Session } from "atoll";
import { batch, failed, gateways, hangUp, ok, problem, silence, written } from "./gateways.js";

/** @import { Answer } from "./gateways.js" */

const LIMITED = failed(429, "rate-limited");
const STOPPING = failed(503, "unavailable", { detail: "not started: the node is stopping; retry", retry_after: 1 });
const TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/** @type {(key: string) => import("atoll").Operation<never>} */
const add = (key) => ({ op: "add", key, by: 1, once: requestId() });

/** The sum, value or error code of each operation. @type {(call: Promise<any[]>) => Promise<unknown[]>} */
async function outcomes(call) {
  /** @type {any[]} */
  const results = await call.catch((error) => (error instanceof BatchError ? error.results : Promise.reject(error)));
  return results.map((result) => (result instanceof AtollError ? result.code : (result.sum ?? result.value())));
}

test("sets and deletes are POSTs, which a proxy does not repeat", async (t) => {
  const conflict = failed(412, "condition-failed", { retry_after: undefined, version: 8 });
  const { keys, received } = await gateways(t, batch({ context: "A", version: 7, siblings: 1 }), batch(conflict));
  assert.deepEqual(await keys.set("key", "value"), { context: "A", version: 7n, siblings: 1 });
  await assert.rejects(keys.delete("key", { ifVersion: 7n }), { code: "condition-failed", status: 412, version: 8n });
  assert.deepEqual(
    received.map(({ request }) => request.method),
    ["POST", "POST"],
  );
  assert.match(received[1]?.body ?? "", /"if_version":"7"/);
});

test("after a lost reply, a retried batch calls no write unapplied", async (t) => {
  const { keys } = await gateways(t, hangUp, batch({ sum: "1" }, LIMITED, LIMITED));
  const results = await outcomes(keys.batch([add("x"), add("y"), { op: "get", key: "z" }]));
  assert.deepEqual(results, [1n, "outcome-unknown", "rate-limited"]);
});

test("after a refusal, a retried batch keeps its errors", async (t) => {
  const { keys } = await gateways(t, batch(LIMITED, LIMITED), batch({ sum: "1" }, LIMITED));
  assert.deepEqual(await outcomes(keys.batch([add("x"), add("y")])), [1n, "rate-limited"]);
});

test("the results of a hedged batch are merged", async (t) => {
  /** @type {(value: string) => object} */
  const found = (value) => ({ values: [{ value }] });
  const unknown = failed(504, "outcome-unknown", { may_have_applied: true });
  /** @type {import("node:http").ServerResponse[]} */
  const held = [];
  /** @type {Answer} */
  const both = (response) => {
    batch(LIMITED, found("old"), { sum: "2" }, found("2"), LIMITED, LIMITED)(response);
    held.forEach(batch({ sum: "1" }, found("1"), LIMITED, found("old"), LIMITED, unknown));
  };
  const { keys } = await gateways(t, (response) => held.push(response), both);
  /** @type {(key: string) => import("atoll").Operation<never>} */
  const get = (key) => ({ op: "get", key });
  const call = keys.batch([add("x"), get("x"), add("y"), get("y"), add("v"), add("w")], { timeoutMs: 5000 });
  assert.deepEqual(await outcomes(call), [1n, "1", 2n, "2", "rate-limited", "outcome-unknown"]);
});

test("a batch in a session takes one attempt's results, and doubts its failures", async (t) => {
  const { client } = await gateways(t, silence, batch({ sum: "1" }, LIMITED));
  const keys = client.keyspace("k", { session: new Session(), timeoutMs: 5000 });
  assert.deepEqual(await outcomes(keys.batch([add("x"), add("y")])), [1n, "outcome-unknown"]);
});

test("what a stopping gateway has not started goes to the next, with its session and IDs", async (t) => {
  /** @type {(session: string, ...results: object[]) => Answer} */
  const reply = (session, ...results) => ok(JSON.stringify({ results, session }));
  const { client, received, asked } = await gateways(
    t,
    reply("first", { sum: "1" }, STOPPING, { sum: "7" }, STOPPING),
    reply("second", { sum: "2" }, STOPPING),
    reply("third", { sum: "3" }),
  );
  const session = new Session();
  const call = client.keyspace("k", { session }).batch([add("x"), add("x"), { op: "add", key: "y", by: 7 }, add("x")]);
  assert.deepEqual(await outcomes(call), [1n, 2n, 7n, 3n]);
  assert.equal(asked(), "aba");
  const [first, second, third] = received.map(({ body }) => JSON.parse(body));
  assert.deepEqual(second, { operations: [first.operations[1], first.operations[3]], session: "first" });
  assert.deepEqual(third, { operations: [first.operations[3]], session: "second" });
  assert.equal(session.token, "third");
});

test("an operation is not resent after a later one on its key has run, or after another error", async (t) => {
  const invalid = failed(400, "invalid-request", { retry_after: undefined });
  const cut = batch(STOPPING, { sum: "1" }, failed(503, "unavailable"), STOPPING, invalid);
  const { keys } = await gateways(t, cut, batch({ sum: "2" }));
  const results = await outcomes(keys.batch(["x", "x", "y", "z", "z"].map(add)));
  assert.deepEqual(results, ["unavailable", 1n, "unavailable", 2n, "invalid-request"]);
});

test("a failed resend keeps the earlier results, and ends with the call's deadline", async (t) => {
  for (const lost of [hangUp, silence]) {
    const { keys, asked } = await gateways(t, batch({ sum: "1" }, STOPPING, STOPPING), lost);
    const call = keys.batch([add("x"), { op: "add", key: "x", by: 1 }, { op: "get", key: "x" }], { timeoutMs: 1000 });
    assert.deepEqual(await outcomes(call), [1n, "outcome-unknown", "unavailable"]);
    assert.equal(asked(), "ab");
  }
});

test("a resend keeps the doubt of a lost reply", async (t) => {
  const { keys } = await gateways(t, hangUp, batch({ sum: "1" }, STOPPING, STOPPING), batch({ sum: "2" }, LIMITED));
  assert.deepEqual(await outcomes(keys.batch(["x", "y", "z"].map(add))), [1n, 2n, "outcome-unknown"]);
});

test("the hook sees each attempt, and may replace its traceparent", async (t) => {
  const { connect, urls, received } = await gateways(t, problem(503, "unavailable"), written);
  const child = TRACEPARENT.replace("00f0", "11f1");
  /** @type {unknown[]} */
  const seen = [];
  const client = connect({
    onAttempt(attempt) {
      const { operation, keyspace, gateway, number } = attempt;
      if (number === 2) attempt.traceparent = child;
      return ({ status, error }) => seen.push([operation, keyspace, gateway, number, status, error?.code]);
    },
  });
  await client.keyspace("k").delete("key", { traceparent: TRACEPARENT });
  assert.deepEqual(seen, [
    ["probe", "k", urls[0], 1, 200, undefined],
    ["delete", "k", urls[0], 1, 503, "unavailable"],
    ["probe", "k", urls[1], 1, 200, undefined],
    ["delete", "k", urls[1], 2, 200, undefined],
  ]);
  assert.deepEqual(
    received.map(({ request }) => request.headers.traceparent),
    [TRACEPARENT, child],
  );
});

test("a faulty hook or traceparent fails no call", async (t) => {
  const { connect, received } = await gateways(t, ok("value"));
  const warn = t.mock.method(process, "emitWarning", () => {});
  const keys = connect({ onAttempt: () => assert.fail("faulty") }).keyspace("k");
  await keys.get("key", { traceparent: "no\ntrace" });
  assert.deepEqual([warn.mock.callCount(), received[0]?.request.headers.traceparent], [1, undefined]);
});

test("after its certificate is refused, a client sends no write until a probe succeeds", async (t) => {
  const { keys, probes, asked } = await gateways(t, written);
  const { request } = http;
  let refusals = 0;
  t.mock.method(http, "request", (/** @type {URL} */ url, /** @type {http.RequestOptions} */ options) => {
    const outgoing = request(url, options);
    if (++refusals <= 4) outgoing.once("socket", (socket) => socket.destroy(new Error("tlsv1 alert unknown ca")));
    if (refusals <= 5) assert.equal(options.method, "GET");
    return outgoing;
  });
  await keys.delete("key");
  assert.deepEqual([probes.asked.length, asked().length], [1, 1]);
});

test("a token beyond the gateway's limit for headers travels in a batch", async (t) => {
  const { client, received } = await gateways(
    t,
    problem(400, "session-too-large", { retry_after: undefined }),
    written,
  );
  await client.keyspace("k", { session: new Session("long") }).read("key");
  assert.match(received[1]?.body ?? "", /"session":"long"/);
});
