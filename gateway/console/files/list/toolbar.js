// What a folder and a search have above their list.
import { useLayoutEffect, useRef } from "preact/hooks";
import { html } from "../../lib/html.js";
import { href } from "../../lib/route.js";
import { useStore } from "../../lib/state.js";
import { icon } from "../../ui/icons.js";
import { iconButton } from "../../ui/widgets.js";
import { usePageKeys } from "./keys.js";
import { prefer, preferences } from "./preferences.js";

/** @param {{path: string, text?: string}} props */
export function SearchField({ path, text = "" }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    if (input.current) input.current.value = text;
  }, [text]);
  usePageKeys((event) => {
    if (event.key !== "/" || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    input.current?.focus();
    input.current?.select();
  });
  const label = path === "/" ? "Search all files" : "Search in this folder";
  /** @param {SubmitEvent} event */
  const onSubmit = (event) => {
    event.preventDefault();
    const q = input.current?.value.trim();
    location.hash = href(q ? "search" : "files", path, { q });
  };
  return html`
    <form role="search" class="list-search" onSubmit=${onSubmit}>
      ${icon("search")}
      <input ref=${input} type="search" aria-label=${label} placeholder=${label} aria-keyshortcuts="/"
        autocomplete="off" autocapitalize="none" />
    </form>`;
}

export function LayoutSwitch() {
  const { isGrid } = useStore(preferences);
  return iconButton(isGrid ? "list" : "grid", `Show as ${isGrid ? "list" : "grid"}`, () => prefer({ isGrid: !isGrid }));
}
