// vendor.mjs NODE_MODULES FOLDER: writes what gateway/console/vendor must contain.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const [modules, folder] = process.argv.slice(2);
const read = (path) => readFileSync(join(modules, path), "utf8");

function write(path, text) {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text);
}

const UNCHANGED = {
  "preact.js": "preact/dist/preact.mjs",
  "hooks.js": "preact/hooks/dist/hooks.mjs",
  "htm.js": "htm/dist/htm.mjs",
  "diff.js": "diff/dist/diff.min.js",
  "markdown-it.js": "markdown-it/dist/browser/markdown-it.esm.min.mjs",
  "uplot.js": "uplot/dist/uPlot.esm.js",
  "uplot.css": "uplot/dist/uPlot.min.css",
  // The other build needs the very latest browsers.
  "pdfjs/pdf.js": "pdfjs-dist/legacy/build/pdf.min.mjs",
  "pdfjs/worker.js": "pdfjs-dist/legacy/build/pdf.worker.min.mjs",
  // The image formats of scanners. The Content Security Policy allows no WebAssembly.
  "pdfjs/jbig2_nowasm_fallback.js": "pdfjs-dist/wasm/jbig2_nowasm_fallback.js",
  "pdfjs/openjpeg_nowasm_fallback.js": "pdfjs-dist/wasm/openjpeg_nowasm_fallback.js",
};
for (const [name, source] of Object.entries(UNCHANGED)) write(name, read(source));
// Without them, pages in Chinese, Japanese and Korean are blank. A file fetches those that it names.
for (const name of readdirSync(join(modules, "pdfjs-dist/cmaps")).filter((name) => name.endsWith(".bcmap")))
  write(`pdfjs/cmaps/${name}`, readFileSync(join(modules, "pdfjs-dist/cmaps", name)));
for (const name of ["sha2", "_md", "_u64", "utils"]) write(`hashes/${name}.js`, read(`@noble/hashes/${name}.js`));

// These two expect a bundler.
const papa = read("papaparse/papaparse.min.js");
write("papaparse.js", `const module = {}, exports = {};\n${papa}\nexport default module.exports;\n`);
for (const name of ["index", "ios-gesture", "lazy-measurements", "scroll-classifier", "utils"]) {
  const source = read(`@tanstack/virtual-core/dist/esm/${name}.js`);
  write(`virtual/${name}.js`, source.replaceAll("process.env.NODE_ENV", '"production"'));
}

/** The elements inside of <svg>, each as a tag and its attributes. */
const shapes = (svg) =>
  [...svg.matchAll(/<(\w+) ([^>]*)\/>/g)].map(([, tag, attributes]) => [
    tag,
    Object.fromEntries([...attributes.matchAll(/([\w-]+)="([^"]*)"/g)].map(([, name, value]) => [name, value])),
  ]);
const icons = readFileSync(new URL("icons.txt", import.meta.url), "utf8")
  .match(/^[^#\n].*/gm)
  .map((line) => {
    const [name, theirs = name] = line.split(" ");
    return `"${name}": ${JSON.stringify(shapes(read(`lucide-static/icons/${theirs}.svg`)))},\n`;
  });
write(
  "icons.js",
  `// Icons of Lucide, as chaos/console/icons.txt lists them.\nexport default {\n${icons.join("")}};\n`,
);

const LICENSES = [
  "preact/LICENSE",
  "htm/LICENSE",
  "diff/LICENSE",
  "@tanstack/virtual-core/LICENSE",
  "lucide-static/LICENSE",
  "papaparse/LICENSE",
  "uplot/LICENSE",
  "@noble/hashes/LICENSE",
  // With the packages in its bundle.
  "markdown-it/LICENSE",
  "entities/LICENSE",
  "linkify-it/LICENSE",
  "mdurl/LICENSE",
  "punycode.js/LICENSE-MIT.txt",
  "uc.micro/LICENSE.txt",
  // With the polyfills in its bundle, and its decoders.
  "pdfjs-dist/LICENSE",
  "pdfjs-dist/cmaps/LICENSE",
  "core-js/LICENSE",
  ...["JBIG2", "PDFJS_JBIG2", "OPENJPEG", "PDFJS_OPENJPEG"].map((name) => `pdfjs-dist/wasm/LICENSE_${name}`),
];
write("licenses.txt", LICENSES.map((path) => `==> ${path} <==\n${read(path)}`).join("\n"));
