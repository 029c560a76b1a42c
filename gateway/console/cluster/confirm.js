// Asks before a change of the cluster, and says what will happen.
import { html } from "../lib/html.js";
import { formDialog, toast } from "../ui/overlays.js";

/** For what can be taken back. @param {{title: string, action: string, effect: string, done: string, danger?: boolean, run: () => Promise<unknown>}} change */
export function confirmChange({ title, action, effect, done, danger, run }) {
  const submit = async () => {
    await run();
    toast(done);
  };
  formDialog(title, { action, danger, fields: html`<p>${effect}</p>`, submit });
}
