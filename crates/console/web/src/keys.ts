// Reads and writes of one key. A write names the read that it is based on: by context, or for a serial key by `If-Match`.

import type { BatchResult, Keyspace, Value } from "./api";
import { type Content, type Key, keyBytes, valueBytes } from "./bytes";
import { ApiError, call, type Scope } from "./client";
import { secondsUntil } from "./format";

const TIMEOUT = "10s";

export async function readKey({ keyspace, level }: Scope, key: Key): Promise<BatchResult> {
  const { results } = await call("POST /v1/keyspaces/{keyspace}/batch", {
    keyspace,
    query: { level, timeout: TIMEOUT, types: true },
    body: { operations: [{ op: "get", ...key }] },
  });
  const [result = {}] = results;
  if (result.error) throw new ApiError(result.error.status, result.error);
  return result;
}

/** Replaces what was `read`. `sources` are the values that `content` was made from; they must have equal flags. */
export async function writeKey(
  scope: Scope,
  key: Key,
  read: BatchResult,
  content: Content,
  sources: Value[],
): Promise<void> {
  const request = basedOn(scope, key, read);
  await call("PUT /v1/keyspaces/{keyspace}/keys", {
    ...request,
    query: { ...request.query, ttl: remainingTtl(sources), flags: sources[0]?.flags },
    body: new Blob([valueBytes(content)]),
  }).catch(explain);
}

/** Writes a key that had no value when it was `read`. */
export async function createKey(
  scope: Scope,
  key: Key,
  read: BatchResult,
  content: Content,
  { conflict }: Keyspace,
): Promise<void> {
  await call("PUT /v1/keyspaces/{keyspace}/keys", {
    ...basedOn(scope, key, { context: read.context }),
    ifAbsent: conflict === "serial",
    body: new Blob([valueBytes(content)]),
  }).catch(explain);
}

export async function deleteKey(scope: Scope, key: Key, read: BatchResult): Promise<void> {
  await call("DELETE /v1/keyspaces/{keyspace}/keys", basedOn(scope, key, read)).catch(explain);
}

function basedOn({ keyspace, level }: Scope, key: Key, { context, version }: BatchResult) {
  return { keyspace, ifMatch: version, query: { key: keyBytes(key), level, timeout: TIMEOUT, context } };
}

/** The result lives as long as the longest-lived value that it was made from. */
function remainingTtl(sources: Value[]): string | undefined {
  const longest = Math.max(...sources.map(({ expires_at }) => (expires_at ? secondsUntil(expires_at) : Infinity)));
  return Number.isFinite(longest) ? `${Math.max(1, Math.ceil(longest))}s` : undefined;
}

function explain(error: unknown): never {
  if (!(error instanceof ApiError && error.status === 412)) throw error;
  throw new Error("The key has changed since it was read, so nothing was written. Cancel, refresh, and try again.");
}
