// Downloads are the browser's own, so that it streams them to disk. Each is a navigation in a tab of its own, in which a refusal can
// be read. No link has the attribute `download`: if the user has accepted the certificate by hand, Chromium cancels such a download
// whenever it needs a new connection.
import { downloadUrl } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { parentOf } from "../../lib/route.js";
import { openDialog } from "../../ui/overlays.js";
import { iconButton, userText } from "../../ui/widgets.js";

/** @import { Entry } from "../listing.js" */

/** @param {string} folder @param {Entry[]} entries */
function fromFolder(folder, entries) {
  if (entries.length === 1)
    return Object.assign(document.createElement("a"), { href: downloadUrl(entries[0].path), target: "_blank" }).click();
  const value = JSON.stringify(entries.map(({ path }) => path.slice(folder.length)));
  const form = document.createElement("form");
  Object.assign(form, { method: "post", action: downloadUrl(folder), target: "_blank", hidden: true });
  form.append(Object.assign(document.createElement("input"), { type: "hidden", name: "names", value }));
  document.body.append(form);
  form.submit();
  form.remove();
}

/** One file as it is, and all else as a zip. @param {Entry[]} entries */
export function download(entries) {
  const groups = [...Map.groupBy(entries, ({ path }) => parentOf(path))];
  if (!groups.length) return;
  if (groups.length === 1) return fromFolder(...groups[0]);
  // Browsers allow one tab for each click.
  const rows = groups.map(
    ([folder, group]) => html`
      <li class="download-row">
        <div>${userText(folder)}<small>${plural(group.length, "item")}</small></div>
        ${iconButton("download", `Download from ${folder}`, () => fromFolder(folder, group))}
      </li>`,
  );
  const body = html`<p>These are in several folders, and each is a download of its own.</p><ul class="problem-list">${rows}</ul>`;
  openDialog(`Download ${plural(entries.length, "item")}`, body);
}
