// The part of a list that is on the screen. A row and a tile have the same markup.
import { h } from "preact";
import { bytes, date, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { fileIcon, icon } from "../../ui/icons.js";
import { menuButton } from "../../ui/menu.js";
import { useVirtualRows } from "../../ui/virtual.js";
import { userText } from "../../ui/widgets.js";
import { consoleSource } from "../viewer/source.js";
import { Thumbnail } from "../viewer/thumbnail.js";
import { dropTarget } from "./dragging.js";
import { prefer } from "./preferences.js";
import { COLUMNS, nextOrder } from "./sorting.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { Entry } from "../listing.js" */
/** @import { Column, Order } from "./sorting.js" */
/**
 * @typedef {object} RowsProps
 * @property {Entry[]} entries
 * @property {import("./geometry.js").Geometry} geometry
 * @property {Set<string>} selected
 * @property {number} cursor
 * @property {boolean} withThumbnails
 * @property {boolean} draggable
 * @property {(entry: Entry) => string} linkOf
 * @property {(entry: Entry) => import("../../ui/menu.js").MenuItems} menuOf
 * @property {(entry: Entry) => Children} [marksOf]
 * @property {(entry: Entry) => Children} [noteOf] Follows the name.
 * @property {string} [sought]
 */

export const CURSOR_ID = "list-cursor";

/** Without an order, the titles are no buttons. @param {Children} checkbox @param {Order} [order] */
export function columnTitles(checkbox, order) {
  const titles = /** @type {[Column, string][]} */ (Object.entries(COLUMNS)).map(([column, title]) => {
    const direction = order?.column === column ? (order.descending ? "descending" : "ascending") : undefined;
    const sort =
      order &&
      html`
        <button type="button" onClick=${() => prefer(nextOrder(order, column))}>
          ${title}${direction && icon(order.descending ? "arrow-down" : "arrow-up")}
        </button>`;
    return html`<div role="columnheader" class="cell-${column}" aria-sort=${direction}>${sort ?? title}</div>`;
  });
  return html`
    <div role="row" class="list-titles" aria-rowindex="1">
      <div role="columnheader" class="cell-tick">${checkbox}<span class="unseen">Selected</span></div>
      ${titles}
      <div role="columnheader" class="cell-menu"><span class="unseen">Actions</span></div>
    </div>`;
}

/** Marks the words of the search that the name has as they were typed. @param {string} name @param {string} [sought] */
function highlighted(name, sought) {
  const words = (sought ?? "").split(/[\s*]+/).filter(Boolean);
  if (!words.length) return userText(name);
  const literals = words.map((word) => word.replace(/[\\^$.+?()[\]{}|]/g, "\\$&"));
  const parts = shown(name).split(new RegExp(`(${literals.join("|")})`, "iu"));
  return html`<bdi>${parts.map((part, index) => (index % 2 ? html`<mark>${part}</mark>` : part))}</bdi>`;
}

/** The list handles its events, by `data-index`. @param {Entry} entry @param {number} index @param {object} style @param {RowsProps} props */
function row(entry, index, style, props) {
  const { selected, cursor, withThumbnails, draggable, linkOf, menuOf, marksOf, noteOf, sought } = props;
  const { path, name, isFolder, info } = entry;
  const picture =
    withThumbnails && info ? h(Thumbnail, { entry, source: consoleSource }) : fileIcon(path, info?.contentType);
  return html`
    <div role="row" key=${path} class="list-row" id=${index === cursor ? CURSOR_ID : undefined} data-index=${index} style=${style}
      aria-rowindex=${index + 2} aria-selected=${selected.has(path)} draggable=${draggable} ...${isFolder ? dropTarget(path) : {}}>
      <div role="gridcell" class="cell-tick">
        <input type="checkbox" tabindex="-1" aria-label="Select ${shown(name)}" checked=${selected.has(path)} />
      </div>
      <div role="gridcell" class="cell-name">
        <a href=${linkOf(entry)} tabindex="-1" draggable=${false} title=${shown(name)}>
          <span class="list-picture" aria-hidden="true">${picture}</span>${highlighted(name, sought)}
        </a>
        <span class="list-marks">${marksOf?.(entry)}</span>${noteOf?.(entry)}
      </div>
      <div role="gridcell" class="cell-size">${info && bytes(info.size)}</div>
      <div role="gridcell" class="cell-modified">${info && date(info.updatedUnixMs)}</div>
      <div role="gridcell" class="cell-by">${info && userText(info.byLink ? "A visitor" : info.ownerName)}</div>
      <div role="gridcell" class="cell-menu">${menuButton(`Actions for ${name}`, () => menuOf(entry), { tabindex: -1 })}</div>
    </div>`;
}

/** @param {RowsProps} props */
export function Rows(props) {
  const { entries, cursor } = props;
  const { columns, rowHeight } = props.geometry;
  const count = Math.ceil(entries.length / columns);
  const { ref, first, end } = useVirtualRows(count, rowHeight, columns > 1 ? 1 : 10);
  const indexes = [];
  for (let index = first * columns; index < Math.min(entries.length, end * columns); index++) indexes.push(index);
  // Screen readers need the row of the cursor, wherever the page is scrolled to.
  if (cursor >= 0 && !indexes.includes(cursor))
    indexes.splice(cursor < first * columns ? 0 : indexes.length, 0, cursor);
  /** @param {number} index */
  const position = (index) => ({
    top: `${Math.floor(index / columns) * rowHeight}px`,
    left: `${(100 * (index % columns)) / columns}%`,
    width: `${100 / columns}%`,
    height: `${rowHeight}px`,
  });
  return html`
    <div role="rowgroup" class="list-rows" ref=${ref} style=${{ height: `${count * rowHeight}px` }}>
      ${indexes.map((index) => row(entries[index], index, position(index), props))}
    </div>`;
}
