// How lists are shown. The browser remembers it, for all folders.
import { Store } from "../../lib/state.js";
import { COLUMNS } from "./sorting.js";

/** @typedef {import("./sorting.js").Order & {isGrid: boolean}} Preferences */

const STORAGE_KEY = "list-preferences";

/** @returns {Preferences} */
function remembered() {
  try {
    const { column, descending, isGrid } = JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "{}");
    if (Object.hasOwn(COLUMNS, column)) return { column, descending: descending === true, isGrid: isGrid === true };
  } catch {
    // Storage is off, or holds something else.
  }
  return { column: "name", descending: false, isGrid: false };
}

export const preferences = new Store(remembered());

/** @param {Partial<Preferences>} change */
export function prefer(change) {
  preferences.set({ ...preferences.value, ...change });
  try {
    localStorage.setItem(STORAGE_KEY, JSON.stringify(preferences.value));
  } catch {
    // Then it lasts as long as the tab.
  }
}
