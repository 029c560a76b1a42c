// Publishing on IPFS.
import { checkbox } from "../admin/fields.js";
import { call } from "../lib/api.js";
import { count, date, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { form } from "../ui/forms.js";
import { copyField, toast, warningToast } from "../ui/overlays.js";
import { notice, whenLoaded } from "../ui/widgets.js";
import { isBucket, keepFocus } from "./items.js";
import { publicUrl } from "./links.js";

/** A folder with all that is in it. Tells the user how it ended. @param {string} path */
export async function unpublish(path, onlyOld = false) {
  const { stillPublished, more, partial } = await call("UnpublishPath", { path, onlyOld });
  const named = stillPublished.map((other) => other.slice(1)).join(", ");
  const warning = [
    named && `Still published as ${named}${more ? ` and ${count(more)} more` : ""}, with the same content and address.`,
    partial && "The search for other paths with the same content was not complete, so it may still be public.",
  ]
    .filter(Boolean)
    .join(" ");
  if (warning) warningToast(`Unpublished. ${warning}`);
  else toast("Unpublished");
}

/** Tells the user what was left out and what has ended. @param {string} path @param {Record<string, string>} choices */
async function publish(path, { hidden, keepOld }) {
  const { replaced, leftOut } = await call("PublishPath", { path, hidden: Boolean(hidden), keepOld: Boolean(keepOld) });
  const more = leftOut.count - leftOut.paths.length;
  const notes = [
    leftOut.count > 0 && `Hidden and left out: ${leftOut.paths.join(", ")}${more ? ` and ${count(more)} more` : ""}.`,
    replaced.length > 0 && `Ended ${plural(replaced.length, "earlier CID")}.`,
  ].filter(Boolean);
  if (notes.length > 0) toast(`Published. ${notes.join(" ")}`);
}

/** @param {string} path */
const whatOf = (path) =>
  path.endsWith("/") ? `the files of this ${isBucket(path) ? "bucket" : "folder"} and its subfolders` : "this file";

/** @param {string} path @param {{cid: string, unixMs: number}[]} old */
const earlierCids = (path, old) =>
  old.length > 0 && [
    notice("warn", `${plural(old.length, "earlier CID still serves", "earlier CIDs still serve")} older content.`),
    old.map(({ cid, unixMs }) => copyField(`Earlier CID of ${date(unixMs)}`, cid)),
    form({
      action: "End earlier CIDs",
      fields: null,
      inline: true,
      submit: () => unpublish(path, true).then(keepFocus),
    }),
  ];

/** @param {{path: string}} props */
export function Publication({ path }) {
  const isFolder = path.endsWith("/");
  return whenLoaded(
    useLoad(() => call("FindCid", { path }), []),
    ({ cid, current, old, hasPublishedFiles }) => [
      cid && notice(current ? "ok" : "warn", current ? "Published" : "An older version is published."),
      !cid && hasPublishedFiles && notice("warn", "Files in here are published."),
      html`<p class="muted">Publishing puts ${whatOf(path)} on IPFS, where anyone who knows its address (CID) can read it. Copies that others fetch cannot be taken back.</p>`,
      cid && [copyField("CID", cid), copyField("Gateway address", publicUrl(`/ipfs/${cid}`))],
      earlierCids(path, old),
      (!cid || !current || isFolder) &&
        form({
          action: cid ? "Publish again" : "Publish",
          fields: [
            isFolder && checkbox("Include hidden files, such as .env", "hidden"),
            cid && checkbox("Keep serving the old content under its CID", "keepOld"),
          ],
          submit: (choices) => publish(path, choices).then(keepFocus),
        }),
      (cid || hasPublishedFiles) &&
        form({ action: "Unpublish", fields: null, inline: true, submit: () => unpublish(path).then(keepFocus) }),
    ],
  );
}
