// The batch request, and how the results of its attempts combine.

import { AtollError, type Problem, UNKNOWN_DETAIL } from "./errors.js";
import type { Parts, Request } from "./gateway.js";
import { effectOf, isRead, type Step } from "./operations.js";
import { parse, type WireResult } from "./wire.js";

type Results = [results: WireResult[], token?: string];

type BatchRequest = Omit<Request<Results>, "keyspace">;

/** One operation in a batch. Its error fails the attempt, as on a route of its own. */
export function batchOfOne(step: Step, session: string | undefined): BatchRequest {
  return { ...request([step], session, () => true), operation: step.op };
}

/** If every operation is refused, the batch counts as one failed attempt, which may be retried. */
export function batchOf(steps: Step[], session: string | undefined): BatchRequest {
  const isRefusal = (error: Problem): boolean => error.retry_after !== undefined && !error.may_have_applied;
  return { ...request(steps, session, isRefusal), parts: partsOf(steps, session) };
}

/** One transaction. Its ID makes it safe to repeat, and it has no parts: the results of attempts are never merged. */
export function atomicBatchOf(steps: Step[], session: string | undefined, id: string): BatchRequest {
  return {
    ...request(steps, session, () => true, { atomic: true }),
    headers: { "idempotency-key": id },
    effect: steps.every(isRead) ? "read" : "idempotent",
    // A gateway also names the operation that it finds invalid, which says nothing about other attempts.
    isResult: ({ operation, code }) => operation !== undefined && code !== "invalid-request",
  };
}

function request(
  steps: Step[],
  session: string | undefined,
  failsAttempt: (error: Problem) => boolean,
  members: { atomic?: true } = {},
): BatchRequest {
  const operations = steps.map(({ op, key, value, edit, params }) => {
    return { op, key_base64: key.toString("base64"), value_base64: value?.toString("base64"), edit, ...params };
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
  return { error: { code: "outcome-unknown", detail, may_have_applied: true } };
}
