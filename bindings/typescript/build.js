// Compiles the package twice. Every program gets one copy of each class, whether it uses `require`, `import` or both:
// - Node loads dist/commonjs, because Jest cannot `require` an ES module by default.
// - Bundlers load the ES modules in dist, because `require("node:http")` fails in a bundle that is an ES module.

import { execSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";

rmSync("dist", { recursive: true, force: true });
execSync("tsc --declaration false", { stdio: "inherit" });
execSync("tsc --project tsconfig.commonjs.json", { stdio: "inherit" });
writeFileSync("dist/commonjs/package.json", '{ "type": "commonjs" }\n');
