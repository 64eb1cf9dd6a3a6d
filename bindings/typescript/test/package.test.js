// How programs load the package.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { test } from "node:test";
import * as imported from "atoll";

/** @type {(...args: string[]) => string} */
const node = (...args) =>
  execFileSync(process.execPath, args, { cwd: import.meta.dirname })
    .toString()
    .trim();

test("require and import give the same classes", () => {
  const required = createRequire(import.meta.url)("atoll");
  assert.ok(required.AtollError && required.BatchError);
  for (const [name, value] of Object.entries(required)) assert.equal(Reflect.get(imported, name), value, name);
});

test("require does not need Node's support for ES modules", () => {
  const flags = ["--no-experimental-require-module"].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
  assert.equal(node(...flags, "-p", 'typeof require("atoll").Client'), "function");
});

test("bundlers get ES modules", () => {
  const program = 'import * as atoll from "atoll"; console.log(typeof atoll.Client, "default" in atoll)';
  assert.equal(node("--conditions=module", "--input-type=module", "-e", program), "function false");
});
