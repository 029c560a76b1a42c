// Trash and history stay with a name. So a folder that was renamed or moved points to the names that it had.
import { call } from "../../lib/api.js";
import { date } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { bucketOf, href, keyOf } from "../../lib/route.js";
import { useLoad } from "../../lib/state.js";
import { closeDialog } from "../../ui/overlays.js";
import { notice, userText } from "../../ui/widgets.js";

const LEFT_BEHIND = {
  trash: "What was deleted before that is in the trash of the former name.",
  history:
    "Files that were deleted before that, and with versioning all earlier versions, are under the former name. To undo the change itself, move or rename the folder back.",
};

/** `at`: the moment that the history shows. @param {{path: string, view: keyof typeof LEFT_BEHIND, at?: number}} props */
export function FormerNames({ path, view, at }) {
  const request = { bucket: bucketOf(path), prefix: keyOf(path), includeDeleted: true, limit: 1 };
  const names = useLoad(() => call("List", request), [path]).data?.formerFolders ?? [];
  const lines = names.map(({ path: former, unixMs, user }) => {
    const query = view === "history" ? { at: String(Math.min(at ?? Infinity, Number(unixMs) - 1)) } : {};
    const name = html`<a class="former-name" href=${href(view, former, query)} onClick=${closeDialog}>${userText(former.slice(1, -1))}</a>`;
    return html`<p>This folder was ${name} until ${date(unixMs)}${user && [", when ", userText(user), " moved or renamed it"]}.</p>`;
  });
  return names.length > 0 ? notice("info", [lines, html`<p>${LEFT_BEHIND[view]}</p>`]) : null;
}
