// Scripted gateways for the unit tests.

import { once } from "node:events";
import { createServer } from "node:http";
import { Client, text } from "atoll";

/** @typedef {(response: import("node:http").ServerResponse) => unknown} Answer */

/** @type {(body: string, headers?: Record<string, string>) => Answer} */
export const ok = (body, headers) => (response) =>
  response.writeHead(200, { "atoll-context": "A", ...headers }).end(body);
/** @type {(status: number, code: string, more?: object) => object} */
const details = (status, code, more) => ({
  status,
  code,
  detail: code,
  may_have_applied: false,
  retry_after: 0,
  ...more,
});
/** @type {(status: number, code: string, more?: object) => Answer} */
export const problem = (status, code, more) => (response) => {
  response.writeHead(status, { "content-type": "application/problem+json" });
  response.end(JSON.stringify(details(status, code, more)));
};
/** The result of a failed operation. @type {(status: number, code: string, more?: object) => object} */
export const failed = (status, code, more) => ({ error: details(status, code, more) });
/** @type {(...results: object[]) => Answer} */
export const batch = (...results) => ok(JSON.stringify({ results }));
export const written = batch({ context: "A" });
/** @type {Answer} */
export const hangUp = (response) => response.destroy();
/** @type {Answer} */
export const silence = () => {};

/**
 * Two gateways, `a` and `b`, which answer probes and otherwise follow the script.
 * @param {import("node:test").TestContext} t
 * @param {Answer[]} script
 */
export async function gateways(t, ...script) {
  /** @type {{ request: import("node:http").IncomingMessage, body: string }[]} */
  const received = [];
  const probes = { asked: "", answer: ok("{}") };
  const server = createServer((request, response) => {
    if (request.url?.endsWith("/k")) {
      probes.asked += request.url[1];
      return probes.answer(response);
    }
    const entry = { request, body: "" };
    received.push(entry);
    request.on("data", (chunk) => {
      entry.body += chunk;
    });
    return request.on("end", () => (script.shift() ?? hangUp)(response));
  });
  await once(server.listen(0, "127.0.0.1", 1024), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const urls = ["a", "b"].map((name) => `http://127.0.0.1:${port}/${name}`);
  /** @type {(options?: import("atoll").ClientOptions) => Client} */
  const connect = (options) => {
    const client = new Client({ gateways: urls, password: "secret", timeoutMs: 30_000, ...options });
    t.after(() => client.close());
    return client;
  };
  const client = connect();
  t.after(() => server.close().closeAllConnections());
  const asked = () => received.map(({ request }) => request.url?.[1]).join("");
  return { client, connect, urls, probes, script, received, asked, keys: client.keyspace("k", { codec: text }) };
}
