// Addresses, credentials and connections.

import { readFileSync } from "node:fs";
import type { SecureContextOptions } from "node:tls";
import type { Codec } from "./codecs.js";
import { invalid } from "./errors.js";
import { Gateway } from "./gateway.js";
import type { AttemptHook } from "./hook.js";
import { Keyspace, type KeyspaceOptions } from "./keyspace.js";
import type { CallOptions } from "./scope.js";
import { Selector } from "./selector.js";
import { refuseUnknown } from "./wire.js";

export interface ClientOptions extends Omit<CallOptions, "signal" | "traceparent"> {
  /** URLs in order of preference. The default is `$ATOLL_HTTP_ALL`, or else `$ATOLL_HTTP`. */
  gateways?: readonly string[];
  /** The default is `$ATOLL_PASSWORD`, unless `tls` has a client certificate. */
  password?: string;
  /** `ca`, `cert` and `key` as PEM. The default CA is `$ATOLL_CA`, which names a file, or else those that Node trusts. */
  tls?: SecureContextOptions;
  /** Sees each attempt, including retries, hedges and probes. */
  onAttempt?: AttemptHook;
}

/** A client of one cluster. It connects on first use; create one and share it. */
export class Client {
  readonly #selector: Selector;
  readonly #defaults: CallOptions;

  constructor({ gateways, password, tls = {}, onAttempt, level, timeoutMs, ...unknown }: ClientOptions = {}) {
    refuseUnknown(unknown);
    const { ATOLL_HTTP_ALL, ATOLL_HTTP, ATOLL_PASSWORD, ATOLL_CA } = process.env;
    const urls = gateways ?? (ATOLL_HTTP_ALL || ATOLL_HTTP)?.match(/[^,\s]+/g) ?? [];
    const hasCertificate = Boolean(tls.cert ?? tls.pfx);
    const secret = (password ?? (hasCertificate ? undefined : ATOLL_PASSWORD))?.trim();
    const ca = tls.ca ?? (ATOLL_CA ? readFileSync(ATOLL_CA) : undefined);
    const options = { password: secret, tls: { ...tls, ca }, onAttempt };
    // One URL may lead to several nodes, so hedges and probes get a second pool of connections to it.
    const listed = urls.length === 1 ? [...urls, ...urls] : urls;
    this.#selector = new Selector(listed.map((url) => new Gateway(url, options)));
    this.#defaults = { level, timeoutMs };
    if (!secret && !hasCertificate) throw invalid("no credentials are given; pass `password`, or set ATOLL_PASSWORD");
  }

  /** Returns a handle for a keyspace, without checking that it exists. */
  keyspace<T>(name: string, options: KeyspaceOptions<T> & { codec: Codec<T> }): Keyspace<T>;
  keyspace(name: string, options?: KeyspaceOptions<Uint8Array>): Keyspace<Uint8Array>;
  keyspace<T>(name: string, options: KeyspaceOptions<T> = {}): Keyspace<T> {
    const { level = this.#defaults.level, timeoutMs = this.#defaults.timeoutMs } = options;
    return new Keyspace(this.#selector, name, { ...options, level, timeoutMs });
  }

  /** Closes all connections, which fails the calls in progress. Idle connections do not keep a process alive. */
  close(): void {
    this.#selector.close();
  }
}
