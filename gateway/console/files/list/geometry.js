// Where the rows of a list, or the tiles of a grid, are.
import { useLayoutEffect, useState } from "preact/hooks";

const ROW_HEIGHT = 48;
/** A narrower list has no room for columns, and its rows have two lines. */
const MIN_COLUMNS_WIDTH = 640;
const TWO_LINES_HEIGHT = 56;
const MIN_TILE_WIDTH = 176;
/** Of a tile: its name and margins. */
const CAPTION_HEIGHT = 44;
/** What covers the window's edges: the titles of the columns, and the bar of a selection. */
const COVERED_TOP = 44;
const COVERED_BOTTOM = 88;

/** @typedef {{columns: number, rowHeight: number, isNarrow: boolean}} Geometry */

/** @param {{current: HTMLElement | null}} element @param {boolean} isGrid @returns {Geometry} */
export function useGeometry(element, isGrid) {
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const measure = () => setWidth(element.current?.clientWidth ?? 0);
    // In the next frame, because the new height would be a resize within this one.
    const observer = new ResizeObserver(() => requestAnimationFrame(measure));
    if (element.current) observer.observe(element.current);
    measure();
    return () => observer.disconnect();
  }, []);
  const isNarrow = width > 0 && width < MIN_COLUMNS_WIDTH;
  if (!isGrid) return { columns: 1, rowHeight: isNarrow ? TWO_LINES_HEIGHT : ROW_HEIGHT, isNarrow };
  const columns = Math.max(2, Math.floor(width / MIN_TILE_WIDTH));
  return { columns, rowHeight: Math.round(0.75 * Math.max(width / columns, 100) + CAPTION_HEIGHT), isNarrow };
}

/** Scrolls as little as shows an entry. @param {Element} rows @param {Geometry} geometry @param {number} index */
export function reveal(rows, { columns, rowHeight }, index) {
  const top = rows.getBoundingClientRect().top + Math.floor(index / columns) * rowHeight;
  if (top < COVERED_TOP) scrollBy(0, top - COVERED_TOP);
  else scrollBy(0, Math.max(0, top + rowHeight + COVERED_BOTTOM - innerHeight));
}

/** @param {Element} rows @param {Geometry} geometry */
export const firstVisible = (rows, { columns, rowHeight }) =>
  Math.max(0, Math.ceil((COVERED_TOP - rows.getBoundingClientRect().top) / rowHeight)) * columns;
