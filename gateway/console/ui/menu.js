// One menu at a time, of a button or of a right click, with the keys of ARIA's menu pattern.
import { render } from "preact";
import { shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { placeBeside } from "./floating.js";
import { icon } from "./icons.js";

/** @import { IconName } from "./icons.js" */
/**
 * @typedef {object} MenuItem
 * @property {string} label
 * @property {IconName} [icon]
 * @property {() => unknown} [act]
 * @property {Record<string, string>} [link] The attributes of an <a>, in place of `act`.
 * @property {string} [keys] Its shortcut, which is only shown.
 * @property {boolean} [checked] Makes it one of several choices.
 * @property {boolean} [danger]
 */
/** "-" divides groups. What is false is left out. @typedef {(MenuItem | "-" | false | null | undefined)[]} MenuItems */

/** @type {{opener: HTMLElement, close: () => void} | null} */
let current = null;

/** @param {MenuItem} item @param {() => void} close */
function itemView({ label, icon: name, act, link, keys, checked, danger }, close) {
  // The opener has the focus again before a dialog notes where to return it.
  const onClick = () => {
    close();
    act?.();
  };
  return html`
    <${link ? "a" : "button"} ...${link ?? { type: "button" }} tabindex="-1" class=${danger ? "destructive" : undefined}
      role=${checked === undefined ? "menuitem" : "menuitemradio"} aria-checked=${checked} onClick=${onClick}>
      ${checked ? icon("check") : name ? icon(name) : html`<i class="icon" />`}
      <span>${shown(label)}</span>${keys && html`<kbd aria-hidden="true">${keys}</kbd>`}
    <//>`;
}

/** @param {MenuItems} items @param {() => void} close */
function menuView(items, close) {
  const present = items.filter((item) => !!item);
  return present.map((item, index) => {
    if (item !== "-") return itemView(item, close);
    return (
      typeof present[index - 1] === "object" && present.slice(index).some((later) => later !== "-") && html`<hr />`
    );
  });
}

/** @param {KeyboardEvent} event @param {HTMLElement[]} items @param {() => void} close */
function onKey(event, items, close) {
  const { key } = event;
  const at = items.indexOf(/** @type {HTMLElement} */ (document.activeElement));
  event.stopPropagation();
  if (key === "Tab") return close();
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  if (key === "Escape") return close();
  if (key === "Enter" || key === " ") return event.repeat ? undefined : items[at]?.click();
  const step = { ArrowDown: (at + 1) % items.length, ArrowUp: Math.max(at, 0) - 1, Home: 0, End: -1 }[key];
  if (step !== undefined) return items.at(step)?.focus();
  if (key.length > 1) return;
  const following = [...items.slice(at + 1), ...items];
  following.find((item) => item.textContent.toLowerCase().startsWith(key.toLowerCase()))?.focus();
}

/** @param {string} label @param {MenuItems} items @param {HTMLElement} opener It gets the focus back. */
export function openMenu(label, items, opener, anchor = opener.getBoundingClientRect()) {
  current?.close();
  const menu = Object.assign(document.createElement("div"), { className: "menu", popover: "manual", tabIndex: -1 });
  menu.setAttribute("role", "menu");
  menu.setAttribute("aria-label", shown(label));
  const listening = new AbortController();
  /** @param {boolean} isOpen */
  const mark = (isOpen) => opener.hasAttribute("aria-haspopup") && opener.setAttribute("aria-expanded", `${isOpen}`);
  const close = () => {
    current = null;
    listening.abort();
    mark(false);
    opener.focus({ preventScroll: true });
    menu.remove();
  };
  render(menuView(items, close), menu);
  const entries = /** @type {HTMLElement[]} */ ([...menu.querySelectorAll("[role^=menuitem]")]);
  if (!entries.length) return;
  current = { opener, close };
  // Nothing outside of a modal dialog can be clicked.
  (opener.closest("dialog, main, aside, body > header") ?? document.body).append(menu);
  menu.showPopover();
  placeBeside(menu, anchor);
  mark(true);
  entries[0].focus({ preventScroll: true });
  menu.onkeydown = (event) => onKey(event, entries, close);
  menu.oncontextmenu = (event) => event.preventDefault();
  /** @param {Event} event */
  const dismiss = (event) => {
    const path = event.composedPath();
    const willToggle = event.type === "pointerdown" && opener.hasAttribute("aria-haspopup") && path.includes(opener);
    if (!path.includes(menu) && !willToggle) close();
  };
  for (const type of ["pointerdown", "wheel", "resize", "hashchange"])
    addEventListener(type, dismiss, { capture: true, signal: listening.signal });
}

/** For `onContextMenu`, which the menu key fires too. @param {MouseEvent} event @param {string} label @param {MenuItems} items */
export function contextMenu(event, label, items) {
  event.preventDefault();
  const target = /** @type {HTMLElement} */ (event.target);
  const opener = /** @type {HTMLElement} */ (target.closest("a, button, input, [tabindex]") ?? target);
  const { clientX, clientY } = event;
  openMenu(label, items, opener, clientX || clientY ? new DOMRect(clientX, clientY) : target.getBoundingClientRect());
}

/**
 * @param {string} label
 * @param {() => MenuItems} items
 * @param {{icon?: IconName, labeled?: boolean, kind?: string, tabindex?: number}} look Without `labeled`, only the icon is shown.
 */
export function menuButton(label, items, { icon: name, labeled, kind = "", tabindex } = {}) {
  /** @param {{currentTarget: HTMLElement}} event */
  const toggle = ({ currentTarget }) =>
    current?.opener === currentTarget ? current.close() : openMenu(label, items(), currentTarget);
  const naming = labeled ? {} : { title: shown(label), "aria-label": shown(label) };
  return html`
    <button type="button" class="${labeled ? "button" : "icon-button"} ${kind}" ...${naming} tabindex=${tabindex}
      aria-haspopup="menu" aria-expanded="false" onClick=${toggle}>
      ${labeled ? [name && icon(name), shown(label), icon("chevron-down")] : icon(name ?? "more")}
    </button>`;
}
