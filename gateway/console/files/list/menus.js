// What can be done with one entry, or with a selection. Nothing is offered that the rights do not allow.
import { html } from "../../lib/html.js";
import { href } from "../../lib/route.js";
import { mayShare, openShare } from "../../sharing/share.js";
import { icon } from "../../ui/icons.js";
import { iconButton } from "../../ui/widgets.js";
import { actionItems } from "../actions.js";

/** @import { MenuItem, MenuItems } from "../../ui/menu.js" */
/** @import { Entry } from "../listing.js" */

/** @param {dfs.Rights} rights */
export const mayMove = (rights) => rights.read && rights.write && rights.delete;

/** @param {Entry[]} entries @param {dfs.Rights} rights @param {(entry: Entry) => string} linkOf @returns {MenuItems} */
export function entryItems(entries, rights, linkOf) {
  if (entries.length > 1) return actionItems(entries, rights);
  const [entry] = entries;
  return [
    { label: "Open", icon: entry.isFolder ? "folder" : "eye", link: { href: linkOf(entry) }, keys: "Enter" },
    mayShare(rights) && { label: "Share", icon: "share", act: () => openShare(entry, rights) },
    !entry.isFolder && { label: "Details", icon: "info", link: { href: href("file", entry.path) } },
    "-",
    ...actionItems(entries, rights),
  ];
}

/** @param {MenuItem} item */
function barButton({ label, icon: name, act, link }) {
  return html`
    <${link ? "a" : "button"} ...${link ?? { type: "button" }} class="button quiet" title=${label} onClick=${() => act?.()}>
      ${name && icon(name)}<span>${label}</span>
    <//>`;
}

/** @param {string} title @param {Entry[]} entries @param {dfs.Rights} rights @param {() => void} clear */
export function selectionBar(title, entries, rights, clear) {
  const actions = actionItems(entries, rights).map(barButton);
  return html`
    <section class="selection list-selection" aria-label="Selection">
      <strong>${title}</strong>${actions}${iconButton("close", "Clear selection", clear)}
    </section>`;
}
