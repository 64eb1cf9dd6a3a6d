// Operations on one key: their options, their results, and their form on the wire.

import { randomUUIDv7 } from "node:crypto";
import { type Codec, type Data, toBase64, toBuffer } from "./codecs.js";
import { Entry, type Format } from "./entry.js";
import { AtollError, invalid } from "./errors.js";
import { encodePatch, type Patch } from "./fields.js";
import type { Request } from "./gateway.js";
import { decimal, duration, refuseUnknown, type WireResult } from "./wire.js";

type ByField<V> = Record<string, V> | ReadonlyMap<Data, V>;
type Members = readonly Data[] | ReadonlySet<Data>;
type Amount = number | bigint;

/** What a write may replace. The `if` options need a serial keyspace. */
export interface Condition {
  /** Replace only the values of the read that returned this context; `"none"` replaces nothing. */
  context?: string;
  /** Null means that the key must have no value. Undefined is refused, as it is for `context`. */
  ifVersion?: bigint | null;
  ifAbsent?: boolean;
  ifPresent?: boolean;
}

export interface SetOptions extends Condition {
  ttlMs?: number;
  /** The memcached flags to store. */
  flags?: number;
}

export interface EditOptions {
  /** The TTL of a new key. */
  ttlMs?: number;
  /** The TTL of a new key; it also extends an existing TTL. */
  renewTtlMs?: number;
  /** From `requestId()`. In a merged keyspace, additions with the same ID count once, and are retried. */
  once?: string;
}

/** Bounds are inclusive, and need a serial keyspace. */
export interface AddOptions extends EditOptions {
  min?: Amount;
  max?: Amount;
}

export interface PatchOptions extends Omit<Condition, "context"> {
  /** Start from `{}` if the key has no value. Otherwise that fails with `key-not-found`. */
  create?: boolean;
}

/** An atomic change to one collection. Removals apply first, and additions last. */
export type Edit =
  | { type: "map"; remove?: Members; set?: ByField<Data>; add?: ByField<Amount> }
  | { type: "set"; remove?: Members; insert?: Members }
  | { type: "zset"; remove?: Members; set?: ByField<number>; add?: ByField<number> };

/** One operation of a batch. */
export type Operation<T> = { key: Data } & (
  | { op: "get" }
  | { op: "touch"; ttlMs: number }
  | ({ op: "set"; value: T } & SetOptions)
  | ({ op: "delete" } & Condition)
  | ({ op: "add"; by: Amount } & AddOptions)
  | ({ op: "edit"; edit: Edit } & EditOptions)
  | ({ op: "patch"; patch: Patch } & PatchOptions)
);

/** An operation of a batch that tests one condition in a serial keyspace, and writes nothing. Its result is undefined. */
export interface Check extends Omit<Condition, "context"> {
  op: "check";
  key: Data;
}

export interface Written {
  context: string;
  /** The new version, in a serial keyspace. */
  version: bigint | null;
  /** After a set, the number of values that the key has. */
  siblings: number;
}

export interface Added {
  sum: bigint;
  /** Whether the request ID had been counted before. */
  repeated: boolean;
}

export interface Edited {
  /** Returns the new value of a field in `add` as exact decimal text, for `BigInt()` or `Number()`. */
  sum(field: Data): string;
  /** Whether the request ID had been counted before. */
  repeated: boolean;
}

export interface Patched<T> extends Omit<Written, "siblings"> {
  /** Returns the new value. It throws if the batch was atomic, or had too many bytes of values. */
  value(): T;
}

/** The result of an operation, by its `op`. */
export type Result<T, Op extends Operation<T>["op"] = Operation<T>["op"]> = {
  get: Entry<T>;
  touch: Entry<T>;
  set: Written;
  delete: Written;
  add: Added;
  edit: Edited;
  patch: Patched<T>;
}[Op];

/** An encoded operation. `params` have the names that a batch uses. */
export interface Step {
  op: Operation<unknown>["op"] | Check["op"];
  key: Buffer;
  /** In an atomic batch, if it is not the batch's own. */
  keyspace?: string;
  value?: Buffer;
  edit?: object;
  patch?: unknown;
  /** Gateways refuse an empty edit, so it becomes a touch if it renews the TTL, and is otherwise skipped. */
  isEmptyEdit?: boolean;
  params: Record<string, string | number | boolean | undefined>;
}

type AnyOperation<T> = Pick<Operation<T> | Check, "op" | "key"> &
  SetOptions &
  AddOptions & { value?: T; by?: Amount; edit?: Edit; patch?: Patch; create?: boolean };
type AnyEdit = {
  type: string;
  remove?: Members;
  insert?: Members;
  set?: ByField<Data | Amount>;
  add?: ByField<Amount>;
};

/** Creates an ID for the option `once`: a version 7 UUID, valid for ten minutes. */
export function requestId(): string {
  return randomUUIDv7();
}

export function stepOf<T>(operation: AnyOperation<T>, codec: Codec<T>): Step {
  const { op, key, value, edit, patch, create, by, min, max, once, ...options } = operation;
  const { ttlMs, renewTtlMs, context, flags, ifVersion, ifAbsent, ifPresent, ...unknown } = options;
  refuseUnknown(unknown);
  for (const name of ["ifVersion", "context"] as const) {
    if (name in options && options[name] === undefined)
      throw invalid(`\`${name}\` is undefined; pass that of a read, or omit the option to write unconditionally`);
  }
  if (String(ifVersion) === "")
    throw invalid("`ifVersion` is empty; pass the version of a read, or null if the key must have no value");
  const params = {
    context,
    flags: /^[1-9]\d*$/.test(String(flags)) ? Number(flags) : flags || undefined,
    ttl: optional(ttlMs, duration),
    renew_ttl: optional(renewTtlMs, duration),
    by: op === "add" && "by" in operation ? decimal(amount(by)) : optional(by, decimal),
    min: optional(min, decimal),
    max: optional(max, decimal),
    request_id: once,
    if_version: optional(ifVersion ?? undefined, decimal),
    if_absent: Boolean(ifAbsent) || ifVersion === null || undefined,
    if_present: Boolean(ifPresent) || undefined,
    create: create || undefined,
  };
  const encoded = op === "set" ? encodeValue(value as T, codec) : undefined;
  const changes = { edit: optional(edit, encodeEdit), patch: op === "patch" ? encodePatch(patch) : patch };
  const step = { op, key: toBuffer(key), value: encoded, ...changes, params };
  if (op !== "edit" || !step.edit || hasChanges(step.edit)) return step;
  return { op: params.renew_ttl ? "touch" : op, key: step.key, params: { ttl: params.renew_ttl }, isEmptyEdit: true };
}

export function isSkipped({ op, isEmptyEdit = false }: Step): boolean {
  return isEmptyEdit && op === "edit";
}

export function isRead({ op }: Step): boolean {
  return op === "get" || op === "check";
}

export function effectOf(steps: Step[]): Request<unknown>["effect"] {
  if (steps.every(isRead)) return "read";
  const isIdempotent = (step: Step): boolean => isRead(step) || step.op === "touch" || !!step.params.request_id;
  return steps.every(isIdempotent) ? "idempotent" : "write";
}

export function resultOf<T>(
  { op, key, isEmptyEdit }: Step,
  result: WireResult,
  format: Format<T>,
): Result<T> | undefined {
  if (op === "check") return undefined;
  if (isEmptyEdit) return resultOf({ op: "edit", key, params: {} }, { edit: { sums: {}, repeated: false } }, format);
  const { context = "", version, siblings = 0, sum, repeated = false, edit } = result;
  if (op === "get" || op === "touch") return new Entry(key, result, format);
  if (op === "patch") return patchedOf(key, result, format);
  if (sum !== undefined) return { sum: BigInt(sum), repeated };
  if (!edit) return { context, version: version ? BigInt(version) : null, siblings };
  const sums = new Map(Object.entries(edit.sums));
  const sumOf = (field: Data): string => {
    const found = sums.get(toBase64(field));
    if (found === undefined) throw new RangeError(`the edit did not add to \`${field}\``);
    return found.replace("inf", "Infinity");
  };
  return { sum: sumOf, repeated: edit.repeated };
}

function patchedOf<T>(key: Buffer, result: WireResult, format: Format<T>): Patched<T> {
  const entry = new Entry(key, { ...result, values: [{ value: result.value }] }, format);
  const value = (): T => {
    if (result.value === undefined) throw invalid("an atomic or very large batch returns no patched value; use get()");
    return entry.value() as T;
  };
  return { context: entry.context, version: entry.version, value };
}

function optional<A, B>(value: A | undefined, convert: (value: A) => B): B | undefined {
  return value === undefined ? undefined : convert(value);
}

function amount<A>(value: A | null | undefined): A {
  if (value === null || value === undefined) throw invalid(`an amount or score is ${value}; pass a number or a bigint`);
  return value;
}

function encodeValue<T>(value: T, codec: Codec<T>): Buffer {
  try {
    return toBuffer(codec.encode(value));
  } catch (cause) {
    throw new AtollError({ code: "codec", detail: `the value cannot be encoded: ${cause}` }, cause);
  }
}

function encodeEdit({ type, remove = [], insert = [], set = {}, add = {}, ...unknown }: AnyEdit): object {
  refuseUnknown(unknown);
  const score = (value: unknown): string => String(amount(value)).replace("Infinity", "inf");
  return {
    type,
    base64: true,
    remove: encodeMembers(remove),
    insert: encodeMembers(insert),
    set: encodeFields(set, type === "zset" ? score : (value) => toBase64(value as Data)),
    add: encodeFields(add, type === "zset" ? score : (value) => decimal(amount(value))),
  };
}

function hasChanges(encoded: object): boolean {
  return Object.values(encoded).some((part) => typeof part === "object" && Object.keys(part).length > 0);
}

function encodeMembers(members: Members): string[] {
  if (!(Array.isArray(members) || members instanceof Set))
    throw invalid("`insert` and `remove` take an array or a Set");
  return Array.from(members, toBase64);
}

function encodeFields<V>(fields: ByField<V>, encode: (value: V) => string): Record<string, string> {
  if (typeof fields !== "object" || Array.isArray(fields)) throw invalid("`set` and `add` take an object or a Map");
  const pairs: [Data, V][] = fields instanceof Map ? [...fields] : Object.entries(fields);
  const encoded = Object.fromEntries(pairs.map(([field, value]) => [toBase64(field), encode(value)]));
  if (Object.keys(encoded).length < pairs.length) throw invalid("a Map has the same field twice; combine the two");
  return encoded;
}
