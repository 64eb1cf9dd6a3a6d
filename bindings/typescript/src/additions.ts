// The additions of a transaction, as in crates/client/src/request/transact/state.rs.

import { AtollError, invalid } from "./errors.js";
import type { Step } from "./operations.js";

const LOWEST = -(2n ** 63n);
const HIGHEST = 2n ** 63n - 1n;
const INTEGER = /^[ \t\n\f\r]*([+-]?\d+)[ \t\n\f\r]*$/;

/** Returns the addition that equals `first`, if there is one, followed by `next`. */
export function combined(first: Step | undefined, next: Step): Step {
  let [by, min, max] = numbersOf(next);
  if (first) {
    const [firstBy, firstMin, firstMax] = numbersOf(first);
    if (firstMin + by > min) min = firstMin + by;
    if (firstMax + by < max) max = firstMax + by;
    by += firstBy;
  }
  if (min > max || !fits(by))
    throw invalid("no counter can meet the bounds of these additions, or their total overflows; correct them");
  return first ? { ...first, params: { ...first.params, by: `${by}`, min: `${min}`, max: `${max}` } } : next;
}

/** Adds as a node does. A missing value counts as 0. */
export function sum(value: Buffer | undefined, addition: Step): Buffer {
  const [by, min, max] = numbersOf(addition);
  const current = integerOf(value?.toString("latin1") ?? "0");
  if (current === undefined) {
    const detail = "the value is not a 64-bit integer in decimal; set it to a number, or delete it";
    throw new AtollError({ code: "not-an-integer", detail });
  }
  if (current + by >= min && current + by <= max) return Buffer.from(String(current + by));
  throw new AtollError({ code: "out-of-bounds", detail: `the sum would be out of bounds: the counter is ${current}` });
}

function numbersOf({ params }: Step): [by: bigint, min: bigint, max: bigint] {
  const numberOf = (text: unknown): bigint => {
    const number = integerOf(String(text));
    if (number === undefined) throw invalid(`an amount or bound must be a 64-bit integer, not ${text}`);
    return number;
  };
  return [numberOf(params.by), numberOf(params.min ?? LOWEST), numberOf(params.max ?? HIGHEST)];
}

function integerOf(text: string): bigint | undefined {
  const digits = INTEGER.exec(text)?.[1];
  return digits !== undefined && fits(BigInt(digits)) ? BigInt(digits) : undefined;
}

function fits(number: bigint): boolean {
  return number >= LOWEST && number <= HIGHEST;
}
