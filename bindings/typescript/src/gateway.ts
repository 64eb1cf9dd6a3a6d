// One attempt at one gateway. It uses `node:http`, because `fetch` takes no CA and cannot tell whether a request was sent.

import http from "node:http";
import https from "node:https";
import type { SecureContextOptions } from "node:tls";
import { AtollError, invalid, type Problem } from "./errors.js";
import { duration, type Params, parse, percentEncode, queryOf } from "./wire.js";

/** Below the gateway's 75 s, so that the client closes idle connections first. */
const IDLE_MS = 60_000;

/** A sixteenth of a gateway's default limit. Further requests wait. */
const CONNECTIONS_MAX = 256;

/** The gateway's share of the remaining time. The rest lets its error arrive. */
const GATEWAY_SHARE = 0.9;

export interface Request<R> {
  method: string;
  keyspace: string;
  /** Empty for the keyspace's settings. */
  route: string;
  params?: Params;
  headers?: Record<string, string | string[]>;
  body?: Buffer | string;
  /** An idempotent write has the same effect however often it is applied. */
  effect: "read" | "idempotent" | "write";
  /** How long a long poll may wait. */
  waitMs?: number;
  /** Whether the process may exit before the reply. */
  isBackground?: boolean;
  /** Converts a success. It may throw an `AtollError` to fail the attempt. */
  decode(reply: Reply): R;
}

export interface Reply {
  status: number;
  body: Buffer;
  header(name: string): string | undefined;
}

export type Outcome<R> = { gateway: Gateway } & ({ value: R } | { error: AtollError });

export interface Attempt<R> {
  outcome: Promise<Outcome<R>>;
  /** Ends the attempt, and returns whether the request may have been sent. */
  cancel(): boolean;
}

export class Gateway {
  /** The time of its latest answer, unless it has failed since. */
  answeredAt = -Infinity;
  /** The round trip of the latest probe that it answered. */
  probeMs = 0;
  readonly #url: URL;
  readonly #agent: http.Agent;
  readonly #login: Record<string, string>;

  constructor(url: string, password: string | undefined, tls: SecureContextOptions) {
    if (!/^https?:\/\//.test(url) || !URL.canParse(url))
      throw invalid(`gateway \`${url}\` must be an http:// or https:// URL`);
    this.#url = new URL(url);
    const pool = { keepAlive: true, timeout: IDLE_MS, maxSockets: CONNECTIONS_MAX };
    this.#agent = this.#url.protocol === "https:" ? new https.Agent({ ...tls, ...pool }) : new http.Agent(pool);
    this.#login = password ? { authorization: `Bearer ${password}` } : {};
  }

  attempt<R>(request: Request<R>, timeoutMs: number): Attempt<R> {
    const { method, route, effect } = request;
    const query = queryOf({ ...request.params, timeout: duration(Math.max(1, timeoutMs * GATEWAY_SHARE)) });
    const base = `${this.#url.pathname.replace(/\/$/, "")}/v1/keyspaces/${percentEncode(request.keyspace)}`;
    const path = route ? `${base}/${route}?${query}` : base;
    const isTls = this.#url.protocol === "https:";
    const headers = { ...request.headers, ...this.#login };
    const outgoing = (isTls ? https : http).request(this.#url, { method, path, headers, agent: this.#agent });
    let wasSent = false;
    const connected = (): void => {
      wasSent = true;
    };
    outgoing.once("socket", (socket) =>
      socket.pending ? socket.once(isTls ? "secureConnect" : "connect", connected) : connected(),
    );
    if (request.isBackground) outgoing.once("socket", (socket) => socket.unref());
    const receive = async (): Promise<Outcome<R>> => {
      let code = "unreachable";
      try {
        const reply = await exchange(outgoing, request.body);
        code = "bad-response";
        if (reply.status >= 300) this.#check(reply, effect);
        return { gateway: this, value: request.decode(reply) };
      } catch (cause) {
        if (cause instanceof AtollError) return { gateway: this, error: cause };
        const problem = { code, detail: `${this.#url.origin}: ${cause}`, retry_after: 0 };
        return {
          gateway: this,
          error: new AtollError({ ...problem, may_have_applied: wasSent && effect !== "read" }, cause),
        };
      }
    };
    const cancel = (): boolean => {
      outgoing.destroy();
      return wasSent;
    };
    return { outcome: receive(), cancel };
  }

  close(): void {
    this.#agent.destroy();
  }

  /** Throws the error in a response. A missing key and siblings are results. */
  #check({ status, body, header }: Reply, effect: Request<unknown>["effect"]): void {
    if (body.length > 0 && header("content-type") === "application/problem+json") {
      const problem = parse<Problem>(body);
      if (problem.code === "key-not-found" || problem.code === "siblings") return;
      if (problem.may_have_applied !== undefined) throw new AtollError(problem);
    }
    throw new AtollError({
      code: "bad-response",
      detail: `${this.#url.origin} answered with HTTP ${status} and no details; check the URL and any proxy`,
      status,
      may_have_applied: status >= 500 && effect !== "read",
      retry_after: status >= 500 || status === 408 || status === 429 ? Number(header("retry-after")) || 0 : undefined,
    });
  }
}

async function exchange(outgoing: http.ClientRequest, body: Buffer | string | undefined): Promise<Reply> {
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    outgoing.on("response", resolve).on("error", reject).end(body);
  });
  return {
    status: response.statusCode ?? 0,
    body: Buffer.concat(await response.toArray()),
    header: (name) => response.headers[name]?.toString(),
  };
}
