// The connections to one gateway. Feeds have their own, because a long poll occupies one for seconds.

import http from "node:http";
import https from "node:https";
import type { SecureContextOptions } from "node:tls";

/** Below the gateway's 75 s, so that the client closes idle connections first. */
const IDLE_MS = 60_000;

/** A sixteenth of a gateway's default limit. Further requests wait. Feeds need no limit: each uses one connection. */
const CONNECTIONS_MAX = 256;

/** Renewals are this far apart, so that a series of timeouts does not add a storm of handshakes. */
const RENEW_MS_MIN = 1000;

export class Pool {
  readonly calls: http.Agent;
  readonly feeds: http.Agent;
  #renewedAt = -Infinity;

  constructor(url: URL, tls: SecureContextOptions) {
    const agent = (maxSockets: number): http.Agent => {
      const options = { keepAlive: true, timeout: IDLE_MS, maxSockets };
      return url.protocol === "https:" ? new https.Agent({ ...tls, ...options }) : new http.Agent(options);
    };
    this.calls = agent(CONNECTIONS_MAX);
    this.feeds = agent(Infinity);
  }

  /** Makes the next requests connect again. Behind one URL, that may lead to another node. */
  renew(): void {
    if (performance.now() - this.#renewedAt < RENEW_MS_MIN) return;
    this.#renewedAt = performance.now();
    this.closeIdle();
  }

  /** A write on a connection that the other side is closing has an unknown outcome; a refused connection has none. */
  closeIdle(): void {
    const idle = [this.calls, this.feeds].flatMap((agent) => Object.values(agent.freeSockets).flat());
    for (const socket of idle) socket?.destroy();
  }

  close(): void {
    this.calls.destroy();
    this.feeds.destroy();
  }
}
