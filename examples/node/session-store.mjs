// @ts-check
// A session store that survives the loss of a datacenter. See examples/README.md.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {Record<string, string>} Fields */
/** @typedef {{ value: string, written_at: string }} Sibling */
/** @typedef {{ status: number, headers: Headers, text: string }} Reply */

const TTL = "30m";
const RETRY_MS = 30_000;
// Longer than the gateway's timeout, so that a live gateway can report its own error.
const ATTEMPT_MS = 5_000;
const DEFAULTS = { level: "QUORUM", timeout: "3s" };

/** One keyspace, reached through any of several gateways. */
class Keyspace {
  #current = 0;

  /**
   * @param {string[]} gateways
   * @param {string} password
   * @param {string} name
   */
  constructor(gateways, password, name) {
    this.urls = gateways.map((gateway) => new URL(`/v1/keyspaces/${name}`, gateway));
    this.headers = { Authorization: `Bearer ${password}` };
  }

  /**
   * Sends an idempotent request, failing over after connection errors and retryable errors.
   * @param {string} method
   * @param {"keys" | "touch"} route
   * @param {Record<string, string>} params
   * @param {string} [body]
   * @returns {Promise<Reply>}
   */
  async request(method, route, params, body) {
    const query = new URLSearchParams({ ...DEFAULTS, ...params });
    const deadline = performance.now() + RETRY_MS;
    for (let attempt = 1; ; attempt++) {
      const index = this.#current;
      let cause;
      let waitSeconds = 1;
      try {
        const response = await fetch(`${this.urls[index]}/${route}?${query}`, {
          method,
          body,
          headers: this.headers,
          signal: AbortSignal.timeout(ATTEMPT_MS),
        });
        const { status, headers } = response;
        const reply = { status, headers, text: await response.text() };
        if (!headers.has("Retry-After")) return reply;
        waitSeconds = Number(headers.get("Retry-After")) || waitSeconds;
        cause = errorOf(reply);
      } catch (error) {
        cause = error;
      }
      if (performance.now() > deadline) throw new Error("all gateways failed", { cause });
      console.error(`retrying after ${cause}`);
      this.#current = (index + 1) % this.urls.length;
      // Wait only once every gateway has had its turn.
      if (attempt % this.urls.length === 0) await sleep(waitSeconds * 1000);
    }
  }
}

/** Sessions as JSON objects, at QUORUM: every write is in two of three datacenters. */
class SessionStore {
  /** @param {Keyspace} keys */
  constructor(keys) {
    this.keys = keys;
  }

  /** @param {Fields} fields */
  async create(fields) {
    const key = `session:${randomUUID()}`;
    await this.#put(key, fields, "none");
    return key;
  }

  /**
   * Returns the session or null, and restarts its TTL.
   * @param {string} key
   */
  async load(key) {
    return fieldsOf(await this.keys.request("POST", "touch", { key, ttl: TTL }));
  }

  /**
   * Changes some fields, unless the session has ended.
   * @param {string} key
   * @param {Fields} changes
   */
  async update(key, changes) {
    const reply = await this.keys.request("GET", "keys", { key });
    const fields = fieldsOf(reply);
    const context = reply.headers.get("Atoll-Context") ?? "none";
    if (fields) await this.#put(key, { ...fields, ...changes }, context);
  }

  /** @param {string} key */
  async logOut(key) {
    const reply = await this.keys.request("DELETE", "keys", { key });
    if (reply.status !== 204) throw errorOf(reply);
  }

  /**
   * The context makes retries safe: they cannot replace a write that came in between.
   * @param {string} key
   * @param {Fields} fields
   * @param {string} context
   */
  async #put(key, fields, context) {
    const body = JSON.stringify(fields);
    const reply = await this.keys.request("PUT", "keys", { key, context, ttl: TTL }, body);
    if (reply.status !== 204) throw errorOf(reply);
  }
}

/**
 * @param {Reply} reply
 * @returns {Fields | null}
 */
function fieldsOf(reply) {
  if (reply.status === 200) return JSON.parse(reply.text);
  if (reply.text && reply.headers.get("Content-Type") === "application/problem+json") {
    const problem = JSON.parse(reply.text);
    if (problem.code === "key-not-found") return null;
    if (problem.code === "siblings") return merge(problem.values);
  }
  throw errorOf(reply);
}

/**
 * Combines concurrent values. If they disagree on a field, the newest wins.
 * @param {Sibling[]} siblings
 * @returns {Fields}
 */
function merge(siblings) {
  siblings.sort((a, b) => a.written_at.localeCompare(b.written_at));
  return Object.assign({}, ...siblings.map(({ value }) => JSON.parse(value)));
}

/** @param {Reply} reply */
function errorOf({ status, text }) {
  return new Error(`HTTP ${status}: ${text.trim()}`);
}

/** @param {SessionStore} store */
async function main(store) {
  /** @type {Map<string, Fields>} */
  const expected = new Map();
  for (let user = 0; user < 20; user++) {
    const fields = { user: String(user) };
    expected.set(await store.create(fields), fields);
  }
  console.log(`created ${expected.size} sessions`);

  let paused = process.argv.includes("--pause");
  if (paused) {
    console.log("run `atoll dev kill eu` in another terminal, then press Enter");
    const resume = () => {
      paused = false;
      process.stdin.destroy();
    };
    process.stdin.once("data", resume).once("end", resume);
  }
  do {
    for (const [key, fields] of expected) {
      assert.deepEqual(await store.load(key), fields, `${key} is lost or outdated`);
      fields.page = randomUUID();
      await store.update(key, { page: fields.page });
    }
  } while (paused);

  for (const [key, fields] of expected) {
    assert.deepEqual(await store.load(key), fields, `${key} is lost or outdated`);
    await store.logOut(key);
    assert.equal(await store.load(key), null, `${key} has survived its logout`);
  }
  console.log(`ok: ${expected.size} sessions survived`);
}

const { ATOLL_HTTP_ALL, ATOLL_HTTP, ATOLL_PASSWORD, ATOLL_KEYSPACE } = process.env;
const gateways = ATOLL_HTTP_ALL || ATOLL_HTTP;
if (!gateways || !ATOLL_PASSWORD) {
  console.error('ATOLL_HTTP and ATOLL_PASSWORD must be set; run: eval "$(atoll dev env)"');
  process.exit(1);
}
const keys = new Keyspace(gateways.split(","), ATOLL_PASSWORD, ATOLL_KEYSPACE || "default");
await main(new SessionStore(keys));
