// The operations of one keyspace.

import { bytes, type Codec, type Data, toBase64, toBuffer } from "./codecs.js";
import { Deadline } from "./deadline.js";
import { Entry, type Format, type SiblingRule } from "./entry.js";
import { AtollError, BatchError, invalid } from "./errors.js";
import { type Bounds, encodeBounds, type Patch } from "./fields.js";
import type { FeedRoute, Request } from "./gateway.js";
import type {
  Added,
  AddOptions,
  Check,
  Condition,
  Edit,
  Edited,
  EditOptions,
  Operation,
  Patched,
  PatchOptions,
  Result,
  SetOptions,
  Written,
} from "./operations.js";
import { isRead, isSkipped, resultOf, stepOf } from "./operations.js";
import { type CallOptions, lookup, runAtomic, runBatch, runOne, type Scope, send } from "./scope.js";
import type { Selector } from "./selector.js";
import type { Session } from "./session.js";
import { type Place, type Transaction, transact } from "./transact.js";
import { Update, type UpdateOptions, type Updater } from "./update.js";
import {
  bytesOf,
  type Params,
  parse,
  percentEncode,
  refuseUnknown,
  scoreOf,
  scoresOf,
  type WireLookup,
  type WireResult,
} from "./wire.js";

/** Enough for a hedge after 1 s, or several refusals with `Retry-After: 1`. */
const TIMEOUT_MS = 5000;

/** How long a feed's poll waits for a change, and so how long a frozen gateway goes unnoticed. */
const POLL_MS = 5000;

export interface KeyspaceOptions<T> extends Omit<CallOptions, "signal" | "traceparent"> {
  codec?: Codec<T>;
  /** How reads treat concurrent values. The default is `"error"`. */
  siblings?: SiblingRule<T>;
  /** It covers all calls except scans, queries and feeds. */
  session?: Session;
}

export interface BatchOptions extends CallOptions {
  /** Run the batch as one transaction of a serial keyspace. */
  atomic?: boolean;
  /** From `requestId()`. For ten minutes, every atomic batch with this ID and the same operations gets the first result. */
  once?: string;
}

interface PageOptions extends CallOptions {
  prefix?: Data;
  /** Continue after the page that had this cursor. The other options must be the same. */
  cursor?: string;
  /** The most keys in one request. The default is 1,000. */
  pageSize?: number;
  /** Read one of several equal parts, numbered from 0. */
  segment?: { index: number; of: number };
}

export interface ScanOptions extends PageOptions {
  /** The lower bound (inclusive). */
  from?: Data;
  /** The upper bound (exclusive). */
  to?: Data;
  /** Descending order. The prefix must lie within one group. */
  reverse?: boolean;
  keysOnly?: boolean;
}

export interface QueryOptions extends Bounds, Omit<PageOptions, "prefix" | "segment"> {
  /** Descending order. */
  reverse?: boolean;
  keysOnly?: boolean;
}

export interface FeedOptions extends PageOptions {
  /** Follow one key, instead of a prefix. */
  key?: Data;
  /** Begin with all existing keys. Ignored with a cursor. */
  fromStart?: boolean;
}

/** A page of a scan or query. */
export interface ScanPage<T> {
  /** May be empty although the scan continues. */
  entries: Entry<T>[];
  /** Undefined on the last page. */
  cursor: string | undefined;
}

export interface FeedPage<T> {
  /** Each replaces the earlier states of its key. May be empty. */
  entries: Entry<T>[];
  cursor: string;
  /** If the page completes a pass: the feed covers the writes that these datacenters acknowledged before `time`. */
  mark: { time: string; datacenters: string[] } | null;
}

type Limited<O> = O & { limit?: number };
type Order = CallOptions & { lowestFirst?: boolean };
type Results<T, O extends readonly Operation<T>[]> = { -readonly [I in keyof O]: Result<T, O[I]["op"]> };
type Checked<T, O extends readonly Atomic<T>[]> = { -readonly [I in keyof O]: ResultOf<ValueOf<T, O[I]>, O[I]["op"]> };
/** An operation of an atomic batch. A handle as its `keyspace` brings its own codec. */
type Atomic<T> =
  | ((Operation<T> | Check) & { keyspace?: string })
  | ((Operation<unknown> | Check) & { keyspace: Pick<Keyspace<unknown>, "name"> });
type ValueOf<T, O> = O extends { keyspace: Keyspace<infer V> } ? V : T;
/** Each value has the type of its keyspace. */
type Typed<T, O> = { [I in keyof O]: O[I] extends { op: "set" } ? { value: ValueOf<T, O[I]> } : unknown };
type ResultOf<T, Op> = Op extends Operation<T>["op"] ? Result<T, Op> : undefined;

/** A handle for one keyspace, with values of type `T`. Handles are cheap, and share their client's connections. */
export class Keyspace<T> {
  readonly name: string;
  readonly #selector: Selector;
  readonly #format: Format<T>;
  readonly #defaults: KeyspaceOptions<T>;

  constructor(selector: Selector, name: string, options: KeyspaceOptions<T>) {
    const {
      codec = bytes as Codec<unknown> as Codec<T>,
      siblings = "error",
      level,
      timeoutMs,
      session,
      ...unknown
    } = options;
    refuseUnknown(unknown);
    if (siblings !== "error" && siblings !== "newest" && typeof siblings !== "function") {
      throw invalid(`siblings must be "error", "newest" or a function, not ${siblings}`);
    }
    this.name = name;
    this.#selector = selector;
    this.#format = { codec, siblings };
    this.#defaults = { level, timeoutMs, session };
  }

  /** Returns the value, or undefined if the key is missing. */
  async get(key: Data, options: CallOptions = {}): Promise<T | undefined> {
    return (await this.read(key, options)).value();
  }

  /** Returns the key's siblings or collection, with its context, version and expiry. */
  read(key: Data, options: CallOptions = {}): Promise<Entry<T>> {
    return this.#run({ op: "get", key }, options);
  }

  /** Replaces the current values. */
  set(key: Data, value: T, options: SetOptions & CallOptions = {}): Promise<Written> {
    return this.#run({ op: "set", key, value }, options);
  }

  /** Deletes the key. A missing key is not an error. */
  delete(key: Data, options: Condition & CallOptions = {}): Promise<Written> {
    return this.#run({ op: "delete", key }, options);
  }

  /** Extends the TTL to at least `ttlMs`, and reads the key. */
  touch(key: Data, ttlMs: number, options: CallOptions = {}): Promise<Entry<T>> {
    return this.#run({ op: "touch", key, ttlMs }, options);
  }

  /** Throws `condition-failed` unless a key of a serial keyspace meets the condition. It writes nothing. */
  async check(key: Data, options: Omit<Condition, "context"> & CallOptions): Promise<void> {
    await this.#run({ op: "check", key }, options);
  }

  /** Adds to a counter in a merged or serial keyspace. */
  add(key: Data, by: number | bigint, options: AddOptions & CallOptions = {}): Promise<Added> {
    // biome-ignore lint/complexity/noArguments: an omitted amount is 1, but an undefined one is refused.
    return this.#run({ op: "add", key, by: arguments.length < 2 ? 1 : by }, options);
  }

  /** Changes a map, set or sorted set in a merged or serial keyspace. */
  edit(key: Data, edit: Edit, options: EditOptions & CallOptions = {}): Promise<Edited> {
    return this.#run({ op: "edit", key, edit }, options);
  }

  /** Changes fields of a JSON value atomically. An array of operations, or a condition, needs a serial keyspace. */
  patch(key: Data, patch: Patch, options: PatchOptions & CallOptions = {}): Promise<Patched<T>> {
    return this.#run({ op: "patch", key, patch }, options);
  }

  /**
   * Replaces the key's values with the result of `change`, which may run several times. Returns whether it has written.
   * Only a serial keyspace makes this atomic; with siblings, `change` must be a merge, such as a set union.
   */
  async update(key: Data, change: Updater<T>, options: UpdateOptions & CallOptions = {}): Promise<boolean> {
    const [scope, rest] = this.#begin(options);
    return new Update(scope, this.#format, toBuffer(key), change, rest).run();
  }

  /**
   * Runs `run` as a transaction on up to 100 keys of a serial keyspace, at `QUORUM`, and returns its result.
   * `transaction.keyspace(other)` includes other keyspaces.
   *
   * Its writes take effect together, and only if no key that it has read has changed. Otherwise it runs again, so it must
   * have no other effects. If it throws, nothing is written. Conflicts that last until the timeout are `condition-failed`.
   */
  async transact<R>(
    run: (transaction: Transaction<T>) => R | Promise<R>,
    options: Omit<CallOptions, "level"> = {},
  ): Promise<R> {
    const [scope, unknown] = this.#begin(options);
    refuseUnknown("level" in options ? { level: options.level } : unknown);
    return transact(scope, this.#format, (other) => this.#placeOf(other), run);
  }

  /** Runs up to 1,000 operations, not atomically. Throws a `BatchError` with all results if some fail. */
  batch<const O extends readonly (Operation<T> & { keyspace?: undefined })[]>(
    operations: O,
    options?: CallOptions,
  ): Promise<Results<T, O>>;
  /**
   * With `atomic`, runs one transaction on up to 100 keys: either only gets, or only sets, deletes, additions, patches and checks.
   * If a condition, bound or limit fails, nothing is written, and its `AtollError` has the index in `operation`.
   * With `keyspace`, a handle of this client or a name, the operations can use up to four serial keyspaces.
   */
  batch<const O extends readonly Atomic<T>[]>(
    operations: O & Typed<T, O>,
    options?: BatchOptions,
  ): Promise<Checked<T, O>>;
  async batch(operations: readonly Atomic<T>[], options: BatchOptions = {}): Promise<unknown> {
    const [scope, { atomic = false, once, ...unknown }] = this.#begin(options);
    refuseUnknown(unknown);
    if (typeof atomic !== "boolean")
      throw invalid(`\`atomic\` must be true or false, not ${JSON.stringify(String(atomic))}`);
    if (once !== undefined && !atomic)
      throw invalid("`once` needs `atomic: true`; otherwise, pass it with each addition");
    if (!atomic && operations.some(({ keyspace }) => keyspace !== undefined))
      throw invalid("only an atomic batch takes `keyspace`; pass `atomic: true`, or use that keyspace's handle");
    const placed = operations.map(({ keyspace, ...operation }) => {
      const { name, format } = this.#placeOf(keyspace === undefined ? this : keyspace);
      const step = stepOf<unknown>(operation, format.codec);
      return { step: atomic ? { ...step, keyspace: name } : step, format };
    });
    const steps = placed.map(({ step }) => step);
    const replies = await (atomic ? runAtomic(scope, steps, once) : runBatch(scope, steps));
    const results = placed.map(({ step, format }, index) => {
      const reply = replies[index] ?? {};
      return reply.error ? new AtollError(reply.error) : resultOf(step, reply, format);
    });
    const errors = results.filter((result) => result instanceof AtollError);
    if (!errors[0]) return results;
    const detail = `${errors.length} of ${steps.length} operations failed; the first: ${errors[0].message}`;
    const may_have_applied = steps.some(
      (step, index) => replies[index]?.error?.may_have_applied ?? (!isRead(step) && !isSkipped(step)),
    );
    throw new BatchError({ code: "batch", detail, may_have_applied }, results);
  }

  /** Returns one field of a map. */
  async field(key: Data, field: Data, options: CallOptions = {}): Promise<Buffer | undefined> {
    const result = await this.#lookup(key, { field: toBuffer(field) }, options);
    return result.found ? bytesOf(result, "value") : undefined;
  }

  /** Returns whether a set has the member. */
  async contains(key: Data, member: Data, options: CallOptions = {}): Promise<boolean> {
    return (await this.#lookup(key, { contains: toBuffer(member) }, options)).found;
  }

  /** Returns a member's score in a sorted set. */
  async score(key: Data, member: Data, options: CallOptions = {}): Promise<number | undefined> {
    const result = await this.#lookup(key, { score: toBuffer(member) }, options);
    return result.found ? scoreOf(result) : undefined;
  }

  /** Returns a member's position in a sorted set; 0 has the highest score. */
  async rank(key: Data, member: Data, options: Order = {}): Promise<number | undefined> {
    return (await this.#lookup(key, { rank: toBuffer(member) }, options)).rank;
  }

  /** Returns the first members of a sorted set, with the highest score first. */
  async top(key: Data, count: number, options: Order = {}): Promise<[member: Buffer, score: number][]> {
    return scoresOf((await this.#lookup(key, { top: count }, options)).elements);
  }

  /** Iterates over at most `limit` keys. They are sorted only within a group. */
  scan({ limit, ...options }: Limited<ScanOptions> = {}): AsyncGenerator<Entry<T>, void> {
    return entriesOf(options, (page) => this.scanPage(page), limit);
  }

  /** Returns one page of a scan, with the cursor of the next. */
  async scanPage(options: ScanOptions = {}): Promise<ScanPage<T>> {
    const [scope, { prefix, from, to, cursor, pageSize, segment, reverse, keysOnly, ...unknown }] =
      this.#begin(options);
    refuseUnknown(unknown);
    const range = {
      prefix,
      from,
      to,
      reverse: reverse || undefined,
      segment: segment && `${segment.index}/${segment.of}`,
    };
    const params = { ...range, cursor, limit: pageSize, keys_only: keysOnly };
    return this.#page(scope, { operation: "scan", method: "GET", route: "scan", params });
  }

  /**
   * Iterates over at most `limit` keys, in the order of a secondary index.
   * A query is not a snapshot: a key that is being written can appear twice, or not at all.
   */
  query(index: string, { limit, ...options }: Limited<QueryOptions> = {}): AsyncGenerator<Entry<T>, void> {
    return entriesOf(options, (page) => this.queryPage(index, page), limit);
  }

  /** Returns one page of a query, with the cursor of the next. */
  async queryPage(index: string, options: QueryOptions = {}): Promise<ScanPage<T>> {
    const [scope, { cursor, pageSize, reverse, keysOnly, ...bounds }] = this.#begin(options);
    return this.#page(scope, {
      operation: "query",
      method: "POST",
      route: `query/${percentEncode(index)}`,
      params: { reverse: reverse || undefined, limit: pageSize, keys_only: keysOnly },
      // A cursor contains indexed fields, which must stay out of a proxy's log.
      body: JSON.stringify({ ...encodeBounds(bounds), cursor }),
    });
  }

  /**
   * Follows the change feed without end. After its first page, it waits out outages.
   * To resume it later, save each page's cursor after processing its entries.
   */
  async *changes(options: FeedOptions = {}): AsyncGenerator<FeedPage<T>, void> {
    const { key, prefix, cursor: first, fromStart, pageSize, segment, ...call } = options;
    const [key_base64, prefix_base64] = [key, prefix].map((data) => (data === undefined ? data : toBase64(data)));
    const feed: FeedRoute = { refusing: new Set() };
    // The first poll does not wait: until there is a cursor, a retry would skip changes.
    for (let cursor = first, waitMs = 0; ; waitMs = POLL_MS) {
      const [scope, unknown] = this.#begin(call, waitMs);
      refuseUnknown(unknown);
      const page: FeedPage<T> | undefined = await send(scope, {
        operation: "changes",
        method: "POST",
        route: "changes",
        params: { limit: pageSize },
        body: JSON.stringify({
          key_base64,
          prefix_base64,
          segment,
          cursor,
          from_start: fromStart,
          wait_seconds: waitMs / 1000,
        }),
        effect: "read",
        isSlow: waitMs === 0,
        waitMs,
        feed,
        decode: ({ body }) => {
          const { states, cursor, mark } = parse<FeedPage<T> & { states: WireResult[] }>(body);
          return { entries: this.#entries(states), cursor, mark };
        },
      }).catch((error: unknown) => {
        if (waitMs === 0 || !(error instanceof AtollError) || error.retryAfterMs === undefined) throw error;
        return scope.deadline.race<undefined>([]);
      });
      if (!page) continue;
      cursor = page.cursor;
      yield page;
    }
  }

  /** Starts the deadline of a call, and returns the options that remain. A long poll may wait at two gateways. */
  #begin<O extends CallOptions>(options: O, waitMs = 0): [Scope, Omit<O, keyof CallOptions>] {
    if (typeof options !== "object") throw invalid(`options must be an object, not ${typeof options}`);
    const {
      level = this.#defaults.level,
      timeoutMs = this.#defaults.timeoutMs ?? TIMEOUT_MS,
      signal,
      traceparent,
      ...rest
    } = options;
    const deadline = new Deadline(timeoutMs, signal, 2 * waitMs);
    const { session } = this.#defaults;
    return [{ selector: this.#selector, keyspace: this.name, level, session, deadline, traceparent }, rest];
  }

  /** The keyspace `other`, which is to share a transaction with this one. A name has this handle's codec. */
  #placeOf(other: unknown): Place<unknown> {
    if (typeof other === "string") return { name: other, format: this.#format as Format<unknown> };
    if (!(other instanceof Keyspace)) throw invalid(`a keyspace is a handle of this client or a name, not ${other}`);
    if (other.#selector !== this.#selector)
      throw invalid(
        `the handle of keyspace \`${other.name}\` belongs to another client; open all keyspaces of a transaction with one`,
      );
    return { name: other.name, format: other.#format };
  }

  async #run<O extends Operation<T> | Check>(operation: O, options: CallOptions): Promise<ResultOf<T, O["op"]>> {
    const [scope, rest] = this.#begin(options);
    const step = stepOf({ ...rest, ...operation }, this.#format.codec);
    // The gateway would take it for an unconditional write.
    if (step.params.context === null) throw invalid("`context` is null; pass that of a read, or omit the option");
    return resultOf(step, await runOne(scope, step), this.#format) as ResultOf<T, O["op"]>;
  }

  #lookup(key: Data, params: Params, options: Order): Promise<WireLookup> {
    const [scope, { lowestFirst, ...unknown }] = this.#begin(options);
    refuseUnknown(unknown);
    return lookup(scope, { ...params, key: toBuffer(key), lowest_first: lowestFirst || undefined });
  }

  #page(scope: Scope, request: Omit<Request<ScanPage<T>>, "keyspace" | "effect" | "decode">): Promise<ScanPage<T>> {
    return send(scope, {
      ...request,
      params: { ...request.params, types: true },
      effect: "read",
      isSlow: true,
      decode: ({ body }) => {
        const page = parse<{ items: WireResult[]; cursor: string | null }>(body);
        return { entries: this.#entries(page.items), cursor: page.cursor ?? undefined };
      },
    });
  }

  #entries(items: WireResult[]): Entry<T>[] {
    return items.map((item) => new Entry(bytesOf(item, "key"), item, this.#format));
  }
}

/** Iterates over at most `limit` entries of the pages of a scan or query. */
async function* entriesOf<T, O extends { cursor?: string; pageSize?: number }>(
  options: O,
  read: (options: O) => Promise<ScanPage<T>>,
  limit = Infinity,
): AsyncGenerator<Entry<T>, void> {
  if (!(limit >= 0)) throw invalid(`limit must be 0 or more, not ${limit}`);
  for (let { cursor } = options, left = limit; left >= 1;) {
    const page = await read({ ...options, cursor, pageSize: Math.min(options.pageSize ?? 1000, left) });
    yield* page.entries.slice(0, left);
    if (!page.cursor) return;
    [cursor, left] = [page.cursor, left - page.entries.length];
  }
}
