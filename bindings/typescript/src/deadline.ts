// The time limit of one call, with all its requests and retries.

import { AtollError, invalid } from "./errors.js";

/** Node's timers overflow at 2^31 ms. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

export class Deadline {
  readonly #end: number;
  readonly #signal: AbortSignal | undefined;

  constructor(timeoutMs: number, signal?: AbortSignal) {
    if (!(timeoutMs > 0 && timeoutMs <= TIMEOUT_MS_MAX))
      throw invalid(`timeoutMs must be 1 to ${TIMEOUT_MS_MAX}, not ${timeoutMs}`);
    this.#end = performance.now() + timeoutMs;
    this.#signal = signal;
  }

  get leftMs(): number {
    return this.#signal?.aborted ? 0 : Math.max(0, this.#end - performance.now());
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
    let wake = (): void => {};
    const woken = new Promise<undefined>((resolve) => {
      wake = () => resolve(undefined);
    });
    const timer = setTimeout(wake, Math.ceil(Math.max(0, Math.min(ms, this.leftMs))));
    this.#signal?.addEventListener("abort", wake);
    try {
      return await Promise.race([...promises, woken]);
    } finally {
      clearTimeout(timer);
      this.#signal?.removeEventListener("abort", wake);
    }
  }
}
