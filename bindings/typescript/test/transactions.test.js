// Atomic batches and `transact`, against scripted gateways.

import assert from "node:assert/strict";
import { test } from "node:test";
import { json, requestId, text } from "atoll";
import { batch, gateways, hangUp, ok, problem, silence, written } from "./gateways.js";

/** @import { Answer } from "./gateways.js" */

const ORDER = /** @type {const} */ ([
  { op: "check", key: "user", ifVersion: 7n },
  { op: "add", key: "stock", by: -2, min: 0 },
]);
const committed = batch({}, { context: "A", sum: "3" });
const UNKNOWN = { code: "outcome-unknown", mayHaveApplied: true, operation: undefined };

/** @type {(status: number, code: string, more?: object) => Answer} */
const final = (status, code, more) => problem(status, code, { retry_after: undefined, ...more });
const conflict = final(412, "condition-failed", { operation: 0 });
/** @type {(value: string, version: number) => Answer} */
const found = (value, version) => ok(value, { etag: `"${version}"` });
const missing = final(404, "key-not-found");
/** @type {Answer} */
const absent = (response) => missing(response.setHeader("atoll-context", "A"));

/** @type {(received: { request: import("node:http").IncomingMessage }[]) => unknown[]} */
const ids = (received) => [...new Set(received.flatMap(({ request }) => request.headers["idempotency-key"] ?? []))];

test("an atomic batch is repeated whole, with the same ID", async (t) => {
  const unknown = problem(504, "outcome-unknown", { may_have_applied: true });
  const { keys, received } = await gateways(t, hangUp, unknown, problem(504, "timeout"), committed);
  const [checked, { sum }] = await keys.batch(ORDER, { atomic: true });
  assert.deepEqual([checked, sum, received.length], [undefined, 3n, 4]);
  assert.match(ids(received).join(), /^[\da-f-]{14}7[\da-f-]{21}$/);
  assert.equal(new Set(received.map(({ body }) => body)).size, 1);
  assert.equal(JSON.parse(received[0]?.body ?? "").atomic, true);
});

test("a silent gateway is overtaken, with the caller's ID", async (t) => {
  const { keys, received, asked } = await gateways(t, silence, committed);
  const once = requestId();
  await keys.batch(ORDER, { atomic: true, once, timeoutMs: 3000 });
  assert.deepEqual([asked(), ids(received)], ["ab", [once]]);
});

test("only a stored result replaces an unknown outcome", async (t) => {
  const { keys, script } = await gateways(t);
  for (const [answer, expected] of /** @type {[Answer, object][]} */ ([
    [conflict, { code: "condition-failed", mayHaveApplied: false, operation: 0 }],
    [final(507, "quota-exceeded", { operation: 1 }), { code: "quota-exceeded", mayHaveApplied: false, operation: 1 }],
    [final(507, "quota-exceeded"), UNKNOWN],
    [final(403, "denied"), UNKNOWN],
    [final(400, "request-expired"), UNKNOWN],
    [final(400, "invalid-request", { operation: 1 }), UNKNOWN],
  ])) {
    script.push(hangUp, answer);
    await assert.rejects(keys.batch(ORDER, { atomic: true }), expected);
  }
});

test("wrong options of an atomic batch send nothing", async (t) => {
  const { keys, received } = await gateways(t);
  for (const options of /** @type {object[]} */ ([
    { once: requestId() },
    { atomic: "true" },
    { atomic: null },
    { atomic: true, once: "" },
    { atomic: true, once: "order\n91" },
  ])) {
    await assert.rejects(keys.batch(ORDER, options), { code: "invalid-request" });
  }
  const empty = /** @type {const} */ ({ op: "edit", key: "tags", edit: { type: "set" } });
  await assert.rejects(keys.batch([...ORDER, empty], { atomic: true }), { code: "invalid-request", operation: 2 });
  await assert.rejects(
    keys.transact(() => {}, /** @type {object} */ ({ level: "ONE" })),
    { code: "invalid-request" },
  );
  assert.equal(received.length, 0);
});

test("a transaction checks its gets, and has a new ID after a conflict", async (t) => {
  const script = [found("1", 5), absent, conflict, found("2", 6), absent, batch({}, {}, {})];
  const { keys, received } = await gateways(t, ...script);
  const result = await keys.transact(async (tx) => {
    tx.set("a", `${await tx.get("a")}${await tx.get("a")}${(await tx.get("b")) ?? ""}`, { ttlMs: 5 });
    tx.delete("c");
    return [await tx.get("a"), await tx.get("c")];
  });
  assert.deepEqual([result, ids(received).length], [["22", undefined], 2]);
  assert.ok(received.every(({ request }) => request.url?.includes("level=QUORUM")));
  assert.deepEqual(JSON.parse(received[5]?.body ?? "").operations, [
    { op: "set", key_base64: btoa("a"), value_base64: btoa("22"), ttl: "5ms", if_version: "6" },
    { op: "delete", key_base64: btoa("c") },
    { op: "check", key_base64: btoa("b"), if_absent: true },
  ]);
});

test("an exception counts only if the gets belong to one state", async (t) => {
  const round = [found("1", 5), absent];
  const { keys, received } = await gateways(
    t,
    ...round,
    batch({ version: 6 }, {}),
    ...round,
    batch({ version: 5 }, {}),
  );
  let rounds = 0;
  const run = keys.transact(async (tx) => {
    tx.set("c", `${await tx.get("a")}${await tx.get("b")}`);
    throw new Error(`round ${++rounds}`);
  });
  await assert.rejects(run, { message: "round 2" });
  assert.ok(received.every(({ body }) => !body.includes('"set"')));
});

test("a function does not run again after an unknown outcome", async (t) => {
  const { keys } = await gateways(t, hangUp, final(403, "denied"));
  let rounds = 0;
  await assert.rejects(
    keys.transact((tx) => tx.set("a", String(++rounds))),
    UNKNOWN,
  );
  assert.equal(rounds, 1);
});

test("the timeout ends conflicts, and a function that hangs", async (t) => {
  const { keys, received, script } = await gateways(t, ...Array(200).fill(conflict));
  await assert.rejects(
    keys.transact((tx) => tx.delete("a"), { timeoutMs: 1500 }),
    { code: "condition-failed", mayHaveApplied: false },
  );
  assert.ok(received.length > 1 && script.length > 0);
  await assert.rejects(
    keys.transact(() => new Promise(() => {}), { timeoutMs: 20 }),
    { code: "timeout" },
  );
});

test("a transaction cannot be used after its function", async (t) => {
  const { keys } = await gateways(t, written);
  const tx = await keys.transact((tx) => tx);
  assert.throws(() => tx.set("a", "x"), { message: /has ended/ });
  await assert.rejects(tx.get("a"), { message: /has ended/ });
});

test("a function that ends before its gets writes nothing", async (t) => {
  const { keys, received } = await gateways(t, found("5", 1), found("5", 1));
  // In the second transaction, the gets need no request.
  for (const isKnown of [false, true]) {
    /** @type {Promise<unknown>} */
    let rest = Promise.resolve();
    const run = keys.transact(async (tx) => {
      if (isKnown) await tx.get("tea");
      tx.set("order", "1 tea");
      const takeStock = async () => {
        for (let item = 0; item < 20; item++) tx.set("tea", `${await tx.get("tea")}-`);
      };
      rest = assert.rejects(takeStock(), { message: /has ended/ });
    });
    await assert.rejects(run, { message: /ended before its gets/, mayHaveApplied: false });
    await rest;
  }
  assert.deepEqual(
    received.map(({ request }) => request.method),
    ["GET", "GET"],
  );
});

test("a generator function is refused", async (t) => {
  const { keys } = await gateways(t);
  const plain = keys.transact(function* (tx) {
    yield tx.set("a", "x");
  });
  await assert.rejects(plain, { message: /generator/ });
  const asynchronous = keys.transact(async function* (tx) {
    yield tx.set("a", "x");
  });
  await assert.rejects(asynchronous, { message: /generator/ });
});

test("a slow atomic batch stays at a gateway that answers probes", async (t) => {
  const { keys, probes, script, asked } = await gateways(t);
  script.push((slow) => {
    probes.answer = (response) => {
      ok("{}")(response);
      // The second probe is sent when a get would be hedged.
      if (probes.asked.length === 2) committed(slow);
    };
  });
  await keys.batch(ORDER, { atomic: true, timeoutMs: 8000 });
  assert.deepEqual([asked(), probes.asked], ["a", "aa"]);
});

test("an atomic batch leaves a silent gateway after one probe", async (t) => {
  const { keys, probes, asked } = await gateways(t, silence, committed);
  probes.answer = silence;
  await keys.batch(ORDER, { atomic: true, timeoutMs: 4000 });
  assert.deepEqual([asked(), probes.asked], ["ab", "a"]);
});

test("a failed bound counts only if the gets still hold", async (t) => {
  const [bound, current] = [final(409, "out-of-bounds", { operation: 0 }), batch({ version: "8" })];
  const { keys, received } = await gateways(t, found("5", 7), bound, current, found("4", 8), bound, current);
  const buying = keys.transact(async (tx) => {
    await tx.get("n");
    tx.add("n", -9, { min: 0 });
  });
  await assert.rejects(buying, { code: "out-of-bounds", key: Buffer.from("n") });
  const addition = { op: "add", key_base64: "bg==", by: "-9", min: "0", if_version: "8" };
  assert.deepEqual(JSON.parse(received[4]?.body ?? "").operations, [addition]);
});

test("only another keyspace is named, and it brings its codec", async (t) => {
  const read = batch({ context: "A", values: [{ value: "5" }] }, { context: "A", values: [{ value: "5" }] });
  const { client, keys, received } = await gateways(t, read, found("5", 7), batch({}, {}, {}));
  const numbers = client.keyspace("stock", { codec: /** @type {import("atoll").Codec<number>} */ (json()) });
  const [own, other] = await keys.batch(
    [
      { op: "get", key: "a", keyspace: keys },
      { op: "get", key: "a", keyspace: numbers },
    ],
    { atomic: true },
  );
  assert.deepEqual([own.value()?.trim(), other.value()?.toFixed(1)], ["5", "5.0"]);
  await keys.transact(async (tx) => {
    tx.set("a", "x");
    tx.keyspace(numbers).set("b", ((await tx.keyspace(numbers).get("a")) ?? 0) + 1);
  });
  assert.match(received[1]?.request.url ?? "", /\/keyspaces\/stock\//);
  const sent = [0, 2].map((index) => JSON.parse(received[index]?.body ?? "").operations);
  assert.deepEqual(sent, [
    [
      { op: "get", key_base64: "YQ==" },
      { op: "get", keyspace: "stock", key_base64: "YQ==" },
    ],
    [
      { op: "set", key_base64: "YQ==", value_base64: "eA==" },
      { op: "set", keyspace: "stock", key_base64: "Yg==", value_base64: "Ng==" },
      { op: "check", keyspace: "stock", key_base64: "YQ==", if_version: "7" },
    ],
  ]);
});

test("a keyspace of another client, or in a plain batch, is refused unsent", async (t) => {
  const { connect, keys, received } = await gateways(t);
  const keyspace = connect().keyspace("k", { codec: text });
  await assert.rejects(keys.batch([{ op: "delete", key: "a", keyspace }], { atomic: true }), /another client/);
  await assert.rejects(
    keys.transact((tx) => tx.keyspace(keyspace).delete("a")),
    /another client/,
  );
  await assert.rejects(keys.batch([{ op: "delete", key: "a", keyspace: "stock" }]), /only an atomic batch/);
  // @ts-expect-error: the value must have the type of its keyspace.
  await assert.rejects(keys.batch([{ op: "set", key: "a", value: 1, keyspace }], { atomic: true }));
  assert.equal(received.length, 0);
});
