// The public API. See docs/clients/typescript.md.

export { Client, type ClientOptions } from "./client.js";
export { bytes, type Codec, type Data, json, text } from "./codecs.js";
export type { Collection, Entry, SiblingRule } from "./entry.js";
export { AtollError, BatchError } from "./errors.js";
export type { Bounds, Operand, Patch } from "./fields.js";
export type { Attempt, AttemptHook, AttemptResult } from "./hook.js";
export type {
  BatchOptions,
  FeedOptions,
  FeedPage,
  Keyspace,
  KeyspaceOptions,
  QueryOptions,
  ScanOptions,
  ScanPage,
} from "./keyspace.js";
export type {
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
export { requestId } from "./operations.js";
export type { CallOptions, Level } from "./scope.js";
export { Session } from "./session.js";
export type { Transaction } from "./transact.js";
export { DELETE, KEEP, type UpdateOptions, type Updater } from "./update.js";
