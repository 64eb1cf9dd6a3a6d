// Reads and writes of one key. A write names the read that it is based on: by context, or for a serial key by `If-Match`.

import type { BatchResult, Keyspace, Value } from "./api";
import { type Content, type Key, keyBytes, valueBytes } from "./bytes";
import { ApiError, call, type Scope } from "./client";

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
  const expires_at = await currentExpiry(scope, key, read, sources);
  // A sibling that is chosen must not inherit the expiry of those that are discarded.
  const expiry = sources.length === read.values?.length ? { min_expires_at: expires_at } : { expires_at };
  await call("PUT /v1/keyspaces/{keyspace}/keys", {
    ...request,
    query: { ...request.query, ...expiry, flags: sources[0]?.flags },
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

/**
 * The latest expiry of `sources`, or of the values that have replaced them.
 * The key is read again, because a touch extends the expiry without changing the context or version.
 */
async function currentExpiry(scope: Scope, key: Key, read: BatchResult, sources: Value[]) {
  const values = (await readKey(scope, key)).values ?? [];
  const remaining = values.filter((value) => includes(sources, value));
  const newer = values.filter((value) => !includes(read.values ?? [], value));
  const current = remaining.length > 0 ? remaining : newer;
  if (current.length === 0)
    throw new Error("The value has expired or was deleted since it was read, so nothing was written.");
  // Times have a fixed width, and "never" sorts after them.
  const expiries = current.map(({ expires_at }) => expires_at ?? "never");
  return expiries.sort().at(-1);
}

function includes(values: Value[], { written_at, value, value_base64 }: Value): boolean {
  return values.some(
    (other) => other.written_at === written_at && other.value === value && other.value_base64 === value_base64,
  );
}

function explain(error: unknown): never {
  if (!(error instanceof ApiError && (error.status === 412 || error.code === "stale-context"))) throw error;
  throw new Error("The key has changed since it was read, so nothing was written. Cancel, refresh, and try again.");
}
