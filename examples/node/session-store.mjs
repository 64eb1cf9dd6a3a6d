// A session store that survives the loss of a datacenter. See examples/README.md.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { AtollError, Client, json, KEEP } from "atoll";

/** @typedef {Record<string, string>} Fields */

const TTL_MS = 30 * 60_000;
const ATTEMPTS = 5;

/** Sessions as JSON objects, at QUORUM: every write is in two of three datacenters. */
class SessionStore {
  /**
   * @param {Client} client
   * @param {string} keyspace
   */
  constructor(client, keyspace) {
    this.keys = client.keyspace(keyspace, { codec: json(), siblings: merge, level: "QUORUM" });
  }

  /** @param {Fields} fields */
  async create(fields) {
    const key = `session:${randomUUID()}`;
    await repeat(() => this.keys.set(key, fields, { ttlMs: TTL_MS }));
    return key;
  }

  /**
   * Returns the session or undefined, and restarts its TTL.
   * @param {string} key
   */
  async load(key) {
    return (await repeat(() => this.keys.touch(key, TTL_MS))).value();
  }

  /**
   * Changes some fields, unless the session has ended.
   * @param {string} key
   * @param {Fields} changes
   */
  async update(key, changes) {
    /** @type {import("atoll").Updater<Fields>} */
    const change = (values) => (values.length > 0 ? merge([...values, changes]) : KEEP);
    await repeat(() => this.keys.update(key, change, { ttlMs: TTL_MS }));
  }

  /** @param {string} key */
  async logOut(key) {
    await repeat(() => this.keys.delete(key));
  }
}

/**
 * Combines values, oldest first. If they disagree on a field, the newest wins.
 * @param {Fields[]} values
 * @returns {Fields}
 */
function merge(values) {
  return Object.assign({}, ...values);
}

/**
 * The client never repeats a write that may have been applied. This store can: its writes are idempotent.
 * @template T
 * @param {() => Promise<T>} write
 */
async function repeat(write) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await write();
    } catch (error) {
      const isTemporary = error instanceof AtollError && (error.mayHaveApplied || error.retryAfterMs !== undefined);
      if (!isTemporary || attempt === ATTEMPTS) throw error;
    }
  }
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
    assert.equal(await store.load(key), undefined, `${key} has survived its logout`);
  }
  console.log(`ok: ${expected.size} sessions survived`);
}

await main(new SessionStore(new Client(), process.env.ATOLL_KEYSPACE || "default"));
