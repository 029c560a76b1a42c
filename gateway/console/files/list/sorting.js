// The order of a list. Folders come first, whatever the column and the direction.
import { compareNames } from "../../lib/order.js";

/** @import { Entry } from "../listing.js" */
/** @typedef {keyof typeof COLUMNS} Column */
/** @typedef {{column: Column, descending: boolean}} Order */

export const COLUMNS = { name: "Name", size: "Size", modified: "Modified", by: "Saved by" };

/** @type {Record<Column, (one: Entry, other: Entry) => number>} */
const COMPARISONS = {
  name: (one, other) => compareNames(one.name, other.name),
  size: (one, other) => Number(one.info?.size ?? 0) - Number(other.info?.size ?? 0),
  modified: (one, other) => Number(one.info?.updatedUnixMs ?? 0) - Number(other.info?.updatedUnixMs ?? 0),
  by: (one, other) => compareNames(one.info?.ownerName ?? "", other.info?.ownerName ?? ""),
};

/** @type {(entries: Entry[], order: Order) => Entry[]} */
export const sorted = (entries, { column, descending }) =>
  entries.toSorted(
    (one, other) =>
      Number(other.isFolder) - Number(one.isFolder) ||
      COMPARISONS[column](one, other) * (descending ? -1 : 1) ||
      compareNames(one.name, other.name) ||
      compareNames(one.path, other.path),
  );

/** After a click on a column. The largest and the newest come first. @type {(order: Order, column: Column) => Order} */
export const nextOrder = (order, column) => ({
  column,
  descending: column === order.column ? !order.descending : column === "size" || column === "modified",
});
