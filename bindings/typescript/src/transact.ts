// Transactions as functions, as in crates/client/src/request/transact: gets become checks, and writes are buffered.
//
// Invariants:
// - A function's result is returned only if all its gets belonged to one state of the keyspace.
// - The function runs again only after a failed check, which has written nothing.
// - Nothing is committed if the function has left work unfinished.
// - The operations on a key take effect in their order.

import { setImmediate } from "node:timers/promises";
import { isGeneratorObject } from "node:util/types";
import { combined, sum } from "./additions.js";
import { bytes, type Data, toBuffer } from "./codecs.js";
import { Entry, type Format } from "./entry.js";
import { AtollError, hasCode, invalid } from "./errors.js";
import { type AddOptions, type SetOptions, type Step, stepOf } from "./operations.js";
import { runAtomic, runBatch, runOne, type Scope } from "./scope.js";
import { refuseUnknown, type WireResult } from "./wire.js";

const KEYS_MAX = 100;

/** The upper bounds of the random pauses before a function runs again. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 256;

/** A round with less than this share of the time would risk an unknown outcome. */
const TIME_SHARE_MIN = 0.1;

/** What the function of `transact` reads and writes through. It is valid until the function ends. */
export interface Transaction<T> {
  /** Returns the value or undefined, including this transaction's own writes. A key is read only once. */
  get(key: Data): Promise<T | undefined>;
  /** Like `get` for each key, in one request. */
  getMany(keys: readonly Data[]): Promise<(T | undefined)[]>;
  /**
   * Adds to a counter when the transaction commits. This does not read the key, so it does not conflict with concurrent
   * additions. If the sum is out of bounds, `transact` throws `out-of-bounds` with the `key`, and does not run again.
   */
  add(key: Data, by: number | bigint, options?: Pick<AddOptions, "min" | "max" | "ttlMs">): void;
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
  readonly #found = new Map<string, WireResult>();
  readonly #writes = new Map<string, Step>();
  /** The additions before a key's first set or delete. */
  readonly #additions = new Map<string, Step>();
  readonly #names = new Set<string>();
  /** It fails the commit even if the function has caught it. */
  #refusal: AtollError | undefined;
  #isOpen = true;
  #getsInFlight = 0;
  /** Whether the function had a get in flight when it ended, or has used the transaction since. */
  #isUnfinished = false;

  constructor(scope: Scope, format: Format<T>) {
    this.#scope = scope;
    this.#format = format;
  }

  get(key: Data): Promise<T | undefined> {
    return this.getMany([key]).then(([value]) => value);
  }

  async getMany(data: readonly Data[]): Promise<(T | undefined)[]> {
    if (!Array.isArray(data)) throw invalid("getMany takes an array of keys");
    const names = data.map((key) => this.#nameOf(toBuffer(key)));
    const unknown = names.filter((name) => !this.#writes.has(name) && !this.#reads.has(name));
    if (unknown.length > 0) {
      this.#getsInFlight++;
      await this.#read(unknown).finally(() => this.#getsInFlight--);
    }
    return names.map((name) => {
      const write = this.#writes.get(name);
      if (!write && !this.#additions.has(name)) return this.#reads.get(name)?.value();
      const value = write ? write.value : this.#sum(name);
      const own: WireResult = { values: value ? [{ value_base64: value.toString("base64") }] : [] };
      return new Entry(keyOf(name), own, this.#format).value();
    });
  }

  add(key: Data, by: number | bigint, options: Pick<AddOptions, "min" | "max" | "ttlMs"> = {}): void {
    const { min, max, ttlMs, ...unknown } = options;
    refuseUnknown(unknown);
    const addition = stepOf({ op: "add", key, by, min, max, ttlMs }, this.#format.codec);
    const name = this.#nameOf(addition.key);
    const write = this.#writes.get(name);
    this.#refusing(name, () => {
      if (!write) return this.#additions.set(name, combined(this.#additions.get(name), addition));
      const params = write.value ? write.params : { ttl: addition.params.ttl };
      return this.#writes.set(name, { op: "set", key: write.key, value: sum(write.value, addition), params });
    });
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
    if (this.#writes.size + this.#additions.size === 0 && !this.#refusal) return this.verify();
    try {
      await this.#send();
    } catch (error) {
      if (error === this.#refusal || hasCode(error, "out-of-bounds", "not-an-integer")) {
        // An amount or a value may come from a key that has changed since.
        await this.#readAgain().catch((other: unknown) => {
          if (hasCode(other, "condition-failed")) throw other;
        });
      }
      throw error;
    }
  }

  /** Like `commit`, without the writes. A single get needs no second look. */
  async verify(): Promise<void> {
    if (this.#reads.size > 1) await this.#readAgain();
  }

  async #send(): Promise<void> {
    if (this.#refusal) throw this.#refusal;
    // These additions are not sent, so their bounds are tested here.
    const replaced = [...this.#additions.keys()].filter((name) => this.#writes.has(name));
    await this.#read(replaced.filter((name) => !this.#reads.has(name)));
    for (const name of replaced) this.#sum(name);
    const steps = new Map([...this.#additions, ...this.#writes]);
    for (const [name, { key, version }] of this.#reads) {
      const step = steps.get(name) ?? { op: "check", key, params: {} };
      const condition = version === null ? { if_absent: true } : { if_version: String(version) };
      steps.set(name, { ...step, params: { ...step.params, ...condition } });
    }
    await runAtomic(this.#scope, [...steps.values()]).catch((error: unknown) => {
      const name = error instanceof AtollError ? [...steps.keys()][error.operation ?? -1] : undefined;
      throw name === undefined ? error : named(error as AtollError, name);
    });
  }

  async #read(names: string[]): Promise<void> {
    const gets = Array.from(new Set(names), (name): Step => ({ op: "get", key: keyOf(name), params: {} }));
    if (!gets[0]) return;
    const results = gets[1] ? await runBatch(this.#scope, gets) : [await runOne(this.#scope, gets[0])];
    for (const [index, { key }] of gets.entries()) {
      const [name, found = {}] = [key.toString("latin1"), results[index]];
      if (found.error) throw new AtollError(found.error);
      if (this.#reads.has(name)) continue;
      this.#reads.set(name, new Entry(key, found, this.#format));
      this.#found.set(name, found);
    }
  }

  async #readAgain(): Promise<void> {
    const reads = [...this.#reads.values()];
    if (reads.length === 0) return;
    const gets = reads.map(({ key }): Step => ({ op: "get", key, params: {} }));
    const current = await runAtomic(this.#scope, gets);
    for (const [operation, { key, version: read }] of reads.entries()) {
      const version = current[operation]?.version;
      if (version === read?.toString()) continue;
      const detail = "the transaction was not committed, because other writers changed it";
      throw named(new AtollError({ code: "condition-failed", detail, version, operation }), key.toString("latin1"));
    }
  }

  /** The value that was read, after the additions. */
  #sum(name: string): Buffer | undefined {
    const addition = this.#additions.get(name);
    const stored = new Entry(keyOf(name), this.#found.get(name) ?? {}, { codec: bytes, siblings: "error" });
    return this.#refusing(name, () => {
      const value = stored.value();
      return addition && sum(value && toBuffer(value), addition);
    });
  }

  /** Names the key in an error of `work`, which then fails the commit. */
  #refusing<R>(name: string, work: () => R): R {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      this.#refusal ??= error;
      throw named(error, name);
    }
  }

  #buffer(step: Step): void {
    this.#writes.set(this.#nameOf(step.key), step);
  }

  #nameOf(key: Buffer): string {
    if (!this.#isOpen) {
      this.#isUnfinished = true;
      throw invalid("the transaction has ended; use it only inside its function, and await each get");
    }
    const name = key.toString("latin1");
    return this.#refusing(name, () => {
      if (this.#names.size >= KEYS_MAX && !this.#names.has(name))
        throw invalid(`a transaction has at most ${KEYS_MAX} keys; split it`);
      this.#names.add(name);
      return name;
    });
  }
}

function keyOf(name: string): Buffer {
  return Buffer.from(name, "latin1");
}

function named(error: AtollError, name: string): AtollError {
  error.key = keyOf(name);
  error.message = `key ${JSON.stringify(String(error.key))}: ${error.message}`;
  return error;
}
