// The attempts of one request: retries and hedges. bindings/go/failover.go has the same rules.
//
// Invariants:
// - A write that is not idempotent is sent again only if its previous attempt is known to have had no effect.
// - An error says "not applied" only if that holds for every attempt.

import type { Deadline } from "./deadline.js";
import { type AtollError, invalid, unknownOutcome } from "./errors.js";
import type { Gateway, Outcome, Request, Sending } from "./gateway.js";
import type { Selector } from "./selector.js";

/** The next gateway is also asked after this share of the time, so at most five attempts are in flight. */
const HEDGE_SHARE = 0.2;

/** A slow request stays at a gateway that answers probes for this many tenths of its time. Its own connection may be dead. */
const SLOW_STEPS = 5;

/** A batch with failed writes waits this many hedge delays for its other attempts, which may have started one later. */
const MERGE_HEDGES = 2;

const BACKOFF_MS_MIN = 50;
const BACKOFF_MS_MAX = 1000;

/** A rate limit applies to the client, and a build to the index. Neither is a reason to leave the gateway. */
function holdsAtAllGateways({ status, code }: AtollError): boolean {
  return status === 429 || code === "index-building";
}

export class Flight<R> {
  readonly #hedgeMs: number;
  /** In the order of their start. */
  readonly #running = new Map<Gateway, Sending<R>>();
  /** The gateways that cannot serve this request, although others may. */
  readonly #unsuited = new Set<Gateway>();
  #next: Gateway;
  #attempts = 0;
  #failures = 0;
  #last: AtollError | undefined;
  /** Whether an attempt without a result may have been applied. */
  #mayHaveApplied = false;

  constructor(
    private readonly selector: Selector,
    private readonly request: Request<R>,
    private readonly deadline: Deadline,
  ) {
    const { effect, waitMs = 0, feed } = request;
    this.#hedgeMs = effect === "write" ? Infinity : waitMs + (deadline.leftMs - waitMs) * HEDGE_SHARE;
    this.#next = (feed?.refusing.has(selector.current) && feed.accepting) || selector.current;
  }

  /** Tries the gateways until one decides the request. No attempt outlives it. */
  async run(): Promise<R> {
    const { selector, request, deadline } = this;
    selector.recheck(request.keyspace);
    let result: { value: R } | undefined;
    try {
      result = await this.#firstResult();
      if (result) result = { value: await this.#merged(result.value) };
    } finally {
      for (const { cancel } of this.#running.values())
        if (cancel() && request.effect !== "read") this.#mayHaveApplied = true;
    }
    if (result) return this.#mayHaveApplied && request.parts ? request.parts.doubt(result.value) : result.value;
    if (this.#last && request.isResult?.(this.#last)) throw this.#last;
    const error = selector.isClosed ? invalid("the client is closed") : deadline.error(this.#last);
    throw this.#mayHaveApplied ? unknownOutcome(error) : error;
  }

  get #isOver(): boolean {
    return this.deadline.leftMs === 0 || this.selector.isClosed;
  }

  async #firstResult(): Promise<{ value: R } | undefined> {
    const { selector, request, deadline } = this;
    /** The gateway of a slow request's latest attempt, while it may get more time. */
    let watched: { gateway: Gateway; steps: number; isAlive: boolean } | undefined;
    for (let dueAt = 0; !this.#isOver;) {
      if (performance.now() >= dueAt && watched?.isAlive && watched.steps < SLOW_STEPS) {
        const step = { gateway: watched.gateway, steps: watched.steps + 1, isAlive: false };
        selector.isAlive(step.gateway, request.keyspace, this.#hedgeMs / 2).then((isAlive) => {
          step.isAlive = isAlive;
        });
        [watched, dueAt] = [step, performance.now() + this.#hedgeMs / 2];
      } else if (performance.now() >= dueAt) {
        if (request.effect === "write") this.#next = await selector.responsive(request.keyspace, deadline);
        if (this.#isOver) break;
        if (request.isSlow) watched = { gateway: this.#next, steps: 1, isAlive: true };
        this.#start();
        dueAt = performance.now() + this.#hedgeMs / (watched ? 2 : 1);
      }
      const outcome = await this.#outcome(dueAt);
      if (!outcome) continue;
      if ("value" in outcome) {
        if (request.feed) request.feed.accepting = outcome.gateway;
        selector.answered(outcome.gateway, outcome.overtaken);
        const stopping = request.parts?.stopping(outcome.value);
        if (stopping) selector.failed(outcome.gateway, stopping);
        return outcome;
      }
      if (!this.#mayRetry(outcome)) return undefined;
      const pauseMs = this.#pauseMs(outcome.error);
      const isUncertain = this.#mayHaveApplied && request.effect === "write";
      if (this.#running.size === 0 && (pauseMs >= deadline.leftMs || isUncertain)) return undefined;
      [watched, dueAt] = [undefined, performance.now() + pauseMs];
    }
    // These may be frozen, so the next write probes them.
    if (!deadline.isAborted) for (const gateway of this.#running.keys()) gateway.suspect();
    return undefined;
  }

  /** Completes the result of a batch with those of the attempts that are still running. */
  async #merged(first: R): Promise<R> {
    const { parts } = this.request;
    const end = performance.now() + MERGE_HEDGES * this.#hedgeMs;
    let result = first;
    while (this.#running.size > 0 && parts?.isIncomplete(result) && !this.#isOver) {
      const outcome = await this.#outcome(end);
      if (!outcome) break;
      if ("value" in outcome) result = parts.merge(result, outcome.value);
    }
    return result;
  }

  #start(): void {
    const [gateway, timeoutMs] = [this.#next, this.deadline.leftMs - (this.request.waitMs ?? 0)];
    if (!this.#running.has(gateway))
      this.#running.set(gateway, gateway.send(this.request, ++this.#attempts, timeoutMs));
    this.#next = this.selector.after(gateway);
  }

  /** Waits for an attempt to end, at most until `end`. */
  async #outcome(end: number): Promise<(Outcome<R> & { overtaken: Gateway[] }) | undefined> {
    const outcomes = Array.from(this.#running.values(), ({ outcome }) => outcome);
    const outcome = await this.deadline.race(outcomes, end - performance.now());
    if (!outcome) return undefined;
    const asked = [...this.#running.keys()];
    this.#running.delete(outcome.gateway);
    if ("error" in outcome) this.#mayHaveApplied ||= outcome.error.mayHaveApplied;
    return { ...outcome, overtaken: asked.slice(0, asked.indexOf(outcome.gateway)) };
  }

  /** Records a failed attempt, and returns whether another one may succeed. */
  #mayRetry({ gateway, error, overtaken }: { gateway: Gateway; error: AtollError; overtaken: Gateway[] }): boolean {
    const { selector } = this;
    const hasOthers = (): boolean => this.#unsuited.add(gateway).size < selector.gateways.length;
    if (error.code === "cursor-not-local") {
      // The gateway still suits other calls. While any other may accept the cursor, the feed has only an outage.
      this.request.feed?.refusing.add(gateway);
      if (hasOthers()) return true;
    }
    this.#last = error;
    if (error.code === "route-not-found") {
      // During an upgrade, another gateway may have the feature.
      selector.failed(gateway, error);
      return hasOthers();
    }
    if (error.retryAfterMs === undefined) {
      selector.answered(gateway, overtaken);
      return false;
    }
    if (holdsAtAllGateways(error)) this.#next = gateway;
    else selector.failed(gateway, error);
    return true;
  }

  /** Pauses after a refusal for load, and whenever every gateway has had its turn. */
  #pauseMs(error: AtollError): number {
    const rounds = ++this.#failures / this.selector.gateways.length;
    if (!holdsAtAllGateways(error) && error.code !== "overloaded" && !Number.isInteger(rounds)) return 0;
    const backoffMs = Math.min(BACKOFF_MS_MIN * 2 ** rounds, BACKOFF_MS_MAX);
    return (error.retryAfterMs ?? 0) + (backoffMs * (1 + Math.random())) / 2;
  }
}
