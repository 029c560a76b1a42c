// Dialogs whose answer the caller waits for.
import { h } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { formDialog, openDialog } from "../../ui/overlays.js";

/** @import { Children } from "../../lib/html.js" */

/** However its dialog ends. @param {{onClose: () => void}} props */
function Watcher({ onClose }) {
  useLayoutEffect(() => onClose, [onClose]);
  return null;
}

/** Null if it is closed. Whoever answers closes it. @type {<T>(title: string, body: (answer: (value: T) => void) => Children) => Promise<T | null>} */
export const ask = (title, body) =>
  new Promise((answer) => openDialog(title, [body(answer), h(Watcher, { onClose: () => answer(null) })]));

/**
 * What `submit` returns, or null if it is closed. If `submit` throws, the form stays and says why.
 * @template T
 * @param {string} title
 * @param {{action: string, danger?: boolean, fields: Children, submit: (values: Record<string, string>) => T | Promise<T>}} options
 * @returns {Promise<T | null>}
 */
export const askForm = (title, options) =>
  new Promise((answer) => {
    /** @type {T | null} */
    let result = null;
    formDialog(title, {
      ...options,
      fields: [options.fields, h(Watcher, { onClose: () => answer(result) })],
      async submit(values) {
        result = await options.submit(values);
      },
    });
  });

/** For a step that has no way back. @type {(title: string, action: string, fields: Children) => Promise<boolean>} */
export const confirm = async (title, action, fields) =>
  Boolean(await askForm(title, { action, danger: true, fields, submit: () => true }));
