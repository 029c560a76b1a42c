// The row of an existing link, in the Share dialog and on the page Shared.
import { account, call, isAdmin, save } from "../lib/api.js";
import { bytes, count, DAY_MS, date, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { nameOf } from "../lib/route.js";
import { field, select } from "../ui/forms.js";
import { userText } from "../ui/widgets.js";
import { expiryChoices } from "./ending.js";
import { forgetLinks } from "./exposure.js";

/** @param {string} [defaultValue] */
export const labelField = (defaultValue) =>
  field("Label", "label", { defaultValue, maxlength: 255, placeholder: "Who it is for. Visitors do not see this" });

/** @param {string} days Of `expiryChoices`. */
export const lifetimeMs = (days) => Math.round(Number(days) * DAY_MS);

/** @param {string | number} unixMs */
export const expiry = (unixMs) => (Number(unixMs) ? `Expires ${date(unixMs)}` : "No expiry");

/** @param {dfs.LinkInfo} link */
function usage({ upload, uses, maxUses }) {
  if (!upload) return maxUses === "0" ? plural(uses, "download") : `${count(uses)} of ${plural(maxUses, "download")}`;
  return `${count(upload.files)} of ${plural(upload.maxFiles, "file")}, ${bytes(upload.bytes)} of ${bytes(upload.maxBytes)}`;
}

/** @param {dfs.LinkInfo} link @param {dfs.NewLinkTerms} [terms] @returns {import("./items.js").Editing} */
const editing = ({ linkId, path, details, expiresUnixMs, position }, terms) => ({
  of: details?.label || nameOf(path),
  fields: [
    labelField(details?.label),
    select("Expires", "days", [["", `Unchanged: ${date(expiresUnixMs)}`], ...expiryChoices(terms)]),
  ],
  async run({ label, days }) {
    const change = { linkId, label: label.trim(), lifetimeMs: days ? String(lifetimeMs(days)) : undefined };
    await save("SetLink", change, { position }).finally(forgetLinks);
  },
});

/**
 * All of a link's row but its beginning.
 * @param {dfs.LinkInfo} link
 * @param {{manages: boolean, terms?: dfs.NewLinkTerms, onEnd?: () => void}} context `manages`: the user manages its bucket.
 */
export function linkParts(link, { manages, terms, onEnd }) {
  const { linkId, path, user, ended } = link;
  const isOwn = user === account.value?.name;
  const isFolder = path.endsWith("/");
  const mayEnd = isOwn || isAdmin() || manages || isFolder;
  const run = async () => {
    await call(isOwn || isAdmin() || !isFolder ? "RemoveLink" : "EndFolderLink", { linkId });
    forgetLinks();
    onEnd?.();
  };
  return {
    key: linkId,
    details: [
      link.details?.label && html`<strong>${userText(link.details.label)}</strong>`,
      !isOwn && ["By ", userText(user)],
      ended ? `Created ${date(link.createdUnixMs)}` : expiry(link.expiresUnixMs),
      link.hasPassword && "Password",
      usage(link),
      !mayEnd && "Only its maker, or who manages the bucket, can end it",
    ],
    editing: isOwn && !ended && link.bound && editing(link, terms),
    ending: mayEnd && {
      action: ended ? "Remove" : "End link",
      of: nameOf(path),
      effect: `This link ${ended ? "will never work again" : "stops working for good"}. The files stay.`,
      done: ended ? "Link removed" : "Link ended",
      run,
    },
  };
}
