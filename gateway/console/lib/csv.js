// Reads and writes CSV.
import Papa from "../vendor/papaparse.js";

/** What a spreadsheet would take for a formula, also after spaces and in the full-width forms of East Asia. */
const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;

/** Without a `delimiter` it is guessed. @param {string} text */
export const parseCsv = (text, delimiter = "") => Papa.parse(text, { delimiter, skipEmptyLines: true }).data;

/** Strings stay text in a spreadsheet. The byte order mark makes Excel read UTF-8. @param {(string | number)[][]} rows */
export const csvText = (rows) => `\ufeff${Papa.unparse(rows, { quotes: true, escapeFormulae: FORMULA })}\r\n`;
