// What an application sees of each attempt, for traces, metrics and logs.

import type { AtollError } from "./errors.js";

/** One request to one gateway. */
export interface Attempt {
  /**
   * `get`, `set`, `delete`, `touch`, `add`, `edit`, `patch`, `check`, `lookup`, `batch`, `scan`, `query`, `changes`,
   * `settings` or `probe`.
   */
  readonly operation: string;
  readonly keyspace: string;
  /** The gateway's URL. */
  readonly gateway: string;
  /** Counts from 1. Retries and hedges of a request have higher numbers. */
  readonly number: number;
  /** The W3C header to send: at first the call's. The hook may replace it. An invalid one is not sent. */
  traceparent: string | undefined;
}

export interface AttemptResult {
  /** The HTTP status, if there was a response. */
  readonly status: number | undefined;
  /** Undefined after a success. The code is `aborted` if the client stopped waiting for this attempt. */
  readonly error: AtollError | undefined;
}

/** Called before each attempt. If it returns a function, that is called once when the attempt ends. */
// biome-ignore lint/suspicious/noConfusingVoidType: a hook without a return statement must be accepted.
export type AttemptHook = (attempt: Attempt) => ((result: AttemptResult) => void) | void;

const TRACEPARENT = /^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}(-[!-~]*)?$/;

/** Reports the start of an attempt. Returns the header to send, and the function that reports the end. */
export function observe(
  hook: AttemptHook | undefined,
  attempt: Attempt,
): [traceparent: string | undefined, end: (result: AttemptResult) => void] {
  const end = guarded(() => hook?.(attempt));
  const traceparent = TRACEPARENT.test(attempt.traceparent ?? "") ? attempt.traceparent : undefined;
  return [traceparent, (result) => guarded(() => typeof end === "function" && end(result))];
}

/** An exception of the hook must not hide the outcome of a write. */
function guarded<R>(call: () => R): R | undefined {
  try {
    return call();
  } catch (cause) {
    process.emitWarning(`onAttempt threw ${cause}`, "AtollWarning");
    return undefined;
  }
}
