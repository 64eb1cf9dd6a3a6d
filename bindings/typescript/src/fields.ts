// The operands of queries and the documents of patches. No number in them is rounded.

import { type Data, refuseLoss, toBase64, toBuffer } from "./codecs.js";
import { invalid } from "./errors.js";
import { decimal, refuseUnknown } from "./wire.js";

/** The node parses it by the type of its field. For a `number`, a string such as `"0.10"` is an exact decimal. */
export type Operand = string | number | bigint | boolean | Uint8Array;

/** The values that a query returns. The range applies to the first field without an `eq`. */
export interface Bounds {
  /** The key group, for an index with `--per-group`. */
  group?: Data;
  /** The values of the leading fields. */
  eq?: readonly Operand[];
  gt?: Operand;
  gte?: Operand;
  lt?: Operand;
  lte?: Operand;
  /** The beginning of a `string` or `bytes` field. */
  prefix?: Data;
}

/**
 * An object (Merge Patch), an array of operations (JSON Patch, with `increment`), or the JSON text of either.
 * A bigint and a number from `JSON.rawJSON` keep all their digits.
 */
export type Patch = object | string;

// TypeScript's library lacks the access to source text.
const { rawJSON } = JSON as JSON & { rawJSON(text: string): object };

export function encodeBounds({ group, eq = [], gt, gte, lt, lte, prefix, ...unknown }: Bounds): object {
  refuseUnknown(unknown);
  if (!Array.isArray(eq)) throw invalid("`eq` takes an array with one value for each leading field");
  const range = Object.entries({ gt, gte, lt, lte, prefix }).filter(([, bound]) => bound !== undefined);
  return {
    group_base64: group === undefined ? undefined : toBase64(group),
    eq: Array.from(eq, encodeOperand),
    ...Object.fromEntries(range.map(([name, bound]) => [name, encodeOperand(bound)])),
  };
}

/** Returns a copy of the patch, whose numbers `JSON.stringify` writes as they were given. */
export function encodePatch(patch: Patch | undefined): unknown {
  const write = (name: string, value: unknown): unknown =>
    typeof value === "bigint" ? rawJSON(String(value)) : exact(refuseLoss(name, value));
  const read = (_name: string, value: unknown, { source = "" }: { source?: string } = {}): unknown =>
    typeof value === "number" ? rawJSON(source) : value;
  try {
    return JSON.parse(typeof patch === "string" ? patch : JSON.stringify(patch, write), read);
  } catch (cause) {
    throw invalid(`the patch is not JSON: ${cause instanceof Error ? cause.message : cause}`);
  }
}

function encodeOperand(operand: unknown): string {
  if (operand instanceof Uint8Array) return toBase64(operand);
  if (typeof operand === "string") return toBuffer(operand).toString();
  if (typeof operand === "number") return decimal(refuseLoss("", operand) as number);
  if (typeof operand === "bigint" || typeof operand === "boolean") return String(operand);
  throw invalid(`an operand is a string, number, bigint, boolean or Uint8Array, not ${operand && typeof operand}`);
}

function exact(value: unknown): unknown {
  return typeof value === "number" ? rawJSON(decimal(value)) : value;
}
