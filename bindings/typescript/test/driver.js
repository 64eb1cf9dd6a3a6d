// The TypeScript driver of tests/conformance.

import { createInterface } from "node:readline";
import { AtollError, BatchError, Client, DELETE, json, KEEP, requestId, Session, text } from "atoll";

/** @typedef {"op" | "keyspace" | "key" | "value" | "field" | "ttl" | "renew" | "condition" | "context"} Argument */
/** @typedef {Record<Argument | "expiry" | "max" | "once" | "mode" | "cursor" | "operations", string>} Request */
/** @typedef {import("atoll").Keyspace<Uint8Array>} Keys */

const ABORTED = new Error("aborted");

/** @type {Record<string, string>} */
const KINDS = {
  "invalid-request": "invalid",
  "condition-failed": "condition",
  "out-of-bounds": "condition",
  "outcome-unknown": "unknown",
  "not-a-number": "wrong-type",
  "index-not-found": "index-not-found",
  "key-not-found": "key-not-found",
};

/** @type {(result: unknown) => string} */
function show(result) {
  if (result instanceof AtollError)
    return KINDS[result.code] ?? ([400, 404, 413].includes(result.status ?? 0) ? "invalid" : result.code);
  if (Array.isArray(result)) return result.map(show).join("=");
  return Buffer.isBuffer(result) ? result.toString("latin1") : String(result);
}

/** @param {import("atoll").Entry<Uint8Array>} entry */
function contents(entry) {
  if (entry.type === undefined || entry.type === "string") return entry.values();
  const found = entry.collection();
  return found?.type === "map" ? found.fields : found?.type === "zset" ? found.scores : (found?.members ?? []);
}

/** @type {(r: Request) => import("atoll").Updater<string[]>} */
const updater = (r) => (lists) => {
  if (r.mode === "fail") throw ABORTED;
  return r.mode === "keep" ? KEEP : r.mode === "delete" ? DELETE : [...new Set([r.value, ...lists.flat()])].sort();
};

/** @type {(keys: Keys, key: string, by: bigint) => Promise<unknown[]>} */
async function batch(keys, key, by) {
  const [written, added, found, edited] = await keys
    .batch([
      { op: "set", key, value: Buffer.from("1"), ifAbsent: true },
      { op: "add", key: `${key}sum`, by },
      { op: "get", key: `${key}text` },
      { op: "edit", key: `${key}map`, edit: { type: "map", add: { n: by } } },
    ])
    .catch((error) => (error instanceof BatchError ? error.results : Promise.reject(error)));
  return [written instanceof AtollError ? written : "written", added.sum, found.value(), edited.sum("n")];
}

/** @type {(text: string) => Omit<import("atoll").Condition, "context">} */
const conditionOf = (text) =>
  /^\d/.test(text) ? { ifVersion: BigInt(text) } : { ifAbsent: text === "absent", ifPresent: text === "present" };

/** @type {(text: string) => import("atoll").Operation<Uint8Array> | import("atoll").Check} */
function operationOf(text) {
  const [op, name = "", guard = "", ...rest] = text.split(",");
  const [key, value] = [Buffer.from(name, "latin1"), rest.join()];
  if (op === "patch") return { op, key, patch: value, ...conditionOf(guard) };
  if (op === "get") return { op, key };
  if (op === "set") return { op, key, value: Buffer.from(value, "latin1"), ...conditionOf(guard) };
  if (op === "add") return { op, key, by: BigInt(value), min: guard ? BigInt(guard) : undefined };
  return { op: op === "check" ? op : "delete", key, ...conditionOf(guard) };
}

/** @type {(r: Request) => { other: string | undefined, text: string }[]} */
const placed = (r) =>
  r.operations
    .split(";")
    .filter(Boolean)
    .map((step) => ({ other: step.match(/^(.*)!/)?.[1], text: step.replace(/^.*!/, "") }));

/** @type {(open: (name: string) => Keys, r: Request) => Promise<unknown[]>} */
async function atomic(open, r) {
  const operations = placed(r).map(({ other, text }) =>
    other ? { ...operationOf(text), keyspace: open(other) } : operationOf(text),
  );
  const results = await open(r.keyspace).batch(operations, { atomic: r.mode !== "plain", once: r.once || undefined });
  return results.map((result, index) => {
    if (!result || operations[index]?.op === "delete") return "done";
    return "exists" in result ? (result.value() ?? "missing") : "sum" in result ? result.sum : result.version;
  });
}

/** @type {(numbers: import("atoll").Keyspace<number>, r: Request) => Promise<unknown[]>} */
function transact(numbers, r) {
  let rounds = 0;
  return numbers.transact(async (tx) => {
    const step = (await tx.get(r.key)) ?? 0;
    if (++rounds === 1 && r.value) await numbers.set(r.key, Number(r.value));
    const sum = (await tx.get(`${r.key}sum`)) ?? 0;
    if (r.mode !== "keep") tx.set(`${r.key}sum`, sum + step);
    if (r.mode === "fail" && step === 1) throw ABORTED;
    return [step, (await tx.get(`${r.key}sum`)) ?? 0, rounds];
  });
}

/** @type {(open: (name: string) => import("atoll").Keyspace<string>, r: Request) => Promise<unknown[]>} */
function steps(open, r) {
  let rounds = 0;
  const texts = open(r.keyspace);
  return texts.transact(async (own) => {
    const found = [];
    for (const { other, text } of placed(r)) {
      const tx = other ? own.keyspace(open(other)) : own;
      const [op, key = "", ...rest] = text.split(",");
      const [min, value = ""] = rest;
      if (op === "get") found.push(...(await tx.getMany([key, ...rest])).map((read) => read ?? "missing"));
      else if (op === "set") tx.set(key, value);
      else if (op === "delete") tx.delete(key);
      else tx.add(key, BigInt(value), { min: min ? BigInt(min) : undefined });
    }
    if (++rounds === 1 && r.value) await texts.set(r.key, r.value);
    return [...found, rounds];
  });
}

/** @type {(text: string) => number | bigint | string} */
const exactNumber = (text) => (String(Number(text)) === text ? Number(text) : text.includes(".") ? text : BigInt(text));

/** @type {(r: Request) => import("atoll").QueryOptions} */
function queryOf(r) {
  /** @type {Record<string, any>} */
  const bounds = { eq: [] };
  for (const [name = "", type, text = ""] of placed(r).map(({ text }) => text.split(","))) {
    const bytes = Buffer.from(text, "latin1");
    const other = type === "boolean" ? text === "true" : type === "bytes" ? bytes : bytes.toString();
    const operand = type === "number" ? exactNumber(text) : other;
    bounds[name] = name === "eq" ? [...bounds.eq, operand] : operand;
  }
  return { ...bounds, group: r.key || undefined, reverse: !!r.mode, pageSize: 2, cursor: r.cursor || undefined };
}

/** @type {(keys: Keys, r: Request) => Promise<unknown[]>} */
async function patch(keys, r) {
  /** @type {(name: string, value: unknown, context?: any) => unknown} */
  const exact = (_name, value, { source }) => {
    const number = typeof value === "number" ? exactNumber(source) : undefined;
    return typeof number === "string" ? /** @type {any} */ (JSON).rawJSON(number) : (number ?? value);
  };
  const patch = r.mode === "text" ? r.value : JSON.parse(r.value, exact);
  const [patched] =
    r.mode === "batch"
      ? await keys.batch([{ op: "patch", key: r.key, patch }])
      : [await keys.patch(r.key, patch, { create: r.mode === "create", ...conditionOf(r.condition) })];
  return [patched.version ?? 0, patched.value()];
}

/** @type {(client: Client, r: Request, options: object) => Record<string, () => Promise<unknown>>} */
function calls(client, r, options) {
  const keys = client.keyspace(r.keyspace, options);
  const siblings = r.mode === "join" ? (/** @type {string[]} */ all) => all.join("") : r.mode ? "newest" : "error";
  const lists = client.keyspace(r.keyspace, { ...options, codec: json(), siblings: "newest" });
  const key = Buffer.from(r.key, "latin1");
  const value = Buffer.from(r.value, "latin1");
  const field = Buffer.from(r.field, "latin1");
  const [ttlMs, renewTtlMs] = [r.ttl, r.renew].map((seconds) => Number(seconds) * 1000 || undefined);
  const [keepTtl, removeTtl] = ["keep", "remove"].map((word) => r.expiry.includes(word));
  const [cursor, once] = [r.cursor || undefined, r.once || undefined];
  const [max, condition] = [r.max ? BigInt(r.max) : undefined, conditionOf(r.condition)];
  return {
    connect: async () => [],
    "new-id": async () => [requestId()],
    get: async () => [await client.keyspace(r.keyspace, { ...options, codec: text, siblings }).get(key)],
    set: () => keys.set(key, value, { ttlMs, ...condition }),
    put: () => keys.set(key, value, { context: r.context }),
    delete: () => keys.delete(key, condition),
    touch: () => keys.touch(key, ttlMs ?? 0),
    update: async () => [await lists.update(key, updater(r), { ttlMs, keepTtl, removeTtl })],
    add: () => keys.add(key, BigInt(r.value), { max, once }).then(({ sum, repeated }) => [sum, repeated]),
    "edit-set": () => keys.edit(key, { type: "set", insert: [field] }),
    remove: () => keys.edit(key, { type: "set", remove: [field] }),
    "edit-zset": () => keys.edit(key, { type: "zset", set: new Map([[field, Number(r.value)]]) }),
    field: async () => [await keys.field(key, field)],
    contains: async () => [await keys.contains(key, field)],
    score: async () => [await keys.score(key, field)],
    rank: async () => [await keys.rank(key, field)],
    top: () => keys.top(key, 2),
    batch: () => batch(keys, r.key, BigInt(r.value)),
    patch: () => patch(keys, r),
    check: () => keys.check(key, condition),
    atomic: () => atomic((name) => client.keyspace(name, options), r),
    transact: () => transact(client.keyspace(r.keyspace, { ...options, codec: json() }), r),
    steps: () => steps((name) => client.keyspace(name, { ...options, codec: text }), r),
    async "edit-map"() {
      const edited = await keys.edit(key, { type: "map", add: new Map([[field, BigInt(r.value)]]) }, { renewTtlMs });
      return [edited.sum(field)];
    },
    async read() {
      const entry = await keys.read(key);
      return [entry.version ?? 0, entry.context, Math.floor(Number(entry.expiresAt ?? 0) / 1000), ...contents(entry)];
    },
    async scan() {
      const found = [];
      for await (const entry of keys.scan({ prefix: key, pageSize: 2, reverse: !!r.mode })) found.push(entry.key);
      return found;
    },
    async page() {
      const page = await keys.scanPage({ prefix: key, pageSize: 2, cursor });
      return [page.cursor ?? "", ...page.entries.map((entry) => entry.key)];
    },
    async query() {
      const found = [];
      for await (const entry of keys.query(r.field, { ...queryOf(r), limit: Number(r.max) || undefined }))
        found.push([entry.key, entry.value()]);
      return found;
    },
    async "query-page"() {
      const page = await keys.queryPage(r.field, { ...queryOf(r), keysOnly: true });
      return [page.cursor ?? "", ...page.entries.map((entry) => entry.key)];
    },
    async changes() {
      for await (const page of keys.changes({ prefix: key, cursor, fromStart: true })) {
        if (page.entries.length > 0) return [page.cursor, ...page.entries.map((entry) => [entry.key, entry.exists])];
      }
    },
  };
}

/** @type {Client | undefined} */
let client;
for await (const line of createInterface({ input: process.stdin })) {
  const r = JSON.parse(line);
  if (!client || r.op === "connect") {
    client?.close();
    client = new Client({ gateways: r.gateways.split(","), password: r.password });
  }
  const session = r.session ? new Session(r.session) : undefined;
  const call = calls(client, r, { level: r.level, timeoutMs: r.timeout * 1000, session })[r.op];
  if (!call) throw new Error(`unknown op ${r.op}`);
  const reply = await call().then(
    (results) => {
      const all = [...(Array.isArray(results) ? results : []), session?.token];
      return { ok: all.filter((result) => result !== undefined).map(show) };
    },
    (error) => ({
      error: error === ABORTED ? "aborted" : show(error),
      may_have_applied: !!error.mayHaveApplied,
      detail: error.message,
      operation: error.operation,
    }),
  );
  console.log(JSON.stringify(reply));
}
