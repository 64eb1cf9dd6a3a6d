// The requests of one call: they share its keyspace, level, session and deadline.

import type { Deadline } from "./deadline.js";
import { AtollError } from "./errors.js";
import type { Failover } from "./failover.js";
import type { Reply, Request } from "./gateway.js";
import { isSkipped, type Step } from "./operations.js";
import { inTurn, type Session } from "./session.js";
import { type Params, parse, type WireLookup, type WireResult } from "./wire.js";

/** A consistency level. `LOCAL` is the datacenter of the gateway that answers. */
export type Level =
  "ONE" | "TWO" | "THREE" | "LOCAL_ONE" | "LOCAL_QUORUM" | "QUORUM" | "EACH_QUORUM" | "ALL" | `LOCAL_QUORUM+${number}`;

export interface CallOptions {
  level?: Level;
  /** The time for the whole call, including retries. For scans and feeds, the time for each page. */
  timeoutMs?: number;
  signal?: AbortSignal;
}

export interface Scope {
  failover: Failover;
  keyspace: string;
  level: Level | undefined;
  session: Session | undefined;
  deadline: Deadline;
}

type Routed<R> = Omit<Request<R>, "keyspace">;

type InSession<R> = Routed<[R, token?: string]>;

/** A gateway accepts a longer session token only in the body of a batch. */
const HEADER_TOKEN_BYTES_MAX = 8000;

const METHODS = { get: "GET", set: "PUT", delete: "DELETE", touch: "POST", add: "POST", edit: "POST" };

export function send<R>({ failover, keyspace, level, deadline }: Scope, request: Routed<R>): Promise<R> {
  return failover.send({ ...request, keyspace, params: { ...request.params, level } }, deadline);
}

export async function runOne(scope: Scope, step: Step): Promise<WireResult> {
  if (isSkipped(step)) return {};
  const [result = {}] = await sendInSession(scope, (token) =>
    // A batch enforces or refuses an ID. The route of `add` may ignore it, and a retry would count twice.
    step.params.request_id !== undefined || (token?.length ?? 0) > HEADER_TOKEN_BYTES_MAX
      ? batchRequest([step], token, (error) => error !== undefined)
      : withToken(token, singleRequest(step)),
  );
  return result;
}

export async function runBatch(scope: Scope, steps: Step[]): Promise<WireResult[]> {
  const sent = steps.filter((step) => !isSkipped(step));
  const results = await sendInSession(scope, (token) => batchRequest(sent, token, isRefusal));
  return steps.map((step) => (isSkipped(step) ? {} : (results.shift() ?? {})));
}

function singleRequest(step: Step): Routed<WireResult[]> {
  const { op, key } = step;
  const { if_version, if_absent, if_present, ...params } = step.params;
  const method = METHODS[op];
  return {
    method,
    route: method === "POST" ? op : "keys",
    params: { ...params, key, types: op === "get" || op === "touch" || undefined },
    headers: {
      "if-match": [...(if_version ? [`"${if_version}"`] : []), ...(if_present ? ["*"] : [])],
      "if-none-match": if_absent ? ["*"] : [],
    },
    body: step.edit ? JSON.stringify(step.edit) : step.value,
    effect: effectOf([step]),
    decode: (reply) => [decodeOne(op, reply)],
  };
}

/** If `failsAttempt` holds for every result, the batch counts as one failed request, which may be retried. */
function batchRequest(
  steps: Step[],
  session: string | undefined,
  failsAttempt: typeof isRefusal,
): InSession<WireResult[]> {
  const operations = steps.map(({ op, key, value, edit, params }) => {
    return { op, key_base64: key.toString("base64"), value_base64: value?.toString("base64"), edit, ...params };
  });
  return {
    method: "POST",
    route: "batch",
    params: { types: true },
    body: JSON.stringify({ operations, session }),
    effect: effectOf(steps),
    decode({ body }) {
      const { results, session } = parse<{ results: WireResult[]; session?: string }>(body);
      if (results.length !== steps.length) throw new Error(`${results.length} results for ${steps.length} operations`);
      if (results[0]?.error && results.every(({ error }) => failsAttempt(error)))
        throw new AtollError(results[0].error);
      return [results, session];
    },
  };
}

export function lookup(scope: Scope, params: Params): Promise<WireLookup> {
  return sendInSession(scope, (token) =>
    withToken(token, {
      method: "GET",
      route: "lookup",
      params,
      effect: "read",
      decode: ({ body }) => parse<WireLookup>(body),
    }),
  );
}

function isRefusal(error: WireResult["error"]): boolean {
  return error?.retry_after !== undefined && !error.may_have_applied;
}

function effectOf(steps: Step[]): Request<unknown>["effect"] {
  if (steps.every(({ op }) => op === "get")) return "read";
  const isIdempotent = ({ op, params }: Step): boolean => op === "get" || op === "touch" || !!params.request_id;
  return steps.every(isIdempotent) ? "idempotent" : "write";
}

function withToken<R>(token: string | undefined, request: Routed<R>): InSession<R> {
  return {
    ...request,
    headers: { ...request.headers, "atoll-session": token ?? [] },
    decode: (reply) => [request.decode(reply), reply.header("atoll-session")],
  };
}

async function sendInSession<R>(scope: Scope, build: (token?: string) => InSession<R>): Promise<R> {
  const { session } = scope;
  if (!session) return (await send(scope, build()))[0];
  return inTurn(session, scope.deadline, async () => {
    const [result, token] = await send(scope, build(session.token));
    session.token = token ?? session.token;
    return result;
  });
}

/** Converts the response of a single route to what a batch would return. */
function decodeOne(op: Step["op"], { status, header, body }: Reply): WireResult {
  if (op === "add") return { sum: String(BigInt(body.toString())) };
  if (op === "edit") return { edit: parse(body) };
  const result = { context: header("atoll-context"), version: header("etag")?.match(/\d+/)?.[0] };
  if (!result.context) throw new Error("the response has no Atoll-Context header; check the URL and any proxy");
  if (op === "set" || op === "delete") return { ...result, siblings: Number(header("atoll-siblings") ?? 0) };
  if (status !== 200) return { ...result, values: parse<WireResult>(body).values ?? [] };
  if (header("atoll-type")) return { ...result, values: [parse(body)] };
  return {
    ...result,
    values: [{ body, flags: Number(header("atoll-flags") ?? 0), expires_at: header("atoll-expires-at") }],
  };
}
