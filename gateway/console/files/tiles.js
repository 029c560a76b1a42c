// Buckets and shared folders as tiles, on the pages that lead into them.
import { html } from "../lib/html.js";
import { href, nameOf } from "../lib/route.js";
import { icon } from "../ui/icons.js";
import { userText } from "../ui/widgets.js";

/** @import { Children } from "../lib/html.js" */

export const bucketIcon = () => html`<span class="file-icon kind-folder">${icon("bucket")}</span>`;

/** What is false is left out. @param {Children[]} details */
export function line(details) {
  const said = details.filter(Boolean).map((detail, index) => [index > 0 && " · ", detail]);
  return said.length > 0 && html`<small>${said}</small>`;
}

/** @param {string} path @param {Children} symbol @param {Children[]} lines */
export function tile(path, symbol, lines, view = "files") {
  return html`
    <li key=${path}>
      ${symbol}<div><a href=${href(view, path)}>${userText(nameOf(path))}</a>${lines}</div>
    </li>`;
}

/** @param {string} title @param {Children[]} tiles */
export const section = (title, tiles) =>
  tiles.length > 0 &&
  html`<section class="start-section" aria-label=${title}><h2>${title}</h2><ul>${tiles}</ul></section>`;
