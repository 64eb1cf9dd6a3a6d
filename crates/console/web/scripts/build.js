// Builds ../dist, which the binary embeds. With --check, fails unless ../dist already matches the sources.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { build } from "esbuild";

const root = join(import.meta.dirname, "..");
const dist = join(root, "../dist");

/** @param {string[]} path */
const read = (...path) => readFileSync(join(...path), "utf8");

/** @param {string[]} inputs */
function notices(inputs) {
  const folders = new Set(inputs.flatMap((path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? []));
  const sections = [...folders].sort().map((folder) => {
    const { name, version, license } = JSON.parse(read(root, folder, "package.json"));
    return `== ${name} ${version} (${license}) ==\n\n${read(root, folder, "LICENSE").replaceAll("\r", "").trim()}\n`;
  });
  return ["The Atoll console includes these npm packages.\n", ...sections].join("\n");
}

const { outputFiles, metafile } = await build({
  absWorkingDir: root,
  entryPoints: [
    { in: "src/main.tsx", out: "app" },
    { in: "src/styles/main.css", out: "app" },
  ],
  outdir: dist,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2023",
  legalComments: "none",
  metafile: true,
  write: false,
});

const files = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
files.set("index.html", read(root, "src/index.html"));
files.set("NOTICES.txt", notices(Object.keys(metafile.inputs)));

if (process.argv.includes("--check")) {
  const found = new Map(readdirSync(dist).map((name) => [name, read(dist, name)]));
  const stale = [...new Set([...files.keys(), ...found.keys()])].filter((name) => files.get(name) !== found.get(name));
  if (stale.length > 0) {
    console.error(`dist differs from its sources (${stale.join(", ")}): run \`npm run build\` in crates/console/web`);
    process.exitCode = 1;
  }
} else {
  mkdirSync(dist, { recursive: true });
  for (const [name, text] of files) writeFileSync(join(dist, name), text);
}
