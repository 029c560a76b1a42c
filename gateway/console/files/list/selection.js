// What is selected in a list, and where its keyboard cursor is. Both go by path, because rows come and go.
import { folded } from "../operations/names.js";

/** @typedef {{path: string, name: string}[]} Rows */
/**
 * @typedef {object} Selection
 * @property {Set<string>} paths
 * @property {string} [cursor]
 * @property {string} [anchor] Where a range begins.
 * @property {Set<string>} [base] What was selected before the range, which can also shrink.
 */

/** @type {(selection: Selection, path: string) => Selection} */
export const movedTo = ({ paths }, path) => ({ paths, cursor: path, anchor: path });

/** @type {(path: string) => Selection} */
export const only = (path) => movedTo({ paths: new Set([path]) }, path);

/** @type {(selection: Selection, rows: Rows) => Selection} */
export const replaced = ({ cursor }, rows) => ({
  paths: new Set(rows.map(({ path }) => path)),
  cursor,
  anchor: cursor,
});

/** @param {Selection} selection @param {string} path */
export function toggled(selection, path) {
  const paths = new Set(selection.paths);
  if (!paths.delete(path)) paths.add(path);
  return movedTo({ paths }, path);
}

/** @param {Selection} selection @param {Rows} rows @param {number} index @returns {Selection} */
export function extended({ paths, anchor, base = paths }, rows, index) {
  const found = rows.findIndex(({ path }) => path === anchor);
  const from = found < 0 ? index : found;
  const range = rows.slice(Math.min(from, index), Math.max(from, index) + 1).map(({ path }) => path);
  return { paths: new Set([...base, ...range]), cursor: rows[index].path, anchor: rows[from].path, base };
}

/** The next row whose name begins with what was typed, or -1. Repeating one letter steps through its names. @type {(rows: Rows, from: number, typed: string) => number} */
export const typeAhead = (rows, from, typed) => {
  /** @param {string} text @param {number} start */
  const find = (text, start) => {
    for (let step = 0; step < rows.length; step++) {
      const index = (Math.max(0, start) + step) % rows.length;
      if (folded(rows[index].name).startsWith(folded(text))) return index;
    }
    return -1;
  };
  const found = find(typed, typed.length > 1 ? from : from + 1);
  return found < 0 && new Set(typed).size === 1 ? find(typed[0], from + 1) : found;
};
