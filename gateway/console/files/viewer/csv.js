// CSV as a table whose first row is its header. Cells are text, also formulas.
import { h } from "preact";
import { useMemo } from "preact/hooks";
import { parseCsv } from "../../lib/csv.js";
import { extensionOf } from "../../lib/kinds.js";

const MAX_CHARACTERS = 256 << 10;
const MAX_ROWS = 1000;
const MAX_COLUMNS = 100;
const MAX_CELLS = 20_000;
const NUMBER = /^[-+]?\p{Sc}?[\d.,'\s]*\d\s?[%\p{Sc}]?$/u;
const DATE = /^\d\d?\.\d\d?\./;

/** An empty cell fits a column of numbers. @param {string} cell */
export const isNumber = (cell) => !cell || (cell.length < 32 && NUMBER.test(cell) && !DATE.test(cell));

/** All rows have the same length. @param {string} name @param {string} text */
export function csvTable(name, text) {
  const isLong = text.length > MAX_CHARACTERS;
  // Excel names the delimiter in a line of its own.
  const [hint = "", stated] = text.match(/^sep=([^"\r\n])\r?\n/) ?? [];
  const delimiter = stated ?? (extensionOf(name) === "tsv" ? "\t" : "");
  const all = /** @type {string[][]} */ (parseCsv(text.slice(hint.length, MAX_CHARACTERS), delimiter));
  if (isLong && all.length > 1) all.pop();
  const widest = Math.max(1, ...all.slice(0, MAX_ROWS + 1).map((row) => row.length));
  const width = Math.min(widest, MAX_COLUMNS);
  const [header = [], ...rows] = all
    .slice(0, 1 + Math.min(MAX_ROWS, Math.floor(MAX_CELLS / width)))
    .map((row) => Array.from({ length: width }, (_, column) => row[column] ?? ""));
  return { header, rows, isCut: isLong || widest > width || all.length > rows.length + 1 };
}

/** @param {{name: string, text: string}} props */
export function Csv({ name, text }) {
  return useMemo(() => {
    const { header, rows, isCut } = csvTable(name, text);
    const classes = header.map((_, column) => (rows.every((row) => isNumber(row[column])) ? "number" : undefined));
    /** @type {(tag: string, cells: string[]) => import("preact").ComponentChild} */
    const line = (tag, cells) =>
      h(
        "tr",
        null,
        cells.map((cell, column) => h(cell ? tag : "td", { class: classes[column] }, cell)),
      );
    const note = `These are the first ${rows.length.toLocaleString("en")} rows and ${header.length} columns. Download the file to see all.`;
    const body = rows.map((row) => line("td", row));
    return [
      isCut && h("p", { class: "document-note" }, note),
      h("table", { class: "csv" }, h("thead", null, line("th", header)), h("tbody", null, body)),
    ];
  }, [name, text]);
}
