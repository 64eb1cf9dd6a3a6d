// Transactions as functions, as in crates/client/src/request/transact.rs: gets become checks, and writes are buffered.
//
// Invariants:
// - A function's result is returned only if all its gets belonged to one state of the keyspace.
// - The function runs again only after a failed check, which has written nothing.
// - Nothing is committed if the function has left work unfinished.

import { setImmediate } from "node:timers/promises";
import { isGeneratorObject } from "node:util/types";
import { type Data, toBuffer } from "./codecs.js";
import { Entry, type Format } from "./entry.js";
import { AtollError, hasCode, invalid } from "./errors.js";
import { type SetOptions, type Step, stepOf } from "./operations.js";
import { runAtomic, runOne, type Scope } from "./scope.js";
import { refuseUnknown, type WireResult } from "./wire.js";

/** The upper bounds of the random pauses before a function runs again. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 256;

/** A round with less than this share of the time would risk an unknown outcome. */
const TIME_SHARE_MIN = 0.1;

/** What the function of `transact` reads and writes through. It is valid until the function ends. */
export interface Transaction<T> {
  /** Returns the value or undefined, including this transaction's own writes. A key is read only once. */
  get(key: Data): Promise<T | undefined>;
  /** Sets the key when the transaction commits. */
  set(key: Data, value: T, options?: Pick<SetOptions, "ttlMs" | "flags">): void;
  /** Deletes the key when the transaction commits. */
  delete(key: Data): void;
}

export async function transact<T, R>(
  scope: Scope,
  format: Format<T>,
  run: (transaction: Transaction<T>) => R | Promise<R>,
): Promise<R> {
  const { deadline } = scope;
  const reserveMs = deadline.leftMs * TIME_SHARE_MIN;
  for (let boundMs = PAUSE_MS_MIN; deadline.leftMs > 0; boundMs = Math.min(2 * boundMs, PAUSE_MS_MAX)) {
    const round = new Round({ ...scope, level: "QUORUM" }, format);
    const [ended] = (await deadline.race([Promise.allSettled([(async () => run(round))()])])) ?? [];
    round.close();
    if (!ended) break;
    if (ended.status === "fulfilled") await round.checkFinished(ended.value);
    try {
      await (ended.status === "fulfilled" ? round.commit() : round.verify());
    } catch (error) {
      // A get of the function has probably failed for the same reason.
      if (!hasCode(error, "condition-failed")) throw ended.status === "rejected" ? ended.reason : error;
      if (deadline.leftMs <= boundMs + reserveMs) throw deadline.error(error);
      await deadline.race([], Math.random() * boundMs);
      continue;
    }
    if (ended.status === "rejected") throw ended.reason;
    return ended.value;
  }
  throw deadline.error();
}

/** The gets and writes of one call of the function. Its maps have each key in Latin-1. */
class Round<T> implements Transaction<T> {
  readonly #scope: Scope;
  readonly #format: Format<T>;
  readonly #reads = new Map<string, Entry<T>>();
  readonly #writes = new Map<string, Step>();
  #isOpen = true;
  #getsInFlight = 0;
  /** Whether the function had a get in flight when it ended, or has used the transaction since. */
  #isUnfinished = false;

  constructor(scope: Scope, format: Format<T>) {
    this.#scope = scope;
    this.#format = format;
  }

  async get(data: Data): Promise<T | undefined> {
    const key = toBuffer(data);
    const name = this.#nameOf(key);
    if (!this.#writes.has(name) && !this.#reads.has(name)) {
      this.#getsInFlight++;
      const found = await runOne(this.#scope, { op: "get", key, params: {} }).finally(() => this.#getsInFlight--);
      if (!this.#reads.has(name)) this.#reads.set(name, new Entry(key, found, this.#format));
    }
    const write = this.#writes.get(name);
    if (!write) return this.#reads.get(name)?.value();
    const own: WireResult = { values: write.value ? [{ value_base64: write.value.toString("base64") }] : [] };
    return new Entry(key, own, this.#format).value();
  }

  set(key: Data, value: T, { ttlMs, flags, ...unknown }: Pick<SetOptions, "ttlMs" | "flags"> = {}): void {
    refuseUnknown(unknown);
    this.#buffer(stepOf({ op: "set", key, value, ttlMs, flags }, this.#format.codec));
  }

  delete(key: Data): void {
    this.#buffer(stepOf({ op: "delete", key }, this.#format.codec));
  }

  close(): void {
    this.#isOpen = false;
    this.#isUnfinished = this.#getsInFlight > 0;
  }

  /** Throws if a part of the function, which has returned `result`, has not run. */
  async checkFinished(result: unknown): Promise<void> {
    if (isGeneratorObject(result))
      throw invalid("the function returned a generator, so nothing was written; pass a plain or async function");
    // Callbacks that wait only for keys that were read earlier run now, and find the transaction closed.
    await setImmediate();
    if (this.#isUnfinished)
      throw invalid(
        "the function ended before its gets, so nothing was written; await each get, with for…of or Promise.all instead of forEach",
      );
  }

  /** Throws `condition-failed` if a key has changed since it was read. */
  async commit(): Promise<void> {
    if (this.#writes.size === 0) return this.verify();
    const steps = new Map(this.#writes);
    for (const [name, { key, version }] of this.#reads) {
      const step = steps.get(name) ?? { op: "check", key, params: {} };
      const condition = version === null ? { if_absent: true } : { if_version: String(version) };
      steps.set(name, { ...step, params: { ...step.params, ...condition } });
    }
    await runAtomic(this.#scope, [...steps.values()]);
  }

  /** Like `commit`, without the writes. A single get needs no second look. */
  async verify(): Promise<void> {
    const reads = [...this.#reads.values()];
    if (reads.length <= 1) return;
    const gets = reads.map(({ key }): Step => ({ op: "get", key, params: {} }));
    const current = await runAtomic(this.#scope, gets);
    for (const [operation, { key, version: read }] of reads.entries()) {
      const version = current[operation]?.version;
      if (version === read?.toString()) continue;
      const detail = `the transaction was not committed, because other writers changed ${JSON.stringify(String(key))}`;
      throw new AtollError({ code: "condition-failed", detail, version, operation });
    }
  }

  #buffer(step: Step): void {
    this.#writes.set(this.#nameOf(step.key), step);
  }

  #nameOf(key: Buffer): string {
    if (this.#isOpen) return key.toString("latin1");
    this.#isUnfinished = true;
    throw invalid("the transaction has ended; use it only inside its function, and await each get");
  }
}
