// Shows the files of a list one at a time, over the whole window. It needs no session, so the recipient's page has it too.
//
// The dialog is not modal, because that would cover the toasts of its actions. It makes the rest of the page inert itself.
import { h } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { bytes, count, date, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { fileIcon, icon } from "../../ui/icons.js";
import { iconButton, userText } from "../../ui/widgets.js";
import { scaledUrl } from "./media.js";
import { listenForMoves } from "./moves.js";
import { Preview } from "./preview.js";

/** @import { Source, Viewable } from "./source.js" */
/**
 * @typedef {object} ViewerProps
 * @property {Viewable[]} entries Folders among them are skipped.
 * @property {number} index Into `entries`. Nothing is shown if no file is there.
 * @property {(index: number) => void} onIndex
 * @property {() => void} close
 * @property {Source} source
 * @property {(entry: any) => import("../../lib/html.js").Children} [actions] Buttons for an entry, beside the viewer's own Download.
 */

/** A held arrow key should not make the gateway scale every photo that it passes. */
const PRELOAD_DELAY_MS = 250;

/** Returns what undoes it. @param {HTMLElement} dialog */
function takeOver(dialog) {
  const opener = /** @type {HTMLElement | null} */ (document.activeElement);
  /** @type {HTMLElement[]} */
  const covered = [];
  for (let inner = dialog; inner !== document.body && inner.parentElement; inner = inner.parentElement) {
    const siblings = /** @type {HTMLElement[]} */ ([...inner.parentElement.children]);
    covered.push(...siblings.filter((other) => other !== inner && !other.matches("dialog, .toast, [inert]")));
  }
  for (const other of covered) other.inert = true;
  dialog.focus({ preventScroll: true });
  return () => {
    for (const other of covered) other.inert = false;
    opener?.focus({ preventScroll: true });
  };
}

/** @param {(string | null | undefined)[]} urls */
function usePreload(urls) {
  useEffect(() => {
    const preload = () => {
      for (const src of urls) if (src) Object.assign(new Image(), { fetchPriority: "low", src });
    };
    const timer = setTimeout(preload, PRELOAD_DELAY_MS);
    return () => clearTimeout(timer);
  }, urls);
}

/** @param {ViewerProps} props */
function OpenViewer({ entries, index, onIndex, close, source, actions }) {
  const files = useMemo(() => entries.flatMap((entry, index) => (entry.isFolder ? [] : [index])), [entries]);
  const [entry, at] = [entries[index], files.indexOf(index)];
  /** @param {number} by */
  const step = (by) => at + by in files && onIndex(files[at + by]);
  const dialog = useRef(/** @type {HTMLElement | null} */ (null));
  const moves = useRef({ step, close });
  moves.current = { step, close };
  useLayoutEffect(() => {
    const element = /** @type {HTMLElement} */ (dialog.current);
    const [giveBack, stop] = [takeOver(element), listenForMoves(element, moves)];
    return () => {
      stop();
      giveBack();
    };
  }, []);
  useLayoutEffect(() => {
    // The focus may have been in the former preview.
    if (document.activeElement === document.body) dialog.current?.focus({ preventScroll: true });
  }, [entry.path]);
  usePreload([1, -1].map((by) => (at + by in files ? scaledUrl(entries[files[at + by]], source) : null)));

  const { info } = entry;
  const about = [files.length > 1 && `${count(at + 1)} of ${count(files.length)}`, info && bytes(info.size)];
  const modified = info?.updatedUnixMs && html`<span class="wide"> · ${date(info.updatedUnixMs)}</span>`;
  /** @type {(by: number, side: "left" | "right", label: string) => import("../../lib/html.js").Children} */
  const arrow = (by, side, label) => html`
    <button type="button" class="viewer-arrow ${side}" title=${label} aria-label=${label} aria-disabled=${!(at + by in files)}
      onClick=${() => step(by)}>${icon(`chevron-${side}`)}</button>`;
  return html`
    <dialog open ref=${dialog} class="viewer" tabindex="-1" aria-label="Viewer: ${shown(entry.name)}">
      <div class="viewer-bar">
        ${fileIcon(entry.name, info?.contentType)}
        <div class="viewer-title" aria-live="polite">
          <h2>${userText(entry.name)}</h2><small>${about.filter(Boolean).join(" · ")}${modified}</small>
        </div>
        <a class="icon-button" href=${source.download(entry)} target="_blank" title="Download" aria-label="Download">${icon("download")}</a>
        ${actions?.(entry)}
        ${iconButton("close", "Close viewer", close)}
      </div>
      <div class="viewer-stage">${h(Preview, { entry, source })}</div>
      ${files.length > 1 && html`<div class="viewer-arrows">${arrow(-1, "left", "Previous file")}${arrow(1, "right", "Next file")}</div>`}
    </dialog>`;
}

/** Open while it is rendered. The caller keeps `index`, for example in the URL. @param {ViewerProps} props */
export function Viewer(props) {
  const entry = props.entries[props.index];
  return entry && !entry.isFolder ? h(OpenViewer, props) : null;
}
