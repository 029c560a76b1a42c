// Names the files that were skipped or have failed: the first ones in a tray, more in a dialog, and all in a file.
import { count, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { nameOf } from "../../lib/route.js";
import { saveAs } from "../../lib/save.js";
import { closeDialog, openDialog } from "../../ui/overlays.js";
import { button, userText } from "../../ui/widgets.js";

/** @import { Children } from "../../lib/html.js" */
/** @typedef {{path: string, why?: string}} Named */

const IN_TRAY = 3;
const IN_DIALOG = 500;

/** @param {string} title @param {Named[]} files */
function showAll(title, files) {
  const save = async () => {
    const { csvText } = await import("../../lib/csv.js");
    saveAs("files.csv", csvText([["File", "Reason"], ...files.map(({ path, why = "" }) => [path, why])]));
  };
  const rows = files
    .slice(0, IN_DIALOG)
    .map(({ path, why = "" }) => html`<li>${userText(path)}<small>${userText(why)}</small></li>`);
  const body = html`
    <ul class="problem-list scrolls" tabindex="0" aria-label="Files">${rows}</ul>
    ${files.length > IN_DIALOG && html`<small>These are the first ${IN_DIALOG}. The saved list has all.</small>`}
    <div class="row end">${button("Save list", save, { icon: "download" })}${button("Done", closeDialog)}</div>`;
  openDialog(title, body, { wide: true });
}

/** `what` is as in "3 files skipped". @type {(tone: string, what: string, files: Named[], ...actions: Children[]) => Children} */
export function problemList(tone, what, files, ...actions) {
  if (!files.length) return null;
  const hasFolders = files.some(({ path }) => path.endsWith("/"));
  const title = `${plural(files.length, hasFolders ? "item" : "file")} ${what}`;
  const first = files
    .slice(0, IN_TRAY)
    .map(({ path, why }) => html`<p><span>${userText(nameOf(path))}</span>${why && [": ", userText(why)]}</p>`);
  const all = files.length > IN_TRAY && button(`Show all ${count(files.length)}`, () => showAll(title, [...files]));
  return html`
    <div class="problems ${tone}">
      <strong role="status">${title}</strong>${first}
      ${(all || actions.length > 0) && html`<div class="row">${actions}${all}</div>`}
    </div>`;
}
