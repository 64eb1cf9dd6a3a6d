// The requests of one call: they share its keyspace, level, session and deadline.

import { atomicBatchOf, batchOfOne, completeBatch } from "./batch.js";
import type { Deadline } from "./deadline.js";
import { AtollError, hasCode, invalid } from "./errors.js";
import { Flight } from "./failover.js";
import type { Reply, Request } from "./gateway.js";
import { effectOf, isSkipped, requestId, type Step } from "./operations.js";
import { type Selector, type Settings, settingsOf } from "./selector.js";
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
  /** A W3C `traceparent` header, which adds the gateway's work to that trace. An invalid one is not sent. */
  traceparent?: string;
}

export interface Scope {
  selector: Selector;
  keyspace: string;
  level: Level | undefined;
  session: Session | undefined;
  deadline: Deadline;
  traceparent: string | undefined;
}

type Routed<R> = Omit<Request<R>, "keyspace">;

type InSession<R> = Routed<[R, token?: string]>;

/** A gateway accepts a longer session token only in the body of a batch. */
const HEADER_TOKEN_BYTES_MAX = 8000;

/** Enough to be a valid header. The gateway checks the version and the time. */
const UUID = /^[\da-f-]{32,36}$/i;

export function send<R>({ selector, keyspace, level, deadline, traceparent }: Scope, request: Routed<R>): Promise<R> {
  const params = { ...request.params, level };
  return new Flight(selector, { ...request, keyspace, params, traceparent }, deadline).run();
}

export function settings(scope: Scope): Promise<Settings> {
  return send(scope, settingsOf(scope.keyspace));
}

export async function runOne(scope: Scope, step: Step): Promise<WireResult> {
  if (isSkipped(step)) return {};
  const [result = {}] = await inSession(scope, async (token) => {
    if (!needsBatch(step, token)) {
      try {
        return await send(scope, withToken(token, singleRequest(step)));
      } catch (error) {
        // Batches can grow a token beyond `gateway.session_bytes_max`, which limits only the header.
        if (!hasCode(error, "session-too-large")) throw error;
      }
    }
    return send(scope, batchOfOne(step, token));
  });
  return result;
}

export async function runBatch(scope: Scope, steps: Step[]): Promise<WireResult[]> {
  const sent = steps.filter((step) => !isSkipped(step));
  const results = await inSession(scope, (token) => completeBatch(sent, token, (request) => send(scope, request)));
  return steps.map((step) => (isSkipped(step) ? {} : (results.shift() ?? {})));
}

export async function runAtomic(scope: Scope, steps: Step[], id = requestId()): Promise<WireResult[]> {
  if (typeof id !== "string" || !UUID.test(id)) throw invalid(`\`once\` must be the result of requestId(), not ${id}`);
  const operation = steps.findIndex(({ isEmptyEdit }) => isEmptyEdit);
  if (operation >= 0) {
    const detail = `operation ${operation} is not a get, set, delete, addition, patch or check`;
    throw new AtollError({ code: "invalid-request", detail, operation });
  }
  // An older gateway refuses the member, even if it names the batch's own keyspace.
  const sent = steps.map((step) => (step.keyspace === scope.keyspace ? { ...step, keyspace: undefined } : step));
  return inSession(scope, (token) => send(scope, atomicBatchOf(sent, token, id)));
}

export function lookup(scope: Scope, params: Params): Promise<WireLookup> {
  const request: Routed<WireLookup> = {
    operation: "lookup",
    method: "GET",
    route: "lookup",
    params,
    effect: "read",
    decode: ({ body }) => parse(body),
  };
  return inSession(scope, (token) => send(scope, withToken(token, request)));
}

function needsBatch({ op, params }: Step, token = ""): boolean {
  // A proxy repeats a PUT or DELETE whose reply is lost, but not a POST.
  if (op === "set" || op === "delete") return true;
  if (op === "check" || op === "patch") return true;
  // The gateway refuses a condition on other operations, so it must see it.
  if (params.if_version ?? params.if_absent ?? params.if_present) return true;
  // A batch enforces or refuses an ID. The route of `add` may ignore it, and a retry would count twice.
  return params.request_id !== undefined || token.length > HEADER_TOKEN_BYTES_MAX;
}

function singleRequest(step: Step): Routed<WireResult[]> {
  const { op, key, params } = step;
  return {
    operation: op,
    method: op === "get" ? "GET" : "POST",
    route: op === "get" ? "keys" : op,
    params: { ...params, key, types: op === "get" || op === "touch" || undefined },
    body: step.edit && JSON.stringify(step.edit),
    effect: effectOf([step]),
    decode: (reply) => [decodeOne(op, reply)],
  };
}

function withToken<R>(token: string | undefined, request: Omit<Routed<R>, "parts">): InSession<R> {
  return {
    ...request,
    headers: { ...request.headers, "atoll-session": token ?? [] },
    decode: (reply) => [request.decode(reply), reply.header("atoll-session")],
  };
}

/** Calls `exchange` with the session's token, if there is one, and stores the token that it returns. */
async function inSession<R>(scope: Scope, exchange: (token?: string) => Promise<[R, token?: string]>): Promise<R> {
  const { session } = scope;
  if (!session) return (await exchange())[0];
  return inTurn(session, scope.deadline, async () => {
    const [result, token] = await exchange(session.token);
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
  if (status !== 200) return { ...result, values: parse<WireResult>(body).values ?? [] };
  if (header("atoll-type")) return { ...result, values: [parse(body)] };
  return {
    ...result,
    values: [{ body, flags: Number(header("atoll-flags") ?? 0), expires_at: header("atoll-expires-at") }],
  };
}
