// A form that says what a change will do before it is made. The warning stands in the form, so a refusal loses nothing typed.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { html } from "../lib/html.js";
import { form } from "../ui/forms.js";
import { closeDialog, openDialog } from "../ui/overlays.js";
import { notice } from "../ui/widgets.js";
import { checkbox } from "./fields.js";

/** @import { Children } from "../lib/html.js" */
/**
 * @typedef {object} ReviewOptions
 * @property {string} action
 * @property {Children} fields
 * @property {(values: Record<string, string>) => Children[] | Promise<Children[]>} review Warnings. What is false is left out.
 * @property {(values: Record<string, string>) => unknown} submit If it gives a function, that opens the next dialog.
 */

/** @param {{warnings: Children[]}} props */
function Warnings({ warnings }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    // Shows the buttons too, as far as the warning leaves room for them.
    const dialog = box.current?.closest("dialog");
    dialog?.scrollTo(0, dialog.scrollHeight);
    box.current?.querySelector("input")?.focus({ preventScroll: true });
    box.current?.scrollIntoView({ block: "nearest" });
  }, []);
  const text = html`<div id="warnings" class="admin-lines">${warnings.map((warning) => html`<div>${warning}</div>`)}</div>`;
  return html`
    <div ref=${box} class="stack">
      ${notice("warn", text)}${checkbox("I understand", "understood", { required: true, "aria-describedby": "warnings" })}
    </div>`;
}

/** @param {ReviewOptions} options */
function ReviewedForm({ action, fields, review, submit }) {
  const [shown, show] = useState(/** @type {{key: string, warnings: Children[]} | null} */ (null));
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  return form({
    action,
    danger: !!shown,
    cancel: closeDialog,
    fields: [
      html`<div ref=${element} class="stack" onInput=${() => show(null)}>${fields}</div>`,
      shown && h(Warnings, shown),
    ],
    async submit({ understood, ...values }) {
      const key = JSON.stringify(values);
      if (!understood || shown?.key !== key) {
        const warnings = (await review(values)).filter(Boolean);
        if (warnings.length) return show({ key, warnings });
        // It was cancelled meanwhile.
        if (!element.current) return;
      }
      const next = await submit(values);
      if (typeof next === "function") next();
      else if (element.current) closeDialog();
    },
  });
}

/** @type {(title: string, options: ReviewOptions, look?: {wide?: boolean}) => void} */
export const reviewDialog = (title, options, look) => openDialog(title, h(ReviewedForm, options), look);
