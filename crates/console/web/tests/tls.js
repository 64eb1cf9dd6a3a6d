// The console of a gateway with TLS, directly and behind a proxy.

import assert from "node:assert/strict";
import { once } from "node:events";
import { appendFileSync, readFileSync } from "node:fs";
import { createServer, request } from "node:https";
import { join } from "node:path";
import { after, before, it } from "node:test";
import { asVisitor, button, card, cluster, go, shop } from "./fixture.js";

const NODE = "us-3";

/** Browsers resolve all names under localhost to the loopback address. */
const PUBLIC_HOST = "atoll.localhost";

/** Terminates TLS, and forwards each request with its Host header to `upstream`, whose certificate must be from `ca`. */
async function startProxy(upstream, { ca, ...identity }) {
  const server = createServer(identity, (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const forwarded = request(new URL(url, upstream), { method, headers, ca, servername: "localhost" }, (reply) =>
      reply.pipe(outgoing.writeHead(reply.statusCode, reply.headers)),
    );
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server;
}

/** Logs in by a link with these options, and creates `key`. */
const createThrough = (key, linkOptions) =>
  asVisitor(
    async (page) => {
      assert.match(page.url(), /^https:/);
      await page.goto(await cluster.loginLink(...linkOptions));
      await card(page, "Requests").waitFor();
      await go(page, "data", { keyspace: "shop", level: "ALL", key });
      await button(page, "Create").click();
      await page.getByLabel("New value").fill("secure");
      await button(page, "Save").click();
      await page.locator("pre", { hasText: "secure" }).waitFor();
      assert.equal(await shop("get", key, "-o", "raw"), "secure");
    },
    undefined,
    linkOptions,
  );

export function tls() {
  let proxy;
  const urlOf = (host) => `https://${host}:${proxy.address().port}`;

  before(async () => {
    const folder = join(cluster.cwd, ".atoll", "certs");
    await cluster.atoll("cert", "gateway", "localhost", "--ca-dir", folder);
    const [ca, cert, key] = ["ca.crt", "gateway.crt", "gateway.key"].map((name) => join(folder, name));
    appendFileSync(
      join(cluster.cwd, ".atoll", "nodes", NODE, "atoll.toml"),
      `\n[gateway]\ncertificate = '${cert}'\nkey = '${key}'\nconsole_hosts = ['${PUBLIC_HOST}']\n`,
    );
    await cluster.atoll("dev", "stop", NODE);
    await cluster.atoll("dev", "start", NODE);
    const upstream = await cluster.loginLink("--node", NODE);
    proxy = await startProxy(upstream, { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) });
  });

  after(() => proxy?.close().closeAllConnections());

  it("works over TLS", () => createThrough("over-tls", ["--node", NODE]));

  it("works behind a proxy with another host name", () => createThrough("by-proxy", ["--url", urlOf(PUBLIC_HOST)]));

  it("names the setting that a proxy's host name lacks", () =>
    asVisitor(async (page) => {
      await page.goto(`${urlOf("other.localhost")}/console/`);
      await page.getByText("add it to gateway.console_hosts").waitFor();
    }, /other\.localhost/));
}
