// Details beside a view, which stays usable. On a phone it is a sheet at the bottom.
import { h } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { iconButton, userText } from "./widgets.js";

/** @import { Children } from "../lib/html.js" */

/** @param {{title: string, close: () => void, body: Children}} props */
function SidePanel({ title, close, body }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const [opener, panel] = [document.activeElement, element.current];
    panel?.focus({ preventScroll: true });
    return () => {
      const hasFocus = document.activeElement === document.body || panel?.contains(document.activeElement);
      if (hasFocus && opener instanceof HTMLElement) opener.focus({ preventScroll: true });
    };
  }, []);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    if (event.key !== "Escape") return;
    event.preventDefault();
    event.stopPropagation();
    close();
  };
  return html`
    <section class="side-panel stack" ref=${element} tabindex="-1" aria-label=${shown(title)} onKeyDown=${onKeyDown}>
      <div class="panel-header"><h2>${userText(title)}</h2>${iconButton("close", "Close panel", close)}</div>
      ${body}
    </section>`;
}

/** It is open while it is rendered. @type {(title: string, close: () => void, ...body: Children[]) => Children} */
export const sidePanel = (title, close, ...body) => h(SidePanel, { title, close, body });
