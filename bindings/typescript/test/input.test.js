// Input from untyped JavaScript, and the use of errors and signals.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { AtollError, BatchError } from "atoll";
import { gateways, ok, silence, written } from "./gateways.js";

/** @type {any[]} */
const [NULL, UNDEFINED, EMPTY, DIGITS] = [null, undefined, "", "1000"];

test("a missing amount and an empty version are refused before anything is sent", async (t) => {
  const { keys, asked } = await gateways(t);
  const refusal = { code: "invalid-request", mayHaveApplied: false };
  for (const by of [NULL, UNDEFINED]) {
    await assert.rejects(keys.add("key", by), refusal);
    await assert.rejects(keys.batch([{ op: "add", key: "key", by }]), refusal);
    await assert.rejects(keys.edit("key", { type: "map", add: { field: by } }), refusal);
    await assert.rejects(keys.edit("key", { type: "zset", set: { member: by } }), refusal);
  }
  await assert.rejects(keys.set("key", "value", { ifVersion: EMPTY }), refusal);
  await assert.rejects(keys.batch([{ op: "delete", key: "key", ifVersion: EMPTY }]), refusal);
  await assert.rejects(keys.set("key", "value", { context: NULL }), refusal);
  await assert.rejects(keys.get("key", { timeoutMs: DIGITS }), /timeoutMs must be a number/);
  assert.equal(asked(), "");
});

test("an omitted amount is 1, and a null version means absent", async (t) => {
  const { keys, received } = await gateways(t, ok("1"), written);
  // @ts-expect-error: JavaScript callers can omit the amount.
  await keys.add("key");
  await keys.set("key", "value", { ifVersion: null, flags: DIGITS });
  assert.match(received[0]?.request.url ?? "", /by=1&/);
  assert.match(received[1]?.body ?? "", /"flags":1000,"if_absent":true/);
});

test("errors can be logged as JSON", () => {
  const error = new AtollError({ code: "condition-failed", detail: "changed", version: "18446744073709551615" });
  const { results } = JSON.parse(JSON.stringify(new BatchError({ code: "batch", detail: "" }, [error, { sum: 7n }])));
  assert.deepEqual([results[0].version, results[0].message, results[1].sum], ["18446744073709551615", "changed", "7"]);
});

test("calls share one listener of a signal, and all are aborted", async (t) => {
  const abort = new AbortController();
  let listeners = 0;
  const { keys } = await gateways(t, ...Array(19).fill(silence), () => {
    listeners = getEventListeners(abort.signal, "abort").length;
    abort.abort();
  });
  const get = () => assert.rejects(keys.get("key", { signal: abort.signal }), { code: "aborted" });
  await Promise.all(Array.from({ length: 20 }, get));
  assert.deepEqual([listeners, getEventListeners(abort.signal, "abort").length], [1, 0]);
});
