// The parts of which all views are made. They are plain functions, so that tsc checks their arguments.
import { errorText, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { reloadViews } from "../lib/state.js";
import { icon } from "./icons.js";

/** @import { Children } from "../lib/html.js" */
/** @import { IconName } from "./icons.js" */
/** @typedef {"ok" | "warn" | "bad" | "info" | "plain"} Tone */

/** Text that a user has chosen. @param {string} text */
export const userText = (text) => html`<bdi>${shown(text)}</bdi>`;

/** The buttons whose last press is still at work, each with the label that it had then. @type {WeakMap<EventTarget, string>} */
const working = new WeakMap();

/** For `onClick`: a press counts only when the one before it has ended. @param {string} label @param {() => unknown} act */
export const oneAtATime =
  (label, act) =>
  async (/** @type {{currentTarget: EventTarget}} */ { currentTarget }) => {
    if (working.get(currentTarget) === label) return;
    working.set(currentTarget, label);
    try {
      await act();
    } finally {
      working.delete(currentTarget);
    }
  };

/** @type {(label: string, act: () => unknown, look?: {icon?: IconName, kind?: string, disabled?: boolean}) => Children} */
export const button = (label, act, look = {}) => html`
  <button type="button" class="button ${look.kind ?? ""}" disabled=${look.disabled} onClick=${oneAtATime(label, act)}>
    ${look.icon && icon(look.icon)}${label}
  </button>`;

/** @type {(name: IconName, label: string, act: () => unknown) => Children} */
export const iconButton = (name, label, act) => html`
  <button type="button" class="icon-button" title=${shown(label)} aria-label=${shown(label)} onClick=${() => act()}>
    ${icon(name)}
  </button>`;

/** @type {(text: string, tone?: Tone, name?: IconName) => Children} */
export const badge = (text, tone = "plain", name = undefined) =>
  html`<span class="badge ${tone}">${name && icon(name)}${text}</span>`;

/** An icon that says something of a row, such as that it is shared. @type {(name: IconName, label: string, tone?: Tone) => Children} */
export const mark = (name, label, tone = "info") =>
  html`<span class="mark ${tone}" role="img" title=${shown(label)} aria-label=${shown(label)}>${icon(name)}</span>`;

/** @type {(label: string, value: number, max: number) => Children} */
export const meter = (label, value, max) => html`<progress aria-label=${label} value=${value} max=${max || 1} />`;

/** @type {(title: Children, about: Children, ...actions: Children[]) => Children} */
export const pageHeader = (title, about, ...actions) => html`
  <header class="page-header">
    <div><h1>${title}</h1><div class="muted">${about}</div></div>
    <div class="row">${actions}</div>
  </header>`;

/** @type {(title: string, body: Children, ...actions: Children[]) => Children} */
export const card = (title, body, ...actions) => html`
  <section class="card" aria-label=${title}>
    <header><h2>${title}</h2><div class="row">${actions}</div></header>
    ${body}
  </section>`;

/** @type {(name: IconName, title: string, text: Children, action?: Children) => Children} */
export const emptyState = (name, title, text, action) =>
  html`<div class="empty">${icon(name)}<strong>${title}</strong><p class="muted">${text}</p>${action}</div>`;

/** @type {(tone: Tone, text: Children, ...actions: Children[]) => Children} */
export const notice = (tone, text, ...actions) => html`
  <div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>
    ${icon(tone === "ok" || tone === "info" ? tone : "alert")}<div>${text}</div>${actions}
  </div>`;

export const skeleton = () => html`<div class="skeleton" role="status" aria-label="Loading"><i /><i /><i /></div>`;

/** @type {<T>(loaded: import("../lib/state.js").Loaded<T>, show: (data: T) => Children) => Children} */
export const whenLoaded = ({ data, error }, show) => {
  const retry = button("Try again", reloadViews);
  if (data !== undefined)
    return [error ? notice("warn", `Not up to date. ${errorText(error)}`, retry) : null, show(data)];
  if (error)
    return html`<div role="alert">${emptyState("alert", "This could not be loaded", errorText(error), retry)}</div>`;
  return skeleton();
};

/**
 * Classes: `wide` is left out on phones, `number` and `actions` stand at the right, `grow` takes the free width.
 * @template T @typedef {[title: Children, cell: (row: T) => Children, classes?: string]} Column
 */

/** @type {<T>(rows: T[], key: (row: T) => string, columns: Column<T>[]) => Children} */
export const table = (rows, key, columns) => html`
  <table>
    <thead><tr>${columns.map(([title, , classes]) => html`<th class=${classes}><span>${title}</span></th>`)}</tr></thead>
    <tbody>
      ${rows.map((row) => html`<tr key=${key(row)}>${columns.map(([, cell, classes]) => html`<td class=${classes}>${cell(row)}</td>`)}</tr>`)}
    </tbody>
  </table>`;

/** @param {Record<string, Children>} values */
export const facts = (values) =>
  html`<dl>${Object.entries(values).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;

/** @type {(current: string, links: Record<string, string>) => Children} */
export const tabs = (current, links) => html`
  <nav class="tabs" aria-label="Sections">
    ${Object.entries(links).map(([name, url]) => html`<a href=${url} aria-current=${name === current && "page"}>${name}</a>`)}
  </nav>`;

/** @type {(first: string | undefined, next: string | undefined) => Children} */
export const pager = (first, next) =>
  (first || next) &&
  html`
    <nav class="pager row" aria-label="Pages">
      ${first && html`<a class="button" href=${first}>First page</a>`}
      ${next && html`<a class="button" href=${next}>Next page</a>`}
    </nav>`;
