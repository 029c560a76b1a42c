// Forms keep what was typed when they fail, and say why.
import { h } from "preact";
import { useState } from "preact/hooks";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { reloadViews } from "../lib/state.js";
import { button, notice } from "./widgets.js";

/** @import { Children } from "../lib/html.js" */
/**
 * @typedef {object} FormOptions
 * @property {string} action The label of the button.
 * @property {Children} fields
 * @property {(values: Record<string, string>) => unknown} submit
 * @property {() => void} [cancel]
 * @property {boolean} [danger]
 * @property {boolean} [inline]
 */

/** @param {FormOptions} options */
function Form({ action, fields, submit, cancel, danger, inline }) {
  const [{ busy, error }, setState] = useState({ busy: false, error: "" });
  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  const onSubmit = async (event) => {
    event.preventDefault();
    if (busy) return;
    setState({ busy: true, error: "" });
    try {
      await submit(Object.fromEntries([...new FormData(event.target)].map(([name, value]) => [name, String(value)])));
      setState({ busy: false, error: "" });
    } catch (error) {
      setState({ busy: false, error: errorText(error) });
    }
    reloadViews();
  };
  return html`
    <form class=${inline ? "inline" : "stack"} onSubmit=${onSubmit}>
      ${fields}${error && notice("bad", error)}
      <div class="row end">
        ${cancel && button("Cancel", cancel)}
        <button class="button ${danger ? "danger" : inline ? "" : "primary"}" aria-disabled=${busy}>${action}</button>
      </div>
    </form>`;
}

/** @param {FormOptions} options */
export const form = (options) => h(Form, options);

/** @type {(label: string, name: string, attributes?: Record<string, unknown>, hint?: string) => Children} */
export const field = (label, name, attributes, hint) => html`
  <label class="field">
    <span>${label}</span><input name=${name} autocomplete="off" autocapitalize="none" ...${attributes} />
    ${hint && html`<small>${hint}</small>`}
  </label>`;

/** @type {(label: string, name: string, choices: [string | number, string][], chosen?: string | number) => Children} */
export const select = (label, name, choices, chosen) => html`
  <label class="field">
    <span>${label}</span>
    <select name=${name}>
      ${choices.map(([value, text]) => html`<option value=${value} defaultSelected=${value === chosen}>${text}</option>`)}
    </select>
  </label>`;

/** The value is in days. @param {number} days */
export const expirySelect = (days) =>
  select(
    "Expires",
    "days",
    [
      [1, "In 1 day"],
      [7, "In 7 days"],
      [30, "In 30 days"],
      [90, "In 90 days"],
      [0, "Never"],
    ],
    days,
  );
