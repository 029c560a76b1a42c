// A list or grid of files and folders that can be selected, opened and acted on. The list itself holds the focus, because a
// row that is scrolled out of sight ceases to exist.
import { h } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { count, plural, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { parentOf } from "../../lib/route.js";
import { useStore } from "../../lib/state.js";
import { contextMenu, openMenu } from "../../ui/menu.js";
import { move, remove, rename } from "../actions.js";
import { startDrag } from "./dragging.js";
import { firstVisible, reveal, useGeometry } from "./geometry.js";
import { useListKeys } from "./keys.js";
import { entryItems, mayMove, selectionBar } from "./menus.js";
import { useOpening } from "./opening.js";
import { preferences } from "./preferences.js";
import { CURSOR_ID, columnTitles, Rows } from "./rows.js";
import { extended, movedTo, only, replaced, toggled } from "./selection.js";
import { sorted } from "./sorting.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { Entry } from "../listing.js" */
/** @import { Selection } from "./selection.js" */
/**
 * @typedef {object} ListProps
 * @property {import("../../lib/route.js").Route} route Its path is the folder in or below which all entries are.
 * @property {Entry[]} entries At least one.
 * @property {dfs.Rights} rights
 * @property {"whole" | "loading" | "page"} extent A page keeps its order.
 * @property {(entry: Entry) => Children} [marksOf]
 * @property {(entry: Entry) => Children} [noteOf]
 * @property {string} [sought] It is highlighted in names.
 */

/** @param {Entry[]} entries @param {boolean} isLoading */
function useSelection(entries, isLoading) {
  const [selection, select] = useState(/** @type {Selection} */ ({ paths: new Set() }));
  const chosen = useMemo(() => entries.filter(({ path }) => selection.paths.has(path)), [entries, selection.paths]);
  // A cursor whose entry has gone stays in its row.
  const last = useRef(-1);
  const found = entries.findIndex(({ path }) => path === selection.cursor);
  last.current = found < 0 ? Math.min(last.current, entries.length - 1) : found;
  // "All" waits for the entries that are still on their way.
  const [awaitsAll, setAwaitsAll] = useState(false);
  useLayoutEffect(() => {
    if (awaitsAll && !isLoading) {
      setAwaitsAll(false);
      select(replaced(selection, entries));
    } else if (chosen.length < selection.paths.size && !isLoading) select(replaced(selection, chosen));
  }, [entries, awaitsAll, isLoading]);
  return {
    selection,
    chosen,
    index: last.current,
    selectAll: () => setAwaitsAll(true),
    /** Unless the click or key that has brought the focus has set the cursor. @param {string} path */
    suggest: (path) => select((now) => (now.cursor ? now : movedTo(now, path))),
    /** @param {Selection} next */
    select(next) {
      if (next.paths !== selection.paths) setAwaitsAll(false);
      select(next);
    },
  };
}

/** @param {ListProps} props */
export function EntryList({ route, entries: listed, rights, extent, marksOf, noteOf, sought }) {
  const { column, descending, isGrid } = useStore(preferences);
  const order = extent === "page" ? undefined : { column, descending };
  const entries = useMemo(() => (order ? sorted(listed, order) : listed), [listed, order?.column, descending]);
  const { selection, chosen, index, select, selectAll, suggest } = useSelection(entries, extent === "loading");
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const geometry = useGeometry(element, isGrid);
  const rows = () => /** @type {Element} */ (element.current?.lastElementChild);
  const focus = () => element.current?.focus({ preventScroll: true });
  const { linkOf, viewer } = useOpening(route, entries, rights, extent === "loading", (path) =>
    select(movedTo(selection, path)),
  );
  /** @param {Entry} entry */
  const open = (entry) => location.assign(linkOf(entry));
  /** What is done to a selected entry is done to all of them. @param {Entry} entry */
  const groupOf = (entry) => (selection.paths.has(entry.path) ? chosen : [entry]);
  /** @param {Entry} entry */
  const menuOf = (entry) => entryItems(groupOf(entry), rights, linkOf);
  const clear = () => select(replaced(selection, []));

  useListKeys(() => ({
    ...{ element: element.current, entries, selection, index, select, selectAll, open },
    columns: geometry.columns,
    pageRows: Math.max(1, Math.floor(innerHeight / geometry.rowHeight) - 2),
    reveal: (to) => reveal(rows(), geometry, to),
    act(key) {
      const atCursor = index >= 0 && element.current?.matches(":focus-within") ? [entries[index]] : [];
      const targets = chosen.length ? chosen : atCursor;
      if (key === "Delete" && rights.delete && targets.length) remove(targets);
      if (key === "F2" && mayMove(rights) && targets.length === 1) rename(targets[0]);
    },
  }));

  /** @template {Event} E @param {(event: E, at: number, target: HTMLElement) => void} handle */
  const onRow = (handle) => (/** @type {E} */ event) => {
    const target = /** @type {HTMLElement} */ (event.target);
    const at = target.closest("[data-index]")?.getAttribute("data-index");
    if (at) handle(event, Number(at), target);
  };
  // The first half of a double click may have opened this folder. The second half is not meant for its rows.
  const wasClicked = useRef(false);
  const onClick = onRow((/** @type {MouseEvent} */ event, at, target) => {
    wasClicked.current ||= event.detail < 2;
    if (!wasClicked.current) return event.preventDefault();
    const { path } = entries[at];
    const isToggle = event.ctrlKey || event.metaKey || Boolean(target.closest(".cell-tick"));
    if (target.closest("button, .list-note")) return select(movedTo(selection, path));
    const isLink = Boolean(target.closest("a"));
    if (isLink && (isToggle || event.shiftKey)) event.preventDefault();
    if (event.shiftKey) select(extended(selection, entries, at));
    else if (isToggle) select(toggled(selection, path));
    else select(isLink ? movedTo(selection, path) : only(path));
    focus();
  });
  const onDblClick = onRow((_, at, target) => {
    if (wasClicked.current && !target.closest("a, button, .cell-tick")) open(entries[at]);
  });
  /** No rows stay selected that the menu does not act on. @param {Entry} entry */
  const aimAt = ({ path }) =>
    select(chosen.length && !selection.paths.has(path) ? only(path) : movedTo(selection, path));
  const onRowMenu = onRow((/** @type {MouseEvent} */ event, at) => {
    aimAt(entries[at]);
    contextMenu(event, "Actions", menuOf(entries[at]));
  });
  /** The menu key fires it at the list. @param {MouseEvent} event */
  const onContextMenu = (event) => {
    const list = element.current;
    if (!list || event.target !== list || index < 0) return onRowMenu(event);
    event.preventDefault();
    aimAt(entries[index]);
    reveal(rows(), geometry, index);
    const name = list.querySelector(`#${CURSOR_ID} .cell-name`);
    openMenu("Actions", menuOf(entries[index]), list, name?.getBoundingClientRect());
  };
  const onDragStart = onRow((/** @type {DragEvent} */ event, at) => {
    const dragged = groupOf(entries[at]);
    if (!mayMove(rights)) return event.preventDefault();
    startDrag(event, dragged.length > 1 ? plural(dragged.length, "item") : shown(dragged[0].name), {
      accepts: (folder) =>
        dragged.every(({ path, isFolder }) => parentOf(path) !== folder && !(isFolder && folder.startsWith(path))),
      drop: (folder) => move(dragged, folder),
    });
  });
  const onFocus = () => {
    if (index >= 0 || !element.current?.matches(":focus-visible")) return;
    const { path } = entries[Math.min(entries.length - 1, firstVisible(rows(), geometry))];
    suggest(path);
  };

  const isAll = chosen.length === entries.length;
  const checkbox = html`
    <input type="checkbox" aria-label=${extent === "page" ? "Select all on this page" : "Select all"} checked=${isAll}
      indeterminate=${chosen.length > 0 && !isAll} onChange=${isAll ? clear : selectAll} />`;
  const said = `${count(chosen.length)} selected${extent === "page" && isAll ? " on this page" : ""}`;
  const layout = `${isGrid ? "as-tiles" : "as-rows"} ${geometry.isNarrow ? "narrow" : ""}`;
  const shared = { entries, geometry, linkOf, menuOf, marksOf, noteOf, selected: selection.paths, cursor: index };
  return html`
    <div role="grid" ref=${element} class="list ${layout}" tabindex="0" aria-label="Files and folders"
      aria-multiselectable="true" aria-rowcount=${entries.length + 1} aria-activedescendant=${index < 0 ? undefined : CURSOR_ID}
      ...${{ onClick, onDblClick, onContextMenu, onDragStart, onFocus }}>
      ${columnTitles(checkbox, order)}
      ${h(Rows, { ...shared, sought, withThumbnails: isGrid && rights.read, draggable: mayMove(rights) })}
    </div>
    <span class="unseen" role="status">${chosen.length > 0 && said}</span>
    ${
      chosen.length > 0 &&
      !viewer &&
      selectionBar(said, chosen, rights, () => {
        clear();
        focus();
      })
    }
    ${viewer}`;
}
