// What Markdown and CSV become, also when they are hostile.
import assert from "node:assert/strict";
import { test } from "node:test";
import { csvTable, isNumber } from "../../../gateway/console/files/viewer/csv.js";
import { formatOf } from "../../../gateway/console/files/viewer/formats.js";
import { markdownNodes } from "../../../gateway/console/files/viewer/markdown.js";

/** All elements below these nodes, each with its depth. */
function elements(nodes, depth = 1) {
  return [nodes]
    .flat(Infinity)
    .flatMap((node) => (node?.type ? [{ ...node, depth }, ...elements(node.props.children, depth + 1)] : []));
}
const elementsOf = (text) => elements(markdownNodes(text).nodes);
const tagsOf = (text) => elementsOf(text).map(({ type }) => type);

test("Markdown becomes elements below the page's heading", () => {
  assert.deepEqual(tagsOf("# A\n\n- **b**\n- `c`\n\n---"), ["h2", "ul", "li", "strong", "li", "code", "hr"]);
  assert.equal(elementsOf("| a |\n|--:|\n| 1 |").at(-1).props.class, "align-right");
});

test("HTML and images in Markdown are text", () => {
  assert.deepEqual(tagsOf("<script>a()</script> <img src=a onerror=a()>"), ["p"]);
  assert.deepEqual(tagsOf("![cat](https://a.example/cat.png)"), ["p", "span"]);
});

test("only absolute web and mail addresses are links", () => {
  const linksOf = (url) => elementsOf(`[a](${url})`).flatMap(({ props }) => props.href ?? []);
  for (const url of ["https://a.example/", "mailto:a@a.example"]) assert.deepEqual(linksOf(url), [url]);
  const scripts = ["javascript:a()", "JaVa&#83;cript:a()", "java&#9;script:a()", "data:image/png;base64,AA"];
  for (const url of [...scripts, "blob:a", "ms-word:a", "/content?path=/a/b", "//a.example", "#/users"])
    assert.deepEqual(linksOf(url), [], url);
});

test("the depth and the size of a Markdown document are bounded", () => {
  const deep = elementsOf(`${"*".repeat(10_000)}a${"*".repeat(10_000)}\n\nb`);
  assert(deep.every(({ depth }) => depth <= 33));
  assert.equal(deep.at(-1).depth, 1);
  const long = markdownNodes("- a\n".repeat(200_000));
  assert(long.isCut && elements(long.nodes).length < 40_000);
});

test("a CSV's delimiter is found, also beside decimal commas", () => {
  const table = { header: ["a", "b"], rows: [["1,5", "2,5"]], isCut: false };
  assert.deepEqual(csvTable("a.csv", "a;b\r\n1,5;2,5\r\n"), table);
  assert.deepEqual(csvTable("a.csv", "sep=|\r\na|b\r\n1,5|2,5"), table);
  assert.deepEqual(csvTable("a.tsv", "a\tb\n1,5\t2,5"), table);
});

test("amounts are numbers, and dates are not", () => {
  for (const cell of ["7", "-1.234,50 €", "$1,200.00", "-£3", "1.234.567", "12 %"]) assert(isNumber(cell), cell);
  for (const cell of ["01.12.2026", "2026-12-01", "€", "7 days"]) assert(!isNumber(cell), cell);
});

test("a task list has boxes, and other brackets stay", () => {
  const items = elementsOf("- [x] a\n- [ ] b\n- c [x] d\n- `[x] e`").filter(({ type }) => type !== "ul");
  const texts = items.map(({ props }) => [props.children].flat(Infinity)[0]).filter((text) => typeof text === "string");
  assert.deepEqual(texts, ["☑ a", "☐ b", "c [x] d", "[x] e"]);
});

test("a CSV's table is bounded, and says so", () => {
  for (const text of ["a,b\n".repeat(5000), `${"a,".repeat(5000)}\n`.repeat(200), '"a"b,'.repeat(200_000)]) {
    const { header, rows, isCut } = csvTable("a.csv", text);
    assert(isCut && header.length <= 100 && rows.length <= 1000 && header.length * rows.length <= 20_000);
  }
});

test("HTML is text, and an unknown file may be", () => {
  const formats = ["a.html", "Makefile", "a.MD", "a.xlsx", "a.heic", "a.svg"].map((name) => formatOf(name));
  assert.deepEqual(formats, ["text", "text", "markdown", "none", "none", "image"]);
});
