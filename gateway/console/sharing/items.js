// The rows of the Share dialog and of the page Shared. A row asks in place, because the dialog cannot open a second one.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { count, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, href, keyOf, nameOf, parentOf } from "../lib/route.js";
import { form } from "../ui/forms.js";
import { fileIcon, icon } from "../ui/icons.js";
import { toast } from "../ui/overlays.js";
import { button, iconButton, userText } from "../ui/widgets.js";
import { granteeIcon } from "./roles.js";

/** @import { Children } from "../lib/html.js" */
/** @import { IconName } from "../ui/icons.js" */
/**
 * A step that cannot be undone.
 * @typedef {object} Ending
 * @property {string} action
 * @property {string} of Tells its button from those of other rows.
 * @property {Children} effect
 * @property {string} [done] Without it, `run` tells the user.
 * @property {() => Promise<unknown>} run
 */
/** @typedef {{of: string, fields: Children, run: (values: Record<string, string>) => Promise<unknown>}} Editing */
/**
 * @typedef {object} Item
 * @property {string} key
 * @property {Children} symbol
 * @property {Children} title
 * @property {Children[]} [details] What is false is left out.
 * @property {Children} [controls]
 * @property {Ending | false} [ending]
 * @property {Editing | false} [editing]
 */

const FIRST_ROWS = 20;
const MORE_ROWS = 200;

/** @param {IconName} name */
export const roundIcon = (name) => html`<span class="avatar">${icon(name)}</span>`;

/** A user has an initial. @param {{name: string, group: boolean}} grantee */
export function granteeSymbol(grantee) {
  const symbol = granteeIcon(grantee);
  return symbol === "user"
    ? html`<span class="avatar" aria-hidden="true">${grantee.name[0]}</span>`
    : roundIcon(symbol);
}

/** @param {string} path */
export const isBucket = (path) => keyOf(path) === "";

/** The beginning of a row about a file, folder or bucket. @param {string} path */
export function place(path) {
  const target = href(path.endsWith("/") ? "files" : "file", path);
  const above = parentOf(path).slice(1, -1);
  return {
    symbol: isBucket(path) ? html`<span class="file-icon kind-folder">${icon("bucket")}</span>` : fileIcon(path),
    title: html`<a href=${target}>${userText(isBucket(path) ? bucketOf(path) : nameOf(path))}</a>${above && html` <span class="muted">in ${userText(above)}</span>`}`,
  };
}

/** Before a row goes, so that the keyboard stays in its list. */
export function keepFocus() {
  const around = /** @type {HTMLElement | null | undefined} */ (document.activeElement?.closest("dialog, main"));
  around?.focus({ preventScroll: true });
}

/** @type {(text: string, label: string, act: () => unknown) => Children} */
export const endButton = (text, label, act) =>
  html`<button type="button" class="button share-end" aria-label=${shown(label)} onClick=${act}>${text}</button>`;

/** @param {Item} item */
function Row({ symbol, title, details = [], controls, ending, editing }) {
  // Null: it has not asked yet, so the focus is elsewhere.
  const [asking, ask] = useState(/** @type {"ending" | "editing" | "" | null} */ (null));
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const target = element.current?.querySelector(asking ? "form :is(input, button)" : ".share-end");
    if (asking !== null && target instanceof HTMLElement) target.focus();
  }, [asking]);
  const said = details
    .filter(Boolean)
    .map((detail, index, all) => [html`<span>${detail}${index < all.length - 1 && " ·"}</span>`, " "]);
  const question =
    ending &&
    asking === "ending" &&
    form({
      action: ending.action,
      danger: true,
      fields: html`<p>${ending.effect}</p>`,
      cancel: () => ask(""),
      async submit() {
        await ending.run();
        keepFocus();
        ask(null);
        if (ending.done) toast(ending.done);
      },
    });
  const editor =
    editing &&
    asking === "editing" &&
    form({
      action: "Save",
      fields: editing.fields,
      cancel: () => ask(""),
      submit: (values) => editing.run(values).then(() => ask("")),
    });
  const edit = editing && !asking && iconButton("edit", `Change link: ${editing.of}`, () => ask("editing"));
  const end = ending && !asking && endButton(ending.action, `${ending.action}: ${ending.of}`, () => ask("ending"));
  return html`
    <li ref=${element}>
      ${symbol}<div class="share-text">${title}${said.length > 0 && html`<small>${said}</small>`}</div>
      <div class="share-controls">${controls}${edit}${end}</div>${question}${editor}
    </li>`;
}

/** @param {{label: string, items: Item[]}} props */
function ItemList({ label, items }) {
  const [limit, setLimit] = useState(FIRST_ROWS);
  const hidden = items.length - limit;
  const more = () => setLimit(limit + MORE_ROWS);
  return html`
    <ul class="share-list" aria-label=${label}>${items.slice(0, limit).map((item) => h(Row, item))}</ul>
    ${hidden > 0 && html`<div class="pager row">${button(`Show more (${count(hidden)} left)`, more)}</div>`}`;
}

/** @type {(label: string, items: Item[]) => Children} */
export const itemList = (label, items) => h(ItemList, { label, items });

/** With a heading, and only if it has rows. @type {(title: string, items: Item[]) => Children} */
export const titledList = (title, items) =>
  items.length > 0 && html`<div class="share-group"><h3>${title}</h3>${itemList(title, items)}</div>`;
