// The fields that only the forms of administration have.
import { h } from "preact";
import { useRef, useState } from "preact/hooks";
import { html } from "../lib/html.js";
import { picker } from "../ui/picker.js";
import { iconButton, userText } from "../ui/widgets.js";

/** @import { Children } from "../lib/html.js" */

/** @type {(label: string, name: string, attributes?: Record<string, unknown>, hint?: string) => Children} */
export const checkbox = (label, name, attributes, hint) => html`
  <label class="admin-check">
    <input type="checkbox" name=${name} ...${attributes} /><span>${label}${hint && html`<small>${hint}</small>`}</span>
  </label>`;

/** @type {(legend: string, ...fields: Children[]) => Children} */
export const fieldset = (legend, ...fields) =>
  html`<fieldset class="admin-fieldset"><legend>${legend}</legend>${fields}</fieldset>`;

/** @type {(label: string, name: string, text: string, attributes?: Record<string, unknown>, hint?: string) => Children} */
export const textArea = (label, name, text, attributes, hint) => html`
  <label class="field">
    <span>${label}</span>
    <textarea class="admin-text" name=${name} rows="2" autocapitalize="none" spellcheck=${false} ...${attributes}>${text}</textarea>
    ${hint && html`<small>${hint}</small>`}
  </label>`;

/** @typedef {{choices: string[], chosen?: string[], placeholder?: string, hint?: string}} NamesOptions */

/** @param {NamesOptions & {label: string, name: string}} props */
function Names({ label, name, choices, chosen = [], placeholder, hint }) {
  const [names, setNames] = useState(chosen);
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  /** @param {string[]} next */
  const change = (next) => {
    setNames(next);
    const input = box.current?.querySelector("input");
    if (input) Object.assign(input, { value: "" }).focus();
  };
  /** @param {string} one */
  const chip = (one) => html`
    <span class="admin-chip" key=${one}>
      ${userText(one)}${iconButton("close", `Remove ${one}`, () => change(names.filter((other) => other !== one)))}
    </span>`;
  const left = choices.filter((value) => !names.includes(value)).map((value) => ({ value }));
  return html`
    <div ref=${box} class="admin-lines">
      ${picker(label, `${name}.typed`, { choices: left, placeholder, hint, onPick: (value) => change([...names, value]) })}
      <input type="hidden" name=${name} value=${JSON.stringify(names)} />
      ${names.length > 0 && html`<div class="row">${names.map(chip)}</div>`}
    </div>`;
}

/** A picker of several names. `namesOf` reads it. @type {(label: string, name: string, options: NamesOptions) => Children} */
export const namesField = (label, name, options) => h(Names, { label, name, ...options });

/** With what was typed and not picked. @type {(values: Record<string, string>, name: string) => string[]} */
export const namesOf = (values, name) => [
  ...new Set([...JSON.parse(values[name]), ...values[`${name}.typed`].toLowerCase().split(/[\s,]+/)].filter(Boolean)),
];
