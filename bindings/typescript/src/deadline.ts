// The time limit of one call, with all its requests and retries.

import { AtollError, invalid } from "./errors.js";

/** Node's timers overflow at 2^31 ms. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/** The calls that wait for each signal. They share one listener, because Node warns of more than ten. */
const waiting = new WeakMap<AbortSignal, Set<() => void>>();

export class Deadline {
  readonly #end: number;
  readonly #signal: AbortSignal | undefined;

  /** `extraMs` is the time that a long poll may wait. */
  constructor(timeoutMs: number, signal?: AbortSignal, extraMs = 0) {
    if (typeof timeoutMs !== "number")
      throw invalid(`timeoutMs must be a number, not ${JSON.stringify(String(timeoutMs))}; convert it with Number()`);
    if (!(timeoutMs > 0 && timeoutMs <= TIMEOUT_MS_MAX))
      throw invalid(`timeoutMs must be 1 to ${TIMEOUT_MS_MAX}, not ${timeoutMs}`);
    this.#end = performance.now() + Math.min(timeoutMs + extraMs, TIMEOUT_MS_MAX);
    this.#signal = signal;
  }

  get isAborted(): boolean {
    return this.#signal?.aborted ?? false;
  }

  get leftMs(): number {
    return this.isAborted ? 0 : Math.max(0, this.#end - performance.now());
  }

  /** The error of a call that ends now. `last` is the failure of its latest attempt. */
  error(last?: AtollError): AtollError {
    if (this.#signal?.aborted)
      return new AtollError({ code: "aborted", detail: "the call was aborted" }, this.#signal.reason);
    return (
      last ?? new AtollError({ code: "timeout", detail: "the call did not finish within timeoutMs", retry_after: 0 })
    );
  }

  /** Returns the first result, or undefined after `ms` or at the deadline. */
  async race<T>(promises: Iterable<T | Promise<T>>, ms = Infinity): Promise<T | undefined> {
    const { promise: woken, resolve } = Promise.withResolvers<undefined>();
    const wake = (): void => resolve(undefined);
    const timer = setTimeout(wake, Math.ceil(Math.max(0, Math.min(ms, this.leftMs))));
    const forget = this.#signal && onAbort(this.#signal, wake);
    try {
      return await Promise.race([...promises, woken]);
    } finally {
      clearTimeout(timer);
      forget?.();
    }
  }
}

/** Calls `wake` when the signal is aborted, until the returned function is called. */
function onAbort(signal: AbortSignal, wake: () => void): () => void {
  const calls = waiting.get(signal) ?? new Set();
  if (calls.size === 0) signal.addEventListener("abort", wakeAll);
  waiting.set(signal, calls.add(wake));
  return () => {
    calls.delete(wake);
    if (calls.size === 0) signal.removeEventListener("abort", wakeAll);
  };
}

function wakeAll(this: AbortSignal): void {
  for (const wake of waiting.get(this) ?? []) wake();
}
