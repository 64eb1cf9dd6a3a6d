// Transactions as functions, as in crates/client/src/request/transact: gets become checks, and writes are buffered.
//
// Invariants:
// - A function's result is returned only if all its gets belonged to one state of their keyspaces.
// - The function runs again only after a failed check, which has written nothing.
// - Nothing is committed if the function has left work unfinished.
// - The operations on a key take effect in their order.

import { setImmediate } from "node:timers/promises";
import { isGeneratorObject } from "node:util/types";
import { combined, sum } from "./additions.js";
import { bytes, type Data, toBuffer } from "./codecs.js";
import { Entry, type Format } from "./entry.js";
import { AtollError, hasCode, invalid } from "./errors.js";
import type { Keyspace } from "./keyspace.js";
import { type AddOptions, type Operation, type SetOptions, type Step, stepOf } from "./operations.js";
import { runAtomic, runBatch, runOne, type Scope } from "./scope.js";
import { refuseUnknown, type WireResult } from "./wire.js";

const KEYS_MAX = 100;
const KEYSPACES_MAX = 4;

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
  /**
   * Returns a view whose keys are in another serial keyspace of this client, with that handle's codec.
   * All views commit together, and can use up to four keyspaces.
   */
  keyspace<V>(other: Keyspace<V>): Transaction<V>;
}

/** A keyspace of a transaction. */
export interface Place<T> {
  name: string;
  format: Format<T>;
}

/** Refuses anything but a keyspace of the same client. */
type PlaceOf = (keyspace: unknown) => Place<unknown>;

type Located<K = { key: Buffer }> = K & { keyspace: string };

export async function transact<T, R>(
  scope: Scope,
  format: Format<T>,
  placeOf: PlaceOf,
  run: (transaction: Transaction<T>) => R | Promise<R>,
): Promise<R> {
  const { deadline } = scope;
  const reserveMs = deadline.leftMs * TIME_SHARE_MIN;
  for (let boundMs = PAUSE_MS_MIN; deadline.leftMs > 0; boundMs = Math.min(2 * boundMs, PAUSE_MS_MAX)) {
    const round = new Round({ ...scope, level: "QUORUM" });
    const view = new View(round, { name: scope.keyspace, format }, placeOf);
    const [ended] = (await deadline.race([Promise.allSettled([(async () => run(view))()])])) ?? [];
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

/** The transaction as its function sees it, for the keys of one keyspace. */
class View<T> implements Transaction<T> {
  readonly #round: Round;
  readonly #place: Place<T>;
  readonly #placeOf: PlaceOf;

  constructor(round: Round, place: Place<T>, placeOf: PlaceOf) {
    this.#round = round;
    this.#place = place;
    this.#placeOf = placeOf;
  }

  keyspace<V>(other: Keyspace<V>): Transaction<V> {
    return new View(this.#round, this.#placeOf(other) as Place<V>, this.#placeOf);
  }

  get(key: Data): Promise<T | undefined> {
    return this.getMany([key]).then(([value]) => value);
  }

  getMany(keys: readonly Data[]): Promise<(T | undefined)[]> {
    return this.#round.getMany(this.#place, keys);
  }

  add(key: Data, by: number | bigint, options: Pick<AddOptions, "min" | "max" | "ttlMs"> = {}): void {
    const { min, max, ttlMs, ...unknown } = options;
    refuseUnknown(unknown);
    this.#round.add(this.#stepOf({ op: "add", key, by, min, max, ttlMs }));
  }

  set(key: Data, value: T, { ttlMs, flags, ...unknown }: Pick<SetOptions, "ttlMs" | "flags"> = {}): void {
    refuseUnknown(unknown);
    this.#round.replace(this.#stepOf({ op: "set", key, value, ttlMs, flags }));
  }

  delete(key: Data): void {
    this.#round.replace(this.#stepOf({ op: "delete", key }));
  }

  #stepOf(operation: Operation<T>): Located<Step> {
    return { ...stepOf(operation, this.#place.format.codec), keyspace: this.#place.name };
  }
}

/** The gets and writes of one call of the function. Its maps have the names of keys. */
class Round {
  readonly #scope: Scope;
  readonly #keys = new Map<string, Located>();
  readonly #keyspaces = new Set<string>();
  readonly #reads = new Map<string, WireResult>();
  readonly #writes = new Map<string, Step>();
  /** The additions before a key's first set or delete. */
  readonly #additions = new Map<string, Step>();
  /** It fails the commit even if the function has caught it. */
  #refusal: AtollError | undefined;
  #isOpen = true;
  #getsInFlight = 0;
  /** Whether the function had a get in flight when it ended, or has used the transaction since. */
  #isUnfinished = false;

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  async getMany<T>({ name: keyspace, format }: Place<T>, data: readonly Data[]): Promise<(T | undefined)[]> {
    if (!Array.isArray(data)) throw invalid("getMany takes an array of keys");
    const names = data.map((key) => this.#use({ keyspace, key: toBuffer(key) }));
    const unknown = names.filter((name) => !this.#writes.has(name) && !this.#reads.has(name));
    if (unknown.length > 0) {
      this.#getsInFlight++;
      await this.#read(keyspace, unknown).finally(() => this.#getsInFlight--);
    }
    return names.map((name) => new Entry(this.#at(name).key, this.#seen(name), format).value());
  }

  add(addition: Located<Step>): void {
    const name = this.#use(addition);
    const write = this.#writes.get(name);
    this.#refusing(addition, () => {
      if (!write) return this.#additions.set(name, combined(this.#additions.get(name), addition));
      const params = write.value ? write.params : { ttl: addition.params.ttl };
      return this.#writes.set(name, { ...write, op: "set", value: sum(write.value, addition), params });
    });
  }

  replace(write: Located<Step>): void {
    this.#writes.set(this.#use(write), write);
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
    for (const keyspace of this.#keyspaces) {
      const unread = replaced.filter((name) => !this.#reads.has(name) && this.#at(name).keyspace === keyspace);
      await this.#read(keyspace, unread);
    }
    for (const name of replaced) this.#sum(name);
    const steps = new Map([...this.#additions, ...this.#writes]);
    for (const [name, { version }] of this.#reads) {
      const step = steps.get(name) ?? this.#stepOf("check", name);
      const condition = version ? { if_version: version } : { if_absent: true };
      steps.set(name, { ...step, params: { ...step.params, ...condition } });
    }
    await runAtomic(this.#scope, [...steps.values()]).catch((error: unknown) => {
      const name = error instanceof AtollError ? [...steps.keys()][error.operation ?? -1] : undefined;
      throw name === undefined ? error : this.#named(error as AtollError, this.#at(name));
    });
  }

  async #read(keyspace: string, all: string[]): Promise<void> {
    const [scope, names] = [{ ...this.#scope, keyspace }, [...new Set(all)]];
    const gets = names.map((name): Step => ({ op: "get", key: this.#at(name).key, params: {} }));
    if (!gets[0]) return;
    const results = gets[1] ? await runBatch(scope, gets) : [await runOne(scope, gets[0])];
    for (const [index, name] of names.entries()) {
      const found = results[index] ?? {};
      if (found.error) throw new AtollError(found.error);
      if (!this.#reads.has(name)) this.#reads.set(name, found);
    }
  }

  async #readAgain(): Promise<void> {
    const reads = [...this.#reads];
    if (reads.length === 0) return;
    const gets = reads.map(([name]) => this.#stepOf("get", name));
    const current = await runAtomic(this.#scope, gets);
    for (const [operation, [name, read]] of reads.entries()) {
      const version = current[operation]?.version;
      if (version === read.version) continue;
      const detail = "the transaction was not committed, because other writers changed it";
      throw this.#named(new AtollError({ code: "condition-failed", detail, version, operation }), this.#at(name));
    }
  }

  /** What the function sees of a key that has been read or written. */
  #seen(name: string): WireResult {
    const write = this.#writes.get(name);
    if (!write && !this.#additions.has(name)) return this.#reads.get(name) ?? {};
    const value = write ? write.value : this.#sum(name);
    return { values: value ? [{ value_base64: value.toString("base64") }] : [] };
  }

  /** The value that was read, after the additions. */
  #sum(name: string): Buffer | undefined {
    const [addition, at] = [this.#additions.get(name), this.#at(name)];
    const stored = new Entry(at.key, this.#reads.get(name) ?? {}, { codec: bytes, siblings: "error" });
    return this.#refusing(at, () => {
      const value = stored.value();
      return addition && sum(value && toBuffer(value), addition);
    });
  }

  /** Names the key in an error of `work`, which then fails the commit. */
  #refusing<R>(at: Located, work: () => R): R {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      this.#refusal ??= error;
      throw this.#named(error, at);
    }
  }

  /** Counts a key as used, and returns its name: its keyspace, and the key in Latin-1. */
  #use({ keyspace, key }: Located): string {
    if (!this.#isOpen) {
      this.#isUnfinished = true;
      throw invalid("the transaction has ended; use it only inside its function, and await each get");
    }
    const name = JSON.stringify([keyspace, key.toString("latin1")]);
    return this.#refusing({ keyspace, key }, () => {
      if (this.#keys.size >= KEYS_MAX && !this.#keys.has(name))
        throw invalid(`a transaction has at most ${KEYS_MAX} keys; split it`);
      if (this.#keyspaces.size >= KEYSPACES_MAX && !this.#keyspaces.has(keyspace))
        throw invalid(`a transaction uses at most ${KEYSPACES_MAX} keyspaces; split it`);
      // The caller may reuse its buffer.
      this.#keys.set(name, { keyspace, key: Buffer.from(key) });
      this.#keyspaces.add(keyspace);
      return name;
    });
  }

  #at(name: string): Located {
    return this.#keys.get(name) as Located;
  }

  #stepOf(op: "get" | "check", name: string): Step {
    return { op, ...this.#at(name), params: {} };
  }

  #named(error: AtollError, { keyspace, key }: Located): AtollError {
    const place = keyspace === this.#scope.keyspace ? "" : ` in keyspace \`${keyspace}\``;
    [error.keyspace, error.key] = [keyspace, key];
    error.message = `key ${JSON.stringify(String(key))}${place}: ${error.message}`;
    return error;
  }
}
