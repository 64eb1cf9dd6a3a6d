// An `atoll dev` cluster in a temporary folder, which ends with this process.

import { execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

/**
 * @param {string | undefined} path of the binary
 * @param {string[]} options for `atoll dev`
 */
export async function startCluster(path, ...options) {
  if (!path) throw new Error("pass the path of the atoll binary");
  const binary = resolve(path);
  const cwd = mkdtempSync(join(tmpdir(), "atoll-console-"));
  // The caller's profile must not redirect commands to another cluster.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ATOLL_")));
  const child = spawn(binary, ["dev", ...options], { cwd, env });
  const ended = new Promise((done) => child.on("close", done)).then(() =>
    rmSync(cwd, { recursive: true, force: true }),
  );
  process.on("exit", () => child.kill());
  process.once("SIGTERM", () => process.exit(1));

  let output = "";
  await new Promise((ready, fail) => {
    child.on("error", fail);
    ended.then(() => fail(new Error(`atoll dev ended:\n${output}`)));
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (text) => {
        output += text;
        if (/^ready/m.test(output)) ready(null);
      });
    }
  });

  /** @param {string[]} words */
  async function atoll(...words) {
    const patience = ["dev", "cert"].includes(words[0] ?? "") ? [] : ["--deadline", "30s"];
    return (await promisify(execFile)(binary, [...words, ...patience], { cwd, env })).stdout.trim();
  }

  return {
    atoll,
    /** The working directory of commands. */
    cwd,
    /** The process of each node, as first started. */
    pids: new Map(
      [...output.matchAll(/^(\S+) +\S+ +\S+ +(\d+) +\S+:\d+/gm)].map(([, node, pid]) => [node, Number(pid)]),
    ),
    /** @param {string[]} options for `atoll console` */
    loginLink: (...options) => atoll("console", "--print-url", ...options),
    stop() {
      child.kill();
      return ended;
    },
  };
}
