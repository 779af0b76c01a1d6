// Writes dist/, which the binary includes. With --check, fails if dist/ is outdated instead.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const { outputFiles, metafile } = buildSync({
  entryPoints: ["src/app.tsx", "src/app.css"],
  outdir: "dist",
  target: ["chrome123", "firefox124", "safari17.5"],
  format: "esm",
  bundle: true,
  minify: true,
  metafile: true,
  write: false,
});
const libraries = new Set(
  Object.keys(metafile.inputs).flatMap((path) => path.match(/(?<=^node_modules\/)(?:@[^/]+\/)?[^/]+/) ?? []),
);
const licenses = [...libraries]
  .sort()
  .map((name) => `# ${name}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}`);

mkdirSync("dist", { recursive: true });
for (const { path, text } of [...outputFiles, { path: "dist/licenses.txt", text: licenses.join("\n") }]) {
  if (!process.argv.includes("--check")) {
    writeFileSync(path, text);
  } else if (readFileSync(path, "utf8") !== text) {
    console.error(`${path} is outdated; run \`npm run build\` and commit it`);
    process.exitCode = 1;
  }
}
