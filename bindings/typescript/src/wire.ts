// The gateway's JSON documents, and the syntax of its parameters.

import { type Data, toBuffer } from "./codecs.js";
import { invalid, type Problem } from "./errors.js";

type Encoded<Name extends string> = { [Member in Name | `${Name}_base64`]?: string };

export type Params = Record<string, Data | number | boolean | undefined>;

export interface WireElement extends Encoded<"field" | "value"> {
  score?: string;
}

export interface WireValue extends Encoded<"value"> {
  /** The body of a single get. */
  body?: Buffer;
  type?: "hash" | "set" | "list" | "zset";
  elements?: WireElement[];
  flags?: number;
  written_at?: string;
  expires_at?: string;
}

/** The result of an operation, or a key of a scan or feed. */
export interface WireResult extends Encoded<"key"> {
  values?: WireValue[];
  context?: string;
  version?: string;
  siblings?: number;
  sum?: string;
  repeated?: boolean;
  edit?: { sums: Record<string, string>; repeated: boolean };
  /** After a patch. */
  value?: string;
  truncated?: boolean;
  error?: Problem;
  /** Set by the client: `error` is an unknown outcome, and replaces this one. */
  doubted?: Problem;
}

export interface WireLookup extends WireElement {
  found: boolean;
  rank?: number;
  elements?: WireElement[];
}

/** Parses JSON, with 64-bit versions as strings. The pattern cannot match inside a string, where quotes are escaped. */
export function parse<T>(body: Buffer): T {
  return JSON.parse(body.toString().replace(/"version":(\d+)/g, '"version":"$1"'));
}

export function bytesOf<Name extends string>(object: Encoded<NoInfer<Name>>, name: Name): Buffer {
  const base64: string | undefined = object[`${name}_base64`];
  return base64 === undefined ? Buffer.from(object[name] ?? "") : Buffer.from(base64, "base64");
}

export function scoreOf({ score = "" }: WireElement): number {
  return Number(score.replace("inf", "Infinity"));
}

export function scoresOf(elements: WireElement[] = []): [Buffer, number][] {
  return elements.map((element) => [bytesOf(element, "value"), scoreOf(element)]);
}

/** Unlike `URLSearchParams`, this keeps bytes that are not UTF-8. */
export function percentEncode(data: Data): string {
  const hex = (byte: string): string => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return toBuffer(data)
    .toString("latin1")
    .replace(/[^\w.-]/g, hex);
}

export function queryOf(params: Params): string {
  const pairs = Object.entries(params).filter(([, value]) => value !== undefined);
  return pairs
    .map(([name, value]) => `${name}=${percentEncode(value instanceof Uint8Array ? value : String(value))}`)
    .join("&");
}

/** The gateway accepts at most ten digits. */
export function duration(ms: number): string {
  if (!Number.isFinite(ms) || ms <= 0) throw invalid(`a duration must be a positive number of milliseconds, not ${ms}`);
  return ms < 1e9 ? `${Math.ceil(ms)}ms` : `${Math.ceil(ms / 1000)}s`;
}

export function decimal(number: number | bigint): string {
  if (Number.isInteger(number) && !Number.isSafeInteger(number))
    throw invalid(`${number} may have been rounded; pass a bigint`);
  return String(number);
}

/** Refuses leftover options, so that a typo in JavaScript cannot drop a TTL or a condition. */
export function refuseUnknown(options: object): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw invalid(`this call has no option \`${name}\``);
}
