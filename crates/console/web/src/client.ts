// Typed requests to the node that served the page.

import type { Problem } from "./api";
import type { Body, Level, Query, Reply, Route } from "./routes";

type Params = Record<string, string | number | boolean | Uint8Array | null | undefined>;

interface Options<R extends Route> {
  keyspace?: string;
  index?: string;
  query?: { [Name in keyof Query<R>]: Query<R>[Name] | Uint8Array | null };
  body?: Body<R>;
  /** Sent instead of the session's token. */
  secret?: string;
  /** The version that a serial key must have. */
  ifMatch?: number | null;
  /** A serial key must have no value. */
  ifAbsent?: boolean;
  timeoutMs?: number;
}

/** Longer than the gateway's longest timeout. */
const TIMEOUT_MS = 70_000;
const TOKEN = "atoll-session";

/** Dispatched on the window when the node no longer accepts the token. */
export const SESSION_ENDED = "atoll-session-ended";

/** The token lasts as long as the tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value: string) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

export class ApiError extends Error {
  readonly status: number;
  readonly code?: Problem["code"];

  constructor(status: number, problem: Partial<Problem>) {
    const detail = problem.detail ?? `The node answered with status ${status}.`;
    super(problem.may_have_applied ? `${detail} (The change may have been applied.)` : detail);
    this.status = status;
    this.code = problem.code;
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export async function call<R extends Route>(route: R, options: Options<R> = {}): Promise<Reply<R>> {
  const [method, path] = route
    .replace("{keyspace}", encodeURIComponent(options.keyspace ?? ""))
    .replace("{index}", encodeURIComponent(options.index ?? ""))
    .split(" ");
  const secret = options.secret ?? token.get();
  const headers = new Headers({ Authorization: `Bearer ${secret}` });
  const body = options.body instanceof Blob ? options.body : JSON.stringify(options.body);
  if (typeof body === "string") headers.set("Content-Type", "application/json");
  if (typeof options.ifMatch === "number") headers.set("If-Match", `"${options.ifMatch}"`);
  if (options.ifAbsent) headers.set("If-None-Match", "*");
  const response = await fetch(path + encodeQuery((options.query ?? {}) as Params), {
    method,
    headers,
    body,
    signal: AbortSignal.timeout(options.timeoutMs ?? TIMEOUT_MS),
  }).catch(() => {
    const mayChange = method !== "GET" && !options.secret && !options.index;
    throw new Error(`The node does not answer.${mayChange ? " It may still have received the request." : ""}`);
  });
  if (response.ok) return response.status === 204 ? (null as Reply<R>) : response.json();
  if (response.status === 401 && secret === token.get()) {
    token.clear();
    dispatchEvent(new Event(SESSION_ENDED));
  }
  throw new ApiError(response.status, await response.json().catch(() => ({})));
}

/** Where and how keys are read and written. */
export interface Scope {
  keyspace: string;
  level: Level;
}

function encodeQuery(query: Params): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => {
    if (value === undefined || value === null || value === "") return [];
    if (typeof value !== "object") return `${name}=${encodeURIComponent(value)}`;
    return `${name}=${Array.from(value, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("")}`;
  });
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}
