// Line icons. chaos/console/icons.txt lists them.
import { h } from "preact";
import { html } from "../lib/html.js";
import { fileKind } from "../lib/kinds.js";
import SHAPES from "../vendor/icons.js";

/** @typedef {keyof typeof SHAPES} IconName */

/** @param {IconName} name */
export function icon(name) {
  const shapes = /** @type {[string, {}][]} */ (SHAPES[name]).map(([tag, attributes]) => h(tag, attributes));
  return html`<svg class="icon icon-${name}" viewBox="0 0 24 24" aria-hidden="true">${shapes}</svg>`;
}

/** In the color of its kind. @param {string} name Or a path. @param {string} [contentType] */
export function fileIcon(name, contentType) {
  const kind = fileKind(name, contentType);
  return html`<span class="file-icon kind-${kind}">${icon(kind)}</span>`;
}
