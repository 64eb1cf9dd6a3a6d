// What a read returns for one key.

import type { Codec } from "./codecs.js";
import { AtollError } from "./errors.js";
import { bytesOf, scoresOf, type WireResult, type WireValue } from "./wire.js";

/** Makes one value of concurrent ones. A function gets them oldest first. */
export type SiblingRule<T> = "error" | "newest" | ((values: T[]) => T);

/** A map, set, list or sorted set. */
export type Collection =
  | { type: "map"; fields: [field: Buffer, value: Buffer][] }
  | { type: "set" | "list"; members: Buffer[] }
  | { type: "zset"; scores: [member: Buffer, score: number][] };

export interface Format<T> {
  codec: Codec<T>;
  siblings: SiblingRule<T>;
}

/** The state of a key. Values are decoded on access, so a malformed one does not end a scan or feed. */
export class Entry<T> {
  readonly key: Buffer;
  /** False if the key is missing, deleted or expired. */
  readonly exists: boolean;
  /** Undefined without a value. */
  readonly type: "string" | Collection["type"] | undefined;
  /** A write with this context replaces exactly these values. */
  readonly context: string;
  /** For `ifVersion` in a serial keyspace. Null for a missing key, and in scans. */
  readonly version: bigint | null;
  /** When the last of the values expires; undefined without a TTL. */
  readonly expiresAt: Date | undefined;
  /** The memcached flags of the newest value. */
  readonly flags: number;
  /** In a feed: some siblings were omitted for their size. */
  readonly truncated: boolean;
  /** Undefined in a scan of keys only. */
  readonly #values: WireValue[] | undefined;
  readonly #format: Format<T>;

  constructor(key: Buffer, found: WireResult, format: Format<T>) {
    // Times have a fixed width, and a `Date` would drop their microseconds.
    const stored = (found.values ?? []).toSorted(
      ({ written_at: a = "" }, { written_at: b = "" }) => Number(a > b) - Number(a < b),
    );
    const expiry = Math.max(...stored.map(({ expires_at }) => (expires_at ? Date.parse(expires_at) : Infinity)));
    this.key = key;
    this.truncated = found.truncated ?? false;
    this.exists = found.values?.length !== 0 || this.truncated;
    this.type = stored[0] && (stored[0].type === "hash" ? "map" : (stored[0].type ?? "string"));
    this.context = found.context ?? "";
    this.version = found.version ? BigInt(found.version) : null;
    this.expiresAt = Number.isFinite(expiry) ? new Date(expiry) : undefined;
    this.flags = stored.at(-1)?.flags ?? 0;
    this.#values = found.values && stored;
    this.#format = format;
  }

  /** Returns the value by the handle's sibling rule, or undefined if there is none. */
  value(): T | undefined {
    const { siblings } = this.#format;
    const newest = this.#stored.at(-1);
    if (this.#stored.length <= 1 || siblings === "newest") return newest && this.#decode(newest);
    if (typeof siblings === "function") return siblings(this.values());
    throw this.#error(
      "siblings",
      `has ${this.#stored.length} concurrent values; use update(), or a rule such as siblings: "newest"`,
    );
  }

  /** Returns all siblings, oldest first. */
  values(): T[] {
    return this.#stored.map((stored) => this.#decode(stored));
  }

  /** Returns the collection, or undefined if the key is missing. */
  collection(): Collection | undefined {
    if (!this.#stored[0]) return undefined;
    const { type, elements = [] } = this.#stored[0];
    switch (type) {
      case "hash":
        return { type: "map", fields: elements.map((of) => [bytesOf(of, "field"), bytesOf(of, "value")]) };
      case "set":
      case "list":
        return { type, members: elements.map((of) => bytesOf(of, "value")) };
      case "zset":
        return { type, scores: scoresOf(elements) };
      default:
        throw this.#error("wrong-type", `holds a ${type ?? "string"}; use value()`);
    }
  }

  get #stored(): WireValue[] {
    if (!this.#values)
      throw this.#error("invalid-request", "was scanned without its value; omit keysOnly, or use get()");
    return this.#values;
  }

  #decode(stored: WireValue): T {
    if (stored.type) throw this.#error("wrong-type", `holds a ${this.type}; use edit(), or read() and collection()`);
    try {
      return this.#format.codec.decode(stored.body ?? bytesOf(stored, "value"));
    } catch (cause) {
      throw this.#error("codec", `cannot be decoded: ${cause}`, cause);
    }
  }

  #error(code: string, predicate: string, cause?: unknown): AtollError {
    return new AtollError({ code, detail: `key ${JSON.stringify(this.key.toString())} ${predicate}` }, cause);
  }
}
