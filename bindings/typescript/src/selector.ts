// The choice of a gateway. bindings/go/selector.go has the same rules.
//
// Calls start at the current gateway. It changes when it fails, when another one overtakes it, and when an earlier one
// of the list has become stable. Only calls start probes, so an idle client falls silent.

import type { Deadline } from "./deadline.js";
import { type AtollError, invalid } from "./errors.js";
import type { Gateway, Request } from "./gateway.js";
import { parse } from "./wire.js";

/** After this much silence, a gateway is probed before it gets a write, which could not fail over. */
const SILENCE_MS = 1000;

/** A write waits this share of its time for probes. If none is answered, the network is taken to be slow. */
const PROBE_SHARE = 0.2;

/** Writes share a probe, so it has a time limit of its own. */
const PROBE_MS_MAX = 10_000;

/** How often the gateways before the current one are probed, and how long they have to answer. */
const RECHECK_MS = 2000;

/** Calls return to a gateway after this many probes in a row, or 30 s. Its datacenter needs time for missed writes. */
const STABLE_PROBES = 16;

interface Probe {
  /** Resolves to the error, if there is one. */
  ended: Promise<AtollError | undefined>;
  cancel(): void;
}

export class Selector {
  readonly gateways: Gateway[];
  current: Gateway;
  isClosed = false;
  /** The probes that writes wait for. */
  readonly #probes = new Map<Gateway, Probe>();
  /** The preferred gateways that are being probed for a return to them. */
  readonly #watched = new Set<Gateway>();

  constructor(gateways: Gateway[]) {
    if (!gateways[0])
      throw invalid('no gateway is given; pass `gateways`, or set ATOLL_HTTP_ALL: eval "$(atoll dev env)"');
    this.gateways = gateways;
    this.current = gateways[0];
  }

  after(gateway: Gateway): Gateway {
    return this.gateways[(this.gateways.indexOf(gateway) + 1) % this.gateways.length] ?? gateway;
  }

  /** `overtaken` are the gateways that got the request earlier, and have not answered. */
  answered(gateway: Gateway, overtaken: Gateway[]): void {
    gateway.answeredAt = performance.now();
    for (const slower of overtaken) slower.suspect();
    if (overtaken.includes(this.current)) this.current = gateway;
  }

  failed(gateway: Gateway, { status }: AtollError): void {
    gateway.suspect(status);
    if (this.current === gateway) this.current = this.after(gateway);
  }

  /** Chooses the gateway for a write. After a silence, it probes one after the other until any answers. */
  async responsive(keyspace: string, deadline: Deadline): Promise<Gateway> {
    let [next, unasked] = [this.current, this.gateways.length];
    // Without time for two round trips, the probes serve only later writes.
    const end = performance.now() + (2 * next.probeMs < deadline.leftMs ? deadline.leftMs * PROBE_SHARE : 0);
    while (this.#isSilent && deadline.leftMs > 0 && !this.isClosed) {
      if (unasked > 0) {
        this.#probeForWrites(next, keyspace);
        [next, unasked] = [this.after(next), unasked - 1];
      } else if (this.#probes.size === 0 || performance.now() >= end) break;
      const probes = Array.from(this.#probes.values(), ({ ended }) => ended);
      await deadline.race(probes, (end - performance.now()) / (unasked + 1));
    }
    return this.current;
  }

  /** Whether a gateway has just answered another request, or answers a probe within `timeoutMs`. */
  async isAlive(gateway: Gateway, keyspace: string, timeoutMs: number): Promise<boolean> {
    if (performance.now() - gateway.answeredAt < timeoutMs / 2) return true;
    const error = await probe(gateway, keyspace, timeoutMs).ended;
    if (error && (error.status ?? 500) >= 500) return false;
    this.answered(gateway, []);
    return true;
  }

  /** Starts to probe the preferred gateways in the background, if calls have left them. */
  recheck(keyspace: string): void {
    for (const gateway of this.#preferred) {
      if (this.#watched.has(gateway)) continue;
      this.#watched.add(gateway);
      // A keyspace name that cannot be encoded fails the call itself.
      const forget = (): boolean => this.#watched.delete(gateway);
      this.#watch(gateway, keyspace).then(forget, forget);
    }
  }

  close(): void {
    this.isClosed = true;
    this.#endProbes();
    for (const gateway of this.gateways) gateway.close();
  }

  get #isSilent(): boolean {
    return performance.now() - this.current.answeredAt > SILENCE_MS;
  }

  /** The gateways that are listed before the current one's URL. */
  get #preferred(): Gateway[] {
    const position = this.gateways.findIndex(({ url }) => url === this.current.url);
    return this.gateways.slice(0, position);
  }

  /** Probes a gateway until it fails, or is stable and becomes the current one. */
  async #watch(gateway: Gateway, keyspace: string): Promise<void> {
    const isWanted = (): boolean => !this.isClosed && this.#preferred.includes(gateway);
    gateway.stableProbes = 0;
    for (let isUp = true; isUp && isWanted();) {
      const error = await probe(gateway, keyspace, RECHECK_MS).ended;
      // These two refusals concern the client, and every gateway would give them.
      isUp = !error || error.code === "denied" || error.status === 429;
      if (isUp && ++gateway.stableProbes >= STABLE_PROBES && isWanted()) {
        gateway.answeredAt = performance.now();
        this.current = gateway;
        return;
      }
      await new Promise((resolve) => setTimeout(resolve, RECHECK_MS).unref());
    }
  }

  /** Starts a probe, unless one is running. */
  #probeForWrites(gateway: Gateway, keyspace: string): void {
    if (this.#probes.has(gateway)) return;
    const startedAt = performance.now();
    const started = probe(gateway, keyspace, PROBE_MS_MAX);
    this.#probes.set(gateway, started);
    started.ended.then((error) => {
      if (this.#probes.get(gateway) !== started) return;
      this.#probes.delete(gateway);
      if (error && isFailure(error)) return this.failed(gateway, error);
      gateway.answeredAt = performance.now();
      gateway.probeMs = gateway.answeredAt - startedAt;
      if (this.#isSilent) {
        this.current.suspect();
        this.current = gateway;
      }
      this.#endProbes();
    });
  }

  #endProbes(): void {
    for (const { cancel } of this.#probes.values()) cancel();
    this.#probes.clear();
  }
}

export interface Settings {
  conflict: string;
  /** The default TTL. */
  ttl_seconds: number | null;
}

export function settingsOf(keyspace: string): Request<Settings> {
  const decode: Request<Settings>["decode"] = ({ body }) => parse(body);
  return { operation: "settings", method: "GET", keyspace, route: "", effect: "read", decode };
}

function probe(gateway: Gateway, keyspace: string, timeoutMs: number): Probe {
  const { outcome, cancel } = gateway.send({ ...settingsOf(keyspace), operation: "probe" }, 1, timeoutMs);
  const timer = setTimeout(cancel, timeoutMs).unref();
  const ended = outcome.then((result) => {
    clearTimeout(timer);
    return "error" in result ? result.error : undefined;
  });
  return { ended, cancel };
}

/** Other errors, such as a rate limit or a missing grant, show that the gateway works. */
function isFailure(error: AtollError): boolean {
  return error.retryAfterMs !== undefined && error.status !== 429;
}
