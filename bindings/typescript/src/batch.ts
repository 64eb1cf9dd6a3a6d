// The batch request, and how the results of its attempts combine.

import { AtollError, type Problem, UNKNOWN_DETAIL } from "./errors.js";
import type { Parts, Request } from "./gateway.js";
import { effectOf, isRead, type Step } from "./operations.js";
import { parse, type WireResult } from "./wire.js";

type Results = [results: WireResult[], token?: string];

type BatchRequest = Omit<Request<Results>, "keyspace">;

/** How a stopping gateway's error begins. Any other `unavailable` is about replicas. */
const NOT_STARTED = "not started";

/** One operation in a batch. Its error fails the attempt, as on a route of its own. */
export function batchOfOne(step: Step, session: string | undefined): BatchRequest {
  return { ...request([step], session, () => true), operation: step.op };
}

/** One transaction. Its ID makes it safe to repeat, and it has no parts: the results of attempts are never merged. */
export function atomicBatchOf(steps: Step[], session: string | undefined, id: string): BatchRequest {
  return {
    ...request(steps, session, () => true, { atomic: true }),
    headers: { "idempotency-key": id },
    effect: steps.every(isRead) ? "read" : "idempotent",
    isSlow: true,
    // A gateway also names the operation that it finds invalid, which says nothing about other attempts.
    isResult: ({ operation, code }) => operation !== undefined && code !== "invalid-request",
  };
}

/**
 * Sends a batch, and then the operations that a stopping gateway has not started, with the session that it returned.
 * Once there are results, a failure is that of the resent operations, because the others have run.
 */
export async function completeBatch(
  steps: Step[],
  session: string | undefined,
  send: (request: BatchRequest) => Promise<Results>,
): Promise<Results> {
  const [results, token = session] = await send(batchOf(steps, session));
  const rest = resendable(steps, results);
  if (rest.length === 0) return [results, token];
  const resent = rest.map(({ step }) => step);
  const [later, laterToken] = await completeBatch(resent, token, send).catch((error: unknown): Results => {
    if (!(error instanceof AtollError)) throw error;
    // An unknown outcome concerns only writes, so a read keeps its error.
    const failed = { error: problemOf(error) };
    return [rest.map(({ step, earlier }) => (isRead(step) && error.mayHaveApplied ? earlier : failed)), token];
  });
  for (const [position, { index, earlier }] of rest.entries()) {
    const result = later[position] ?? earlier;
    results[index] = earlier.doubted ? doubted(result) : result;
  }
  return [results, laterToken];
}

/** If every operation is refused, the batch counts as one failed attempt, which may be retried. */
function batchOf(steps: Step[], session: string | undefined): BatchRequest {
  return { ...request(steps, session, isRefusal), parts: partsOf(steps, session) };
}

/**
 * The operations that were not started, unless a later one on their key has run.
 * Only a batch that is safe to repeat has doubted results, so those are included.
 */
function resendable(steps: Step[], results: WireResult[]): { index: number; step: Step; earlier: WireResult }[] {
  const rest = [];
  const overtaken = new Set<string>();
  for (const [index, step] of [...steps.entries()].reverse()) {
    const [earlier = {}, key] = [results[index], step.key.toString("latin1")];
    const error = earlier.doubted ?? earlier.error;
    if (isNotStarted(error) && !overtaken.has(key)) rest.push({ index, step, earlier });
    // An invalid operation fails before the batch starts.
    else if (error?.code !== "invalid-request") overtaken.add(key);
  }
  return rest.reverse();
}

function isRefusal(error: Problem): boolean {
  return error.retry_after !== undefined && !error.may_have_applied;
}

function isNotStarted(error: Problem | undefined): boolean {
  return error?.code === "unavailable" && isRefusal(error) && String(error.detail).startsWith(NOT_STARTED);
}

function problemOf({ code, message, status, mayHaveApplied, retryAfterMs }: AtollError): Problem {
  const retry_after = retryAfterMs === undefined ? undefined : retryAfterMs / 1000;
  return { code, detail: message, status, may_have_applied: mayHaveApplied, retry_after };
}

function request(
  steps: Step[],
  session: string | undefined,
  failsAttempt: (error: Problem) => boolean,
  members: { atomic?: true } = {},
): BatchRequest {
  const operations = steps.map(({ op, keyspace, key, value, edit, patch, params }) => {
    const [key_base64, value_base64] = [key.toString("base64"), value?.toString("base64")];
    return { op, keyspace, key_base64, value_base64, edit, patch, ...params };
  });
  return {
    operation: "batch",
    method: "POST",
    route: "batch",
    params: { types: true },
    body: JSON.stringify({ ...members, operations, session }),
    effect: effectOf(steps),
    decode({ body }) {
      const { results, session } = parse<{ results: WireResult[]; session?: string }>(body);
      if (results.length !== steps.length) throw new Error(`${results.length} results for ${steps.length} operations`);
      if (results[0]?.error && results.every(({ error }) => error && failsAttempt(error)))
        throw new AtollError(results[0].error);
      return [results, session];
    },
  };
}

function partsOf(steps: Step[], session: string | undefined): Parts<Results> {
  const writes = steps.map((step) => !isRead(step));
  const isWrite = (index: number): boolean => writes[index] ?? false;
  return {
    stopping([results]) {
      const error = results.find(({ error }) => isNotStarted(error))?.error;
      return error && new AtollError(error);
    },
    // Two tokens cannot be merged, and a session must cover every result that it returns.
    isIncomplete: ([results]) => session === undefined && results.some(({ error }, index) => error && isWrite(index)),
    merge([first], [later]) {
      // A read must see the earlier writes of its key, so it comes from the attempt that alone applied the latest.
      const sources = new Map<string | undefined, WireResult[]>();
      const merged = first.map((result, index) => {
        const [other = result, key] = [later[index], steps[index]?.key.toString("latin1")];
        if (!isWrite(index)) return sources.get(key)?.[index] ?? (result.error ? other : result);
        if (!result.error !== !other.error) sources.set(key, result.error ? later : first);
        return result.error && (!other.error || other.error.may_have_applied) ? other : result;
      });
      return [merged];
    },
    doubt: ([results, token]) => [results.map((result, index) => (isWrite(index) ? doubted(result) : result)), token],
  };
}

function doubted(result: WireResult): WireResult {
  if (!result.error || result.error.may_have_applied) return result;
  const detail = `${UNKNOWN_DETAIL}: ${result.error.detail}`;
  return { error: { code: "outcome-unknown", detail, may_have_applied: true }, doubted: result.error };
}
