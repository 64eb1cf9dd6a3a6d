// One attempt at one gateway. It uses `node:http`, because `fetch` takes no CA and cannot tell whether a request was sent.

import http from "node:http";
import https from "node:https";
import type { SecureContextOptions } from "node:tls";
import { AtollError, invalid, type Problem } from "./errors.js";
import { type AttemptHook, observe } from "./hook.js";
import { Pool } from "./pool.js";
import { duration, type Params, parse, percentEncode, queryOf } from "./wire.js";

/** The gateway's share of the remaining time. The rest lets its error arrive. */
const GATEWAY_SHARE = 0.9;

/** With TLS 1.3, these alerts arrive after the request has left. The server has ended the handshake and read nothing. */
const CERTIFICATE_REFUSED = /alert (\w+ certificate|certificate \w+|unknown ca|decrypt error|access denied)/;

export interface Request<R> {
  /** The name that the hook sees. The process may exit before the reply to a `probe`. */
  operation: string;
  method: string;
  keyspace: string;
  /** Empty for the keyspace's settings. */
  route: string;
  params?: Params;
  headers?: Record<string, string | string[]>;
  body?: Buffer | string;
  /** An idempotent write has the same effect however often it is applied. */
  effect: "read" | "idempotent" | "write";
  /** It may take long on a healthy gateway, and is hedged early only at a silent one. */
  isSlow?: boolean;
  /** How long a long poll may wait. */
  waitMs?: number;
  traceparent?: string;
  /** Shared by the polls of one feed. */
  feed?: FeedRoute;
  parts?: Parts<R>;
  /** Whether an error is the stored result of the request's ID, and so the result of every attempt. */
  isResult?(error: AtollError): boolean;
  /** Converts a success. It may throw an `AtollError` to fail the attempt. */
  decode(reply: Reply): R;
}

/** Where a feed's cursor is valid. At a local level, that is only in one datacenter. */
export interface FeedRoute {
  accepting?: Gateway;
  refusing: Set<Gateway>;
}

/** The rules for a result whose operations succeed or fail separately. */
export interface Parts<R> {
  /** The error of the operations that the gateway has not started because it is stopping, if there are any. */
  stopping(result: R): AtollError | undefined;
  /** Whether the result of another attempt could complete it. */
  isIncomplete(result: R): boolean;
  merge(first: R, later: R): R;
  /** Reports its failed writes as unknown, because an attempt without a result may have applied them. */
  doubt(result: R): R;
}

export interface GatewayOptions {
  password: string | undefined;
  tls: SecureContextOptions;
  onAttempt: AttemptHook | undefined;
}

export interface Reply {
  status: number;
  body: Buffer;
  header(name: string): string | undefined;
}

export type Outcome<R> = { gateway: Gateway } & ({ value: R } | { error: AtollError });

export interface Sending<R> {
  outcome: Promise<Outcome<R>>;
  /** Ends the attempt, and returns whether the request may have been sent. */
  cancel(): boolean;
}

export class Gateway {
  /** The time of its latest answer, unless it has failed since. */
  answeredAt = -Infinity;
  /** The round trip of the latest probe that it answered. */
  probeMs = 0;
  /** How many probes for a return to it have succeeded since its latest failure. */
  stableProbes = 0;
  /** Without any credentials or query. */
  readonly url: string;
  readonly #url: URL;
  readonly #pool: Pool;
  readonly #login: Record<string, string>;
  readonly #onAttempt: AttemptHook | undefined;
  /** Its refusal of the client's certificate, unless it has answered since. */
  #refusal: AtollError | undefined;

  constructor(url: string, { password, tls, onAttempt }: GatewayOptions) {
    if (!/^https?:\/\//.test(url) || !URL.canParse(url))
      throw invalid(`gateway \`${url}\` must be an http:// or https:// URL`);
    this.#url = new URL(url);
    this.url = this.#url.origin + this.#url.pathname.replace(/\/$/, "");
    this.#pool = new Pool(this.#url, tls);
    this.#login = password ? { authorization: `Bearer ${password}` } : {};
    this.#onAttempt = onAttempt;
  }

  /** Starts attempt `number` of a request. */
  send<R>(request: Request<R>, number: number, timeoutMs: number): Sending<R> {
    const { operation, keyspace, effect } = request;
    // A write could miss the alert, and have an unknown outcome. The probe before it shows whether the refusal holds.
    if (effect === "write" && this.#refusal)
      return { outcome: Promise.resolve({ gateway: this, error: this.#refusal }), cancel: () => false };
    const { outgoing, wasSent } = this.#open(request, this.#path(request, timeoutMs));
    const attempt = { operation, keyspace, gateway: this.url, number, traceparent: request.traceparent };
    const [traceparent, end] = observe(this.#onAttempt, attempt);
    if (traceparent) outgoing.setHeader("traceparent", traceparent);
    let status: number | undefined;
    let isCancelled = false;
    const receive = async (): Promise<Outcome<R>> => {
      try {
        const reply = await exchange(outgoing, request.body);
        status = reply.status;
        this.#refusal = undefined;
        // A stopping gateway answers like this, and closes its other connections soon.
        if (reply.header("connection") === "close") this.#pool.closeIdle();
        if (status >= 300) this.#check(reply, request);
        return { gateway: this, value: request.decode(reply) };
      } catch (cause) {
        if (cause instanceof AtollError) return { gateway: this, error: cause };
        const code = status !== undefined ? "bad-response" : isCancelled ? "aborted" : "unreachable";
        const detail = `${this.#url.origin}: ${code === "aborted" ? "the attempt was cancelled" : cause}`;
        const isRefused = status === undefined && CERTIFICATE_REFUSED.test(detail);
        const may_have_applied = wasSent() && effect !== "read" && !isRefused;
        const error = new AtollError({ code, detail, retry_after: 0, may_have_applied }, cause);
        if (isRefused) this.#refusal = error;
        return { gateway: this, error };
      }
    };
    const outcome = receive();
    outcome.then((ended) => end({ status, error: "error" in ended ? ended.error : undefined }));
    const cancel = (): boolean => {
      isCancelled = true;
      outgoing.destroy();
      return wasSent();
    };
    return { outcome, cancel };
  }

  /** Makes the next write probe it. Unless it has refused with a `status`, its other connections may be dead too. */
  suspect(status?: number): void {
    this.answeredAt = -Infinity;
    this.stableProbes = 0;
    if (status === undefined) this.#pool.renew();
  }

  close(): void {
    this.#pool.close();
  }

  #path({ keyspace, route, params }: Request<unknown>, timeoutMs: number): string {
    const query = queryOf({ ...params, timeout: duration(Math.max(1, timeoutMs * GATEWAY_SHARE)) });
    const base = `${this.#url.pathname.replace(/\/$/, "")}/v1/keyspaces/${percentEncode(keyspace)}`;
    return route ? `${base}/${route}?${query}` : base;
  }

  #open(request: Request<unknown>, path: string): { outgoing: http.ClientRequest; wasSent(): boolean } {
    const isTls = this.#url.protocol === "https:";
    const headers = { ...request.headers, ...this.#login };
    const agent = request.feed ? this.#pool.feeds : this.#pool.calls;
    const outgoing = (isTls ? https : http).request(this.#url, { method: request.method, path, headers, agent });
    let wasSent = false;
    outgoing.once("socket", (socket) => {
      // The pool can still hold a connection whose end it has seen.
      const connected = (): void => {
        wasSent = socket.writable;
      };
      if (socket.pending) socket.once(isTls ? "secureConnect" : "connect", connected);
      else connected();
      if (request.operation === "probe") socket.unref();
    });
    return { outgoing, wasSent: () => wasSent };
  }

  /** Throws the error in a response. A missing key and siblings are results, unless they fail an atomic batch. */
  #check({ status, body, header }: Reply, { effect, route }: Request<unknown>): void {
    if (body.length > 0 && header("content-type") === "application/problem+json") {
      const problem = parse<Problem>(body);
      if (route !== "batch" && (problem.code === "key-not-found" || problem.code === "siblings")) return;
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
