// Long lists that scroll with the page, and of which only the visible rows exist.
import { useCallback, useLayoutEffect, useRef, useState } from "preact/hooks";
import { observeWindowOffset, observeWindowRect, Virtualizer, windowScroll } from "../vendor/virtual/index.js";

/** @import { VirtualizerOptions } from "../vendor/virtual/index.js" */

/**
 * Give `ref` to the element at whose top row 0 begins. Render the rows from `first` to before `end`, between spaces of `before`
 * and `after` pixels. A row of a grid holds several entries.
 * @param {number} count
 * @param {number} rowHeight In pixels, with the gap.
 */
export function useVirtualRows(count, rowHeight, overscan = 10) {
  const [, redraw] = useState({});
  const [scrollMargin, setScrollMargin] = useState(0);
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  /** @type {VirtualizerOptions<Window, HTMLElement>} */
  const options = {
    count,
    overscan,
    scrollMargin,
    estimateSize: () => rowHeight,
    // A new function makes it compute all offsets again.
    getItemKey: useCallback((/** @type {number} */ index) => index, [rowHeight]),
    getScrollElement: () => window,
    observeElementRect: observeWindowRect,
    observeElementOffset: observeWindowOffset,
    scrollToFn: windowScroll,
    initialRect: { width: innerWidth, height: innerHeight },
    onChange: () => redraw({}),
  };
  const [rows] = useState(() => new Virtualizer(options));
  rows.setOptions(options);
  useLayoutEffect(() => rows._didMount(), [rows]);
  useLayoutEffect(() => {
    rows._willUpdate();
    if (ref.current) setScrollMargin(Math.round(ref.current.getBoundingClientRect().top + scrollY));
  });
  const visible = rows.getVirtualItems();
  const [first, end] = [visible[0]?.index ?? 0, (visible.at(-1)?.index ?? -1) + 1];
  /** Scrolls as little as shows this row. @param {number} index */
  const reveal = (index) => rows.scrollToIndex(index);
  return { ref, first, end, before: first * rowHeight, after: (count - end) * rowHeight, reveal };
}
