// Retries, hedges and the choice of a gateway. bindings/go/failover.go has the same rules.
//
// Invariant: a write that is not idempotent is sent again only if its previous attempt is known to have had no effect.

import type { Deadline } from "./deadline.js";
import { type AtollError, invalid, unknownOutcome } from "./errors.js";
import type { Attempt, Gateway, Request } from "./gateway.js";
import { parse } from "./wire.js";

/** After this much silence, a gateway is probed before it gets a write, which could not fail over. */
const SILENCE_MS = 1000;

/** The next gateway is also asked after this share of the time, so at most five attempts are in flight. */
const HEDGE_SHARE = 0.2;

/** A write waits this share of its time for probes. If none is answered, the network is taken to be slow. */
const PROBE_SHARE = 0.2;

/** Calls share a probe, so it has a time limit of its own. */
const PROBE_MS_MAX = 10_000;

const BACKOFF_MS_MIN = 50;
const BACKOFF_MS_MAX = 1000;

export class Failover {
  readonly #gateways: Gateway[];
  readonly #probes = new Map<Gateway, { ended: Promise<void>; cancel(): void }>();
  #current: Gateway;
  #isClosed = false;

  constructor(gateways: Gateway[]) {
    if (!gateways[0])
      throw invalid('no gateway is given; pass `gateways`, or set ATOLL_HTTP_ALL: eval "$(atoll dev env)"');
    this.#gateways = gateways;
    this.#current = gateways[0];
  }

  settings(keyspace: string, deadline: Deadline): Promise<{ conflict: string }> {
    return this.send(settingsOf(keyspace), deadline);
  }

  async send<R>(request: Request<R>, deadline: Deadline): Promise<R> {
    const { effect, waitMs = 0 } = request;
    const hedgeMs = effect === "write" ? Infinity : waitMs + (deadline.leftMs - waitMs) * HEDGE_SHARE;
    const running = new Map<Gateway, Attempt<R>>();
    const outdated = new Set<Gateway>();
    let [next, dueAt, failures, mayHaveApplied] = [this.#current, 0, 0, false];
    let last: AtollError | undefined;
    try {
      while (deadline.leftMs > 0 && !this.#isClosed) {
        if (performance.now() >= dueAt) {
          if (effect === "write") next = await this.#responsive(request.keyspace, deadline);
          if (deadline.leftMs === 0 || this.#isClosed) break;
          if (!running.has(next)) running.set(next, next.attempt(request, deadline.leftMs - waitMs));
          [next, dueAt] = [this.#after(next), performance.now() + hedgeMs];
        }
        const outcomes = Array.from(running.values(), (attempt) => attempt.outcome);
        const outcome = await deadline.race(outcomes, dueAt - performance.now());
        if (!outcome) continue;
        const { gateway } = outcome;
        running.delete(gateway);
        if ("value" in outcome) {
          this.#answered(gateway, running.keys());
          return outcome.value;
        }
        last = outcome.error;
        mayHaveApplied ||= last.mayHaveApplied;
        // During an upgrade, another gateway may have the route.
        const mayBeElsewhere = last.code === "route-not-found" && outdated.add(gateway).size < this.#gateways.length;
        if (last.retryAfterMs === undefined && !mayBeElsewhere) {
          if (outdated.has(gateway)) this.#failed(gateway);
          else this.#answered(gateway, running.keys());
          break;
        }
        // A rate limit applies to the client, and is no reason to leave the gateway.
        if (last.status === 429) next = gateway;
        else this.#failed(gateway);
        const pauseMs = this.#pauseMs(last, ++failures);
        if (running.size === 0 && (pauseMs >= deadline.leftMs || (mayHaveApplied && effect === "write"))) break;
        dueAt = performance.now() + pauseMs;
      }
      // These may be frozen, so the next write probes them.
      for (const gateway of running.keys()) gateway.answeredAt = -Infinity;
    } finally {
      for (const attempt of running.values()) if (attempt.cancel() && effect !== "read") mayHaveApplied = true;
    }
    const error = this.#isClosed ? invalid("the client is closed") : deadline.error(last);
    throw mayHaveApplied ? unknownOutcome(error) : error;
  }

  close(): void {
    this.#isClosed = true;
    this.#endProbes();
    for (const gateway of this.#gateways) gateway.close();
  }

  /** Chooses the gateway for a write. After a silence, it probes one after the other until any answers. */
  async #responsive(keyspace: string, deadline: Deadline): Promise<Gateway> {
    let [next, unasked] = [this.#current, this.#gateways.length];
    if (unasked === 1) return next;
    // Without time for two round trips, the probes serve only later writes.
    const end = performance.now() + (2 * next.probeMs < deadline.leftMs ? deadline.leftMs * PROBE_SHARE : 0);
    while (performance.now() - this.#current.answeredAt > SILENCE_MS && deadline.leftMs > 0 && !this.#isClosed) {
      if (unasked > 0) {
        this.#probe(next, keyspace);
        [next, unasked] = [this.#after(next), unasked - 1];
      } else if (this.#probes.size === 0 || performance.now() >= end) break;
      const probes = Array.from(this.#probes.values(), ({ ended }) => ended);
      await deadline.race(probes, (end - performance.now()) / (unasked + 1));
    }
    return this.#current;
  }

  /** Starts a probe, unless one is running. Its result changes the choice of a gateway, and fails no call. */
  #probe(gateway: Gateway, keyspace: string): void {
    if (this.#probes.has(gateway)) return;
    const startedAt = performance.now();
    const { outcome, cancel } = gateway.attempt({ ...settingsOf(keyspace), isBackground: true }, PROBE_MS_MAX);
    const timer = setTimeout(cancel, PROBE_MS_MAX).unref();
    const ended: Promise<void> = outcome.then((result) => {
      clearTimeout(timer);
      if (this.#probes.get(gateway)?.ended !== ended) return;
      this.#probes.delete(gateway);
      if ("error" in result && result.error.retryAfterMs !== undefined && result.error.status !== 429) {
        this.#failed(gateway);
        return;
      }
      gateway.probeMs = performance.now() - startedAt;
      this.#answered(gateway, []);
      this.#endProbes();
    });
    this.#probes.set(gateway, { ended, cancel });
  }

  #endProbes(): void {
    for (const probe of this.#probes.values()) probe.cancel();
    this.#probes.clear();
  }

  #after(gateway: Gateway): Gateway {
    return this.#gateways[(this.#gateways.indexOf(gateway) + 1) % this.#gateways.length] ?? gateway;
  }

  #answered(gateway: Gateway, overtaken: Iterable<Gateway>): void {
    for (const slower of overtaken) slower.answeredAt = -Infinity;
    gateway.answeredAt = performance.now();
    if (gateway.answeredAt - this.#current.answeredAt > SILENCE_MS) this.#current = gateway;
  }

  #failed(gateway: Gateway): void {
    gateway.answeredAt = -Infinity;
    if (this.#current === gateway) this.#current = this.#after(gateway);
  }

  /** Pauses after a refusal for load, and whenever every gateway has had its turn. */
  #pauseMs(error: AtollError, failures: number): number {
    const rounds = failures / this.#gateways.length;
    if (error.status !== 429 && error.code !== "overloaded" && !Number.isInteger(rounds)) return 0;
    const backoffMs = Math.min(BACKOFF_MS_MIN * 2 ** rounds, BACKOFF_MS_MAX);
    return (error.retryAfterMs ?? 0) + (backoffMs * (1 + Math.random())) / 2;
  }
}

function settingsOf(keyspace: string): Request<{ conflict: string }> {
  return { method: "GET", keyspace, route: "", effect: "read", decode: ({ body }) => parse(body) };
}
