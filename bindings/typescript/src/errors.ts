// Errors, and how the gateway's problem details map to them.

/** Problem details (RFC 9457), as the gateway sends them. */
export interface Problem {
  code: string;
  detail: string;
  status?: number;
  may_have_applied?: boolean;
  retry_after?: number;
  version?: string;
  operation?: number;
}

export const UNKNOWN_DETAIL = "the write may or may not have been applied; read the key before you repeat it";

/** A failed call. */
export class AtollError extends Error {
  override name = "AtollError";
  /** A code of the HTTP API, or `unreachable`, `bad-response`, `aborted`, `codec`, `conflict` or `batch`. */
  readonly code: string;
  /** The HTTP status, if a gateway answered. */
  readonly status: number | undefined;
  /** Whether a write may have been applied, or may still be. */
  readonly mayHaveApplied: boolean;
  /** How long to wait before another attempt; undefined if a retry does not help. */
  readonly retryAfterMs: number | undefined;
  /** With `condition-failed`: the current version, or null if the key has no value. */
  readonly version: bigint | null;
  /** After an atomic batch: the index of the operation that has failed, if the error is that of one. */
  readonly operation: number | undefined;
  /** After `transact`: the key whose condition, bound or limit has failed. */
  key: Buffer | undefined;
  /** The keyspace of that key. */
  keyspace: string | undefined;

  constructor(problem: Problem, cause?: unknown) {
    super(problem.detail, cause === undefined ? {} : { cause });
    this.code = problem.code;
    this.status = problem.status;
    this.mayHaveApplied = problem.may_have_applied ?? false;
    this.retryAfterMs = problem.retry_after === undefined ? undefined : problem.retry_after * 1000;
    this.version = problem.version ? BigInt(problem.version) : null;
    this.operation = problem.operation;
  }

  /** For `JSON.stringify`, which refuses a bigint: versions and sums become decimal text. */
  toJSON(): Record<string, unknown> {
    const exact = (_name: string, value: unknown): unknown => (typeof value === "bigint" ? String(value) : value);
    return JSON.parse(JSON.stringify({ ...this, message: this.message }, exact));
  }
}

/** Some operations of a batch failed. The others were executed. */
export class BatchError<R = unknown> extends AtollError {
  override name = "BatchError";
  /** The result or error of each operation, in their order. */
  readonly results: (R | AtollError)[];

  constructor(problem: Problem, results: (R | AtollError)[]) {
    super(problem);
    this.results = results;
  }
}

export function invalid(detail: string): AtollError {
  return new AtollError({ code: "invalid-request", detail });
}

export function unknownOutcome(cause: AtollError): AtollError {
  if (cause.code === "outcome-unknown") return cause;
  const detail = `${UNKNOWN_DETAIL}: ${cause.message}`;
  return new AtollError({ code: "outcome-unknown", detail, may_have_applied: true }, cause);
}

export function hasCode(error: unknown, ...codes: string[]): error is AtollError {
  return error instanceof AtollError && codes.includes(error.code);
}
