// Conversions between an application's values and bytes.

import { invalid } from "./errors.js";

/** Bytes, or a string that stands for its UTF-8. */
export type Data = string | Uint8Array;

/** Converts the values of a keyspace. Both methods may throw. */
export interface Codec<T> {
  encode(value: T): Data;
  decode(stored: Buffer): T;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Values as they are stored; the default. */
export const bytes: Codec<Uint8Array> = { encode: (value) => value, decode: (stored) => stored };

/** Values as UTF-8 text. */
export const text: Codec<string> = { encode: (value) => value, decode: (stored) => UTF8.decode(stored) };

/** Values as JSON. `validate`, such as a schema's `parse`, checks what is read. */
export function json<T>(validate: (parsed: unknown) => T = (parsed) => parsed as T): Codec<T> {
  return {
    encode: (value) => JSON.stringify(value, refuseLoss),
    decode: (stored) => validate(JSON.parse(UTF8.decode(stored))),
  };
}

/** `JSON.stringify` would store NaN as null, and a Set, Map or Promise as {}. It calls `toJSON` before this. */
export function refuseLoss(_name: string, value: unknown): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) throw invalid(`JSON has no ${value}; use null or a string`);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (type !== "Object") throw invalid(`JSON has no ${type}; convert it to an array or a plain object`);
  return value;
}

export function toBuffer(data: Data): Buffer {
  if (data instanceof Uint8Array) return Buffer.from(data);
  if (typeof data !== "string")
    throw invalid(`expected a string or Uint8Array, not ${typeof data}; other values need a codec`);
  // UTF-8 would replace it, and different keys would become equal.
  if (!data.isWellFormed()) throw invalid("a string has a lone surrogate; pass a Uint8Array instead");
  return Buffer.from(data);
}

export function toBase64(data: Data): string {
  return toBuffer(data).toString("base64");
}
