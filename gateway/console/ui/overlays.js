// One modal dialog and one toast at a time. The browser's <dialog> holds the focus and gives it back.
import { useLayoutEffect, useRef } from "preact/hooks";
import { errorText, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { copyText } from "../lib/insecure-context.js";
import { reloadViews, Store, useStore } from "../lib/state.js";
import { field, form } from "./forms.js";
import { button, iconButton, notice } from "./widgets.js";

/** @import { Children } from "../lib/html.js" */

const TOAST_MS = 5000;
/** Time to notice a mistake, and to reach the button. */
const ACTION_MS = 20_000;

/** @typedef {{label: string, act: () => unknown}} ToastAction */

const dialog = new Store(/** @type {{title: string, body: Children, wide: boolean} | null} */ (null));
const message = new Store(
  /** @type {{text: string, tone: "ok" | "warn" | "bad", action?: ToastAction} | null} */ (null),
);

/** @type {(title: string, body: Children, look?: {wide?: boolean}) => void} */
export const openDialog = (title, body, { wide = false } = {}) => dialog.set({ title, body, wide });
export const closeDialog = () => dialog.set(null);
addEventListener("hashchange", closeDialog);

/** A failure stays until it is dismissed. @param {string} text @param {ToastAction} [action] */
export function toast(text, failed = false, action = undefined) {
  const own = { text: shown(text), tone: /** @type {"bad" | "ok"} */ (failed ? "bad" : "ok"), action };
  const expire = () => {
    if (message.value !== own) return;
    if (document.querySelector(".toast:hover, .toast:focus-within")) setTimeout(expire, TOAST_MS);
    else message.set(null);
  };
  message.set(own);
  if (!failed) setTimeout(expire, action ? ACTION_MS : TOAST_MS);
}

/** For a change that was made but did less than the user may think. It stays until it is dismissed. @param {string} text */
export const warningToast = (text) => message.set({ text: shown(text), tone: "warn" });

/** Ctrl+Z does it too, while the toast is shown. @type {(text: string, act: () => unknown) => void} */
export const undoToast = (text, act) => toast(text, false, { label: "Undo", act });

/** At most once for a toast. */
async function runAction() {
  const action = message.value?.action;
  message.set(null);
  try {
    await action?.act();
  } catch (error) {
    toast(errorText(error), true);
  }
  reloadViews();
}

addEventListener("keydown", (event) => {
  const isUndo = event.key === "z" && (event.ctrlKey || event.metaKey) && !event.shiftKey && !event.repeat;
  const isTyping = document.activeElement?.matches("textarea, input:not([type=checkbox])");
  if (!isUndo || isTyping || dialog.value || message.value?.action?.label !== "Undo") return;
  event.preventDefault();
  runAction();
});

/** Reports how a change without a form has ended. @param {Promise<unknown>} work @param {string} done */
export async function report(work, done) {
  await work.then(
    () => toast(done),
    (error) => toast(errorText(error), true),
  );
  reloadViews();
}

/** @param {string} title @param {import("./forms.js").FormOptions} options */
export function formDialog(title, options) {
  /** @param {Record<string, string>} values */
  const submit = async (values) => {
    const own = dialog.value;
    await options.submit(values);
    if (dialog.value === own) closeDialog();
  };
  openDialog(title, form({ ...options, submit, cancel: closeDialog }));
}

/**
 * For what is hard to undo.
 * @param {{action: string, name: string, effect: string, warnings?: Children, command: string, run: () => unknown}} what
 */
export function confirmByName({ action, name, effect, warnings, command, run }) {
  formDialog(`${action} ${name}`, {
    action,
    danger: true,
    fields: [
      html`<p>${effect}</p>${warnings}${command && html`<code>${shown(command)}</code>`}`,
      field(`Type ${shown(name)} to confirm`, "typed"),
    ],
    submit({ typed }) {
      if (typed.trim() !== name) throw new Error("that is not the name");
      return run();
    },
  });
}

/** @type {(label: string, value: string) => Children} */
export const copyField = (label, value) => html`
  <div class="inline copy">
    ${field(label, "", { value, readonly: true })}
    ${button("Copy", () => report(copyText(value), "Copied"))}
  </div>`;

/** The key that has opened a dialog must not answer it too. @param {KeyboardEvent} event */
function ignoreHeldEnter(event) {
  if (event.key === "Enter" && event.repeat && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
}

export function Overlays() {
  const [open, said] = [useStore(dialog), useStore(message)];
  const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    element.current?.close();
    if (open) element.current?.showModal();
  }, [open]);
  // When the session ends, nobody waits for the answer any more.
  useLayoutEffect(() => closeDialog, []);
  const dismiss = iconButton("close", "Dismiss", () => message.set(null));
  const action = said?.action && button(said.action.label, runAction, { kind: "quiet" });
  // Nothing outside of a modal dialog can be read or clicked.
  const toasts = html`<div class="toast" aria-live="polite">${said && notice(said.tone, said.text, action, dismiss)}</div>`;
  return html`
    <dialog ref=${element} class=${open?.wide ? "large" : undefined} aria-labelledby="dialog-title" onCancel=${closeDialog}
      onKeyDown=${ignoreHeldEnter}>
      ${
        open &&
        html`
        <h2 id="dialog-title">${shown(open.title)}</h2>
        <div key=${open} class="stack">${open.body}</div>
        ${iconButton("close", "Close", closeDialog)}${toasts}`
      }
    </dialog>
    ${!open && toasts}`;
}
