// The keys of a list. They also work while nothing on the page has the focus, as after opening a folder.
import { useLayoutEffect, useRef } from "preact/hooks";
import { extended, movedTo, replaced, toggled, typeAhead } from "./selection.js";

/** @import { Entry } from "../listing.js" */
/** @import { Selection } from "./selection.js" */
/**
 * @typedef {object} KeyedList
 * @property {HTMLElement | null} element
 * @property {Entry[]} entries
 * @property {Selection} selection
 * @property {number} index Of the cursor, or -1.
 * @property {number} columns
 * @property {number} pageRows
 * @property {(selection: Selection) => void} select
 * @property {() => void} selectAll
 * @property {(index: number) => void} reveal
 * @property {(entry: Entry) => void} open
 * @property {(key: "F2" | "Delete") => void} act
 */

const TYPING_MS = 1000;

/** While no dialog, menu or field takes them. @param {(event: KeyboardEvent, target: HTMLElement) => void} handle */
export function usePageKeys(handle) {
  const latest = useRef(handle);
  latest.current = handle;
  useLayoutEffect(() => {
    /** @param {KeyboardEvent} event */
    const listener = (event) => {
      const { target } = event;
      if (event.defaultPrevented || event.isComposing || !(target instanceof HTMLElement)) return;
      if (!target.isConnected || target.matches("textarea, select, input:not([type=checkbox])")) return;
      if (!document.querySelector("dialog[open], [aria-modal=true]")) latest.current(event, target);
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}

/** @param {string} key @param {KeyedList} list */
function destination(key, { index, columns, pageRows, entries }) {
  const [page, side] = [pageRows * columns, columns > 1 ? 1 : 0];
  const steps = { ArrowUp: -columns, ArrowDown: columns, PageUp: -page, PageDown: page };
  const step = new Map(Object.entries({ ...steps, ArrowLeft: -side, ArrowRight: side })).get(key);
  if (step === undefined) return { Home: 0, End: entries.length - 1 }[key];
  return index < 0 ? 0 : Math.max(0, Math.min(entries.length - 1, index + step));
}

/** @param {() => KeyedList} current */
export function useListKeys(current) {
  const typing = useRef({ text: "", at: 0 });
  usePageKeys((event, target) => {
    const list = current();
    const { element, entries, selection, index, select } = list;
    const { key, shiftKey, timeStamp } = event;
    if (event.altKey || !(element?.contains(target) || target.matches("body, main, .selection *"))) return;
    /** @param {number} to */
    const go = (to, isRange = false) => {
      select(isRange ? extended(selection, entries, to) : movedTo(selection, entries[to].path));
      element?.focus({ preventScroll: true });
      list.reveal(to);
    };
    const typed = timeStamp - typing.current.at < TYPING_MS ? typing.current.text : "";
    typing.current.text = "";
    const to = destination(key, list);
    if (event.ctrlKey || event.metaKey) {
      if (key.toLowerCase() !== "a") return;
      list.selectAll();
    } else if (to !== undefined) go(to, shiftKey);
    else if (key === "Escape") select(replaced(selection, []));
    else if (key === "F2" || key === "Delete") {
      // A key that is held must not delete the next row too.
      if (!event.repeat) list.act(key);
    } else if (key === "Enter" || (key === " " && !typed)) {
      if (index < 0 || target.matches("a, button, input")) return;
      if (event.repeat) return event.preventDefault();
      if (key === "Enter") list.open(entries[index]);
      else select(shiftKey ? extended(selection, entries, index) : toggled(selection, entries[index].path));
    } else if (key.length === 1 && key !== "/") {
      typing.current = { text: typed + key, at: timeStamp };
      const found = typeAhead(entries, index, typed + key);
      if (found >= 0) go(found);
    } else {
      if (key === "Shift") typing.current.text = typed;
      return;
    }
    event.preventDefault();
  });
}
