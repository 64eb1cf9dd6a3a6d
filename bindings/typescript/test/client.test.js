// Retry rules and argument checks, against scripted gateways. tests/conformance covers a real cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { DELETE, json, requestId, Session, text } from "atoll";
import { gateways, hangUp, ok, problem, silence, written } from "./gateways.js";

/** @import { Answer } from "./gateways.js" */

test("a refused write moves on, and a rate-limited one stays", async (t) => {
  const { keys, asked } = await gateways(t, problem(503, "unavailable"), problem(429, "rate-limited"), written);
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
  await assert.rejects(keys.set("key", "value", { ifVersion: undefined }), /`ifVersion` is undefined/);
  await assert.rejects(keys.batch([{ op: "delete", key: "key", context: undefined }]), /`context` is undefined/);
  assert.equal(asked(), "");
});

test("a write does not spend its time on slow probes", async (t) => {
  const { keys, probes, asked } = await gateways(t, written);
  probes.answer = silence;
  await keys.delete("key", { timeoutMs: 10_000 });
  assert.equal(asked(), "a");
});

test("writes share a probe, but not its caller's abort or error", async (t) => {
  const { keys, probes } = await gateways(t, ...Array(20).fill(written));
  const abort = new AbortController();
  probes.answer = (response) => {
    abort.abort();
    problem(403, "forbidden", { retry_after: undefined })(response);
  };
  const first = assert.rejects(keys.delete("key", { signal: abort.signal }), { code: "aborted" });
  await Promise.all([first, ...Array.from({ length: 20 }, () => keys.delete("key"))]);
  assert.equal(probes.asked, "a");
});

test("json() refuses what it would lose", () => {
  for (const value of [new Set([1]), { inner: new Map() }, [NaN], -Infinity, Promise.resolve()])
    assert.throws(() => json().encode(value), /JSON has no/);
  assert.equal(json().encode([null, { a: undefined }, new Date(0)]), '[null,{},"1970-01-01T00:00:00.000Z"]');
});

test("an empty edit only renews the TTL", async (t) => {
  let url = "";
  const { keys, asked } = await gateways(t, ok('{"results":[{"sum":"7"}]}'), (response) => {
    url = response.req.url ?? "";
    ok("")(response);
  });
  const edit = /** @type {const} */ ({ type: "set", insert: [] });
  await keys.edit("key", edit);
  const [edited, added] = await keys.batch([
    { op: "edit", key: "x", edit },
    { op: "add", key: "y", by: 1 },
  ]);
  const renewed = await keys.edit("key", edit, { renewTtlMs: 5 });
  assert.deepEqual([edited.repeated, added.sum, renewed.repeated, asked()], [false, 7n, false, "aa"]);
  assert.match(url, /touch.*ttl=5ms/);
});

test("a long session token travels in a batch", async (t) => {
  const batch = ok('{"results":[{"values":[{"value":"b"}]}],"session":"next"}');
  const { client } = await gateways(t, ok("a", { "atoll-session": "t".repeat(8001) }), batch);
  const session = new Session();
  const keys = client.keyspace("k", { codec: text, session });
  assert.deepEqual(await Promise.all([keys.get("x"), keys.get("y")]), ["a", "b"]);
  assert.equal(session.token, "next");
});

test("an entry of a keys-only scan refuses to give a value", async (t) => {
  const { keys } = await gateways(t, ok('{"items":[{"key":"x"}]}'));
  const [entry] = (await keys.scanPage({ keysOnly: true })).entries;
  assert.ok(entry?.exists);
  for (const read of [entry.value, entry.values, entry.collection]) assert.throws(read.bind(entry), /keysOnly/);
});

test("a lookup asks each gateway for its route once", async (t) => {
  const old = problem(404, "route-not-found", { retry_after: undefined });
  const { keys, asked } = await gateways(t, old, old, old, ok('{"found":true}'));
  await assert.rejects(keys.contains("key", "x"), { code: "route-not-found" });
  assert.deepEqual([await keys.contains("key", "x"), asked()], [true, "abab"]);
});

test("an update that deletes a partial reply reads again", async (t) => {
  const { keys, asked } = await gateways(t, ok("x".repeat(4 << 20)), written, ok("rest"), written);
  assert.deepEqual([await keys.update("key", () => DELETE), asked()], [true, "aaaa"]);
});
