// Rows of which only one is in the tab order. The arrow keys move between them.
import { useLayoutEffect, useRef } from "preact/hooks";
import { html } from "../../lib/html.js";

/** @param {Element} row */
const controlsOf = (row) => /** @type {HTMLElement[]} */ ([...row.querySelectorAll("a, button, input")]);

/** Its rows are the `tr` and `li` elements inside. @param {{children?: import("../../lib/html.js").Children}} props */
export function RovingRows({ children }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const active = useRef(0);
  const rows = () => [...(box.current?.querySelectorAll("tr, li") ?? [])].map(controlsOf).filter((row) => row.length);
  const update = () => {
    const all = rows();
    const focused = all.findIndex((row) => row.some((control) => control === document.activeElement));
    active.current = focused >= 0 ? focused : Math.min(active.current, Math.max(0, all.length - 1));
    for (const [index, row] of all.entries())
      for (const control of row) control.tabIndex = index === active.current ? 0 : -1;
  };
  useLayoutEffect(update);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const next = { ArrowDown: active.current + 1, ArrowUp: Math.max(0, active.current - 1), Home: 0, End: -1 }[
      event.key
    ];
    if (next === undefined || event.altKey) return;
    event.preventDefault();
    rows().at(next)?.[0].focus();
  };
  return html`<div ref=${box} onfocusin=${update} onKeyDown=${onKeyDown}>${children}</div>`;
}
