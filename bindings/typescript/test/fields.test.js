// What queries and patches send, and how they are retried. tests/conformance covers a real cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { batch, gateways, ok, problem } from "./gateways.js";

const INVALID = { code: "invalid-request", mayHaveApplied: false };

/** @type {any[]} */
const LOSSY = [Number.NaN, 2 ** 53, new Map()];

test("operands and patches that would change are refused before anything is sent", async (t) => {
  const { keys, asked } = await gateways(t);
  for (const value of LOSSY) await assert.rejects(keys.patch("key", { value }), INVALID);
  for (const value of [...LOSSY, null, "\ud800"]) {
    await assert.rejects(keys.queryPage("i", { eq: [value] }), INVALID);
    await assert.rejects(keys.queryPage("i", { lt: value }), INVALID);
  }
  // @ts-expect-error: a typo must not widen the query.
  await assert.rejects(keys.queryPage("i", { from: 1 }), INVALID);
  // @ts-expect-error: a string is iterable, but no list of operands.
  await assert.rejects(keys.queryPage("i", { eq: "open" }), INVALID);
  assert.equal(asked(), "");
});

test("a query waits for its index at one gateway, and keeps its cursor out of the URL", async (t) => {
  const page = ok('{"items":[],"cursor":null}');
  const { keys, asked, received } = await gateways(t, problem(503, "index-building"), page);
  await keys.queryPage("i", { eq: [0, false], gt: "", cursor: "AAAA" });
  assert.equal(asked(), "aa");
  assert.equal(received[1]?.body, '{"eq":["0","false"],"gt":"","cursor":"AAAA"}');
  assert.doesNotMatch(received[1]?.request.url ?? "", /AAAA/);
});

test("a patch without a returned value has its version, and says why there is no value", async (t) => {
  const { keys } = await gateways(t, batch({ context: "A", version: 7 }));
  const [patched] = await keys.batch([{ op: "patch", key: "key", patch: {} }], { atomic: true });
  assert.equal(patched.version, 7n);
  assert.throws(() => patched.value(), /atomic/);
});
