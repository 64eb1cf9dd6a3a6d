// The read-modify-write loop, as in crates/client/src/request/update.rs.
//
// Invariants: the function sees every value that its result replaces, and one deadline covers all rounds.

import { Entry, type Format } from "./entry.js";
import { AtollError, hasCode, invalid } from "./errors.js";
import { type Condition, type Step, stepOf } from "./operations.js";
import { runOne, type Scope, settings } from "./scope.js";
import type { Settings } from "./selector.js";
import { bytesOf, refuseUnknown } from "./wire.js";

/** Return it from an update to leave the key as it is. */
export const KEEP: unique symbol = Symbol("KEEP");

/** Return it from an update to delete the key. */
export const DELETE: unique symbol = Symbol("DELETE");

/** A key that has siblings after this many writes is too contended for merging. */
const WRITES_MAX = 5;

/** A reply with this many bytes of values may omit further siblings. */
const PARTIAL_BYTES_MIN = 4 << 20;

type Decision<T> = T | typeof KEEP | typeof DELETE;

/** Gets all values of a key, oldest first: none if it is missing, several after concurrent writes. */
export type Updater<T> = (values: T[]) => Decision<T> | Promise<Decision<T>>;

export interface UpdateOptions {
  /** The TTL of the result. Without it and a default TTL of the keyspace, the result keeps the expiry that was read. */
  ttlMs?: number;
  /** Always keep the expiry; `ttlMs` then applies only to a new key. A key without one gets the keyspace's default. */
  keepTtl?: boolean;
  /** Make the result permanent, even if the keyspace has a default TTL. */
  removeTtl?: boolean;
}

export class Update<T> {
  #writes = 0;
  /** Whether the latest read may have omitted siblings. */
  #mayHaveMore = false;
  /** The latest expiry of that read, as text, because a `Date` would drop its microseconds. */
  #expiresAt: string | undefined;
  #settings: Settings | undefined;

  constructor(
    private readonly scope: Scope,
    private readonly format: Format<T>,
    private readonly key: Buffer,
    private readonly change: Updater<T>,
    private readonly options: UpdateOptions,
  ) {
    const { ttlMs, keepTtl, removeTtl, ...unknown } = options;
    refuseUnknown(unknown);
    if (removeTtl && (keepTtl || ttlMs !== undefined))
      throw invalid("`removeTtl` excludes `ttlMs` and `keepTtl`; omit one of them");
  }

  /** Returns whether it has written. */
  async run(): Promise<boolean> {
    const found = await this.#read();
    const isSerial = found.exists ? found.version !== null : (await this.#keyspace()).conflict === "serial";
    if (isSerial) return this.#compareAndSet(found);
    try {
      await this.#merge(found);
      return this.#writes > 0;
    } catch (cause) {
      if (this.#writes === 0) throw cause;
      const detail = `the update was written, but siblings may remain: ${cause}`;
      throw new AtollError({ code: "conflict", detail, may_have_applied: true }, cause);
    }
  }

  async #merge(first: Entry<T>): Promise<void> {
    for (let found = first; this.#writes < WRITES_MAX;) {
      const step = await this.#decide(found, { context: found.context });
      if (!step) return;
      const siblings = await this.#write(step);
      // Any value that is left after deleting a partial reply needs a round of its own.
      const valuesMax = step.op === "delete" && this.#mayHaveMore ? 0 : 1;
      if (siblings !== undefined && siblings <= 1 && valuesMax > 0) return;
      found = await this.#read();
      // The sibling was a deletion, or another client has merged already.
      if (siblings !== undefined && found.values().length <= valuesMax) return;
    }
    throw new Error(`other writers came in between ${WRITES_MAX} times; use a serial keyspace for this key`);
  }

  async #compareAndSet(first: Entry<T>): Promise<boolean> {
    // A read below QUORUM may be stale, and only a write would notice that.
    for (let found = first, isCurrent = this.scope.level === "QUORUM"; ; isCurrent = true) {
      const step = await this.#decide(found, { ifVersion: found.version }).catch((error: unknown) => {
        if (isCurrent) throw error;
      });
      if (!step && isCurrent) return false;
      if (step && (await this.#write(step)) !== undefined) return true;
      found = await this.#read("QUORUM");
    }
  }

  async #read(level = this.scope.level): Promise<Entry<T>> {
    const { scope, key, format } = this;
    const found = await runOne({ ...scope, level }, { op: "get", key, params: {} });
    const bytes = (found.values ?? []).reduce((sum, value) => sum + (value.body ?? bytesOf(value, "value")).length, 0);
    this.#mayHaveMore = bytes >= PARTIAL_BYTES_MIN;
    const expiries = (found.values ?? []).map(({ expires_at }) => expires_at);
    this.#expiresAt = expiries.every(Boolean) ? expiries.sort().at(-1) : undefined;
    return new Entry(key, found, format);
  }

  async #keyspace(): Promise<Settings> {
    this.#settings ??= await settings(this.scope);
    return this.#settings;
  }

  /** Returns the earliest time at which the result expires, or undefined if a TTL decides that. */
  async #expiry(): Promise<string | undefined> {
    const { ttlMs, keepTtl, removeTtl } = this.options;
    if (removeTtl) return "never";
    if (keepTtl || !this.#expiresAt) return this.#expiresAt;
    const isRenewed = ttlMs !== undefined || Boolean((await this.#keyspace()).ttl_seconds);
    return isRenewed ? undefined : this.#expiresAt;
  }

  /** Returns the number of siblings, or undefined if another write came first. */
  async #write(step: Step): Promise<number | undefined> {
    try {
      const { siblings = 0 } = await runOne(this.scope, step);
      this.#writes++;
      return siblings;
    } catch (error) {
      if (hasCode(error, "condition-failed", "stale-context")) return undefined;
      throw error;
    }
  }

  async #decide(found: Entry<T>, condition: Condition): Promise<Step | undefined> {
    const { key, format, options, scope } = this;
    const decided = await scope.deadline.race([Promise.all([this.change(found.values())])]);
    if (!decided) throw scope.deadline.error();
    const value = decided[0] as Decision<T>;
    if (value === undefined) throw invalid("the update function returned undefined; return a value, KEEP or DELETE");
    if (value === KEEP || (value === DELETE && !found.exists)) return undefined;
    if (value === DELETE) return stepOf({ op: "delete", key, ...condition }, format.codec);
    const ttlMs = options.keepTtl && found.exists ? undefined : options.ttlMs;
    const step = stepOf({ op: "set", key, value, ttlMs, flags: found.flags, ...condition }, format.codec);
    return { ...step, params: { ...step.params, min_expires_at: await this.#expiry() } };
  }
}
