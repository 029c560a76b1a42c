// Forms keep what was typed when they fail, and say why.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { checkbox } from "../admin/fields.js";
import { ApiError } from "../lib/api.js";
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

/** Room for the buttons, and for the navigation that covers the edge of a phone's screen. */
const ERROR_MARGIN = "72px";
/** It fits into 32 bits, and as days or GiB into 64. So the server can read it, and name its own limit. */
export const MAX_NUMBER = 1_000_000_000;

/** @param {FormOptions} options */
function Form({ action, fields, submit, cancel, danger, inline }) {
  const [state, setState] = useState({ busy: false, error: "" });
  const [asksConsent, askConsent] = useState(false);
  const { busy, error } = state;
  const buttons = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const message = buttons.current?.previousElementSibling;
    if (!error || !(message instanceof HTMLElement)) return;
    message.style.scrollMarginBlock = ERROR_MARGIN;
    message.scrollIntoView({ block: "nearest" });
  }, [state]);
  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  const onSubmit = async (event) => {
    event.preventDefault();
    if (busy) return;
    setState({ busy: true, error: "" });
    try {
      await submit(Object.fromEntries([...new FormData(event.target)].map(([name, value]) => [name, String(value)])));
      setState({ busy: false, error: "" });
    } catch (error) {
      const isShared = error instanceof ApiError && error.reason === "upload_folder_shared";
      if (isShared && !event.target.elements.namedItem("allowShared")) askConsent(true);
      setState({ busy: false, error: errorText(error) });
    }
    reloadViews();
  };
  return html`
    <form class=${inline ? "inline" : "stack"} onSubmit=${onSubmit}>
      ${fields}${asksConsent && sharedConsent(false)}${error && notice("bad", error)}
      <div class="row end" ref=${buttons}>
        ${cancel && button("Cancel", cancel)}
        <button class="button ${danger ? "danger" : inline ? "" : "primary"}" aria-disabled=${busy}>${action}</button>
      </div>
    </form>`;
}

/** @param {FormOptions} options */
export const form = (options) => h(Form, options);

/** The server wants it before a folder has both an upload link and a wide circle of readers. */
export const sharedConsent = (required = true) =>
  checkbox("Let them read what visitors send", "allowShared", { required });

/** @type {(label: string, name: string, attributes?: Record<string, unknown>, hint?: string) => Children} */
export const field = (label, name, attributes, hint) => html`
  <label class="field">
    <span>${label}</span><input name=${name} autocomplete="off" autocapitalize="none"
      max=${attributes?.type === "number" ? MAX_NUMBER : undefined} ...${attributes} />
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
