// A folder: its entries, and what can be done in it. Files and folders can be dropped on it.
import { h } from "preact";
import { useRef } from "preact/hooks";
import { bytes, count, plural, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { bucketOf, href, keyOf, nameOf, parentOf, replaceRoute } from "../lib/route.js";
import { useMarks } from "../sharing/marks.js";
import { mayShare, openShare } from "../sharing/share.js";
import { menuButton } from "../ui/menu.js";
import { button, emptyState, pager, skeleton, userText, whenLoaded } from "../ui/widgets.js";
import { download, newFile, newFolder } from "./actions.js";
import { MAX_WHOLE, useContents } from "./list/contents.js";
import { EntryList } from "./list/list.js";
import { useShared } from "./list/shared.js";
import { LayoutSwitch, SearchField } from "./list/toolbar.js";
import { breadcrumbs, entryOf, refusal } from "./listing.js";
import { pickFiles, useDrop } from "./picking.js";
import { UnfinishedUploads } from "./tray.js";

/** @import { Entry } from "./listing.js" */

/** @param {string} path @param {dfs.Rights} rights @param {boolean} isEmpty @returns {import("../ui/menu.js").MenuItems} */
const folderItems = (path, { read, write, versions, manage }, isEmpty) => [
  write && { label: "New folder", icon: "folder-plus", act: () => newFolder(path) },
  write && { label: "New text file", icon: "new-file", act: () => newFile(path) },
  write && { label: "Upload folder", icon: "upload", act: () => pickFiles(path, true) },
  read && !isEmpty && { label: "Download as zip", icon: "download", act: () => download([entryOf(path)]) },
  "-",
  versions && { label: "Trash", icon: "trash", link: { href: href("trash", path) } },
  versions && { label: "History", icon: "history", link: { href: href("history", path) } },
  { label: "Activity", icon: "activity", link: { href: href("activity", path) } },
  "-",
  manage && { label: "Bucket settings", icon: "settings", link: { href: href("settings", `/${bucketOf(path)}/`) } },
];

/** @param {string} path @param {dfs.Rights} rights @param {boolean} isEmpty */
const tools = (path, rights, isEmpty) => html`
  ${h(SearchField, { path })}
  <div class="row">
    ${h(LayoutSwitch, null)}
    ${mayShare(rights) && button("Share", () => openShare(entryOf(path), rights), { icon: "share" })}
    ${rights.write && button("New folder", () => newFolder(path), { icon: "folder-plus", kind: "wide" })}
    ${rights.write && button("Upload files", () => pickFiles(path, false), { icon: "upload", kind: "primary" })}
    ${menuButton("More", () => folderItems(path, rights, isEmpty))}
  </div>`;

/** @param {Entry[]} entries */
function summary(entries) {
  const files = entries.flatMap(({ info }) => info ?? []);
  const folders = entries.length - files.length;
  const parts = [
    folders && plural(folders, "folder"),
    files.length && `${plural(files.length, "file")} (${bytes(sum(files, (file) => file.size))})`,
  ];
  return parts.filter(Boolean).join(" and ");
}

/** @param {string} path @param {string} after */
function largeNote(path, after) {
  /** @param {{target: HTMLInputElement}} event */
  const onInput = ({ target }) => replaceRoute(href("files", path, { after: target.value }));
  return html`
    <div class="list-large row spread">
      <span class="muted">Folders with more than ${count(MAX_WHOLE)} entries are shown in pages, by name, with capitals first.</span>
      <input type="search" aria-label="Go to name" placeholder="Go to name" autocapitalize="none" value=${after} onInput=${onInput} />
    </div>`;
}

/** @param {string} path @param {dfs.Rights} rights */
const trashLink = (path, rights) =>
  rights.versions && html`<a class="button" href=${href("trash", path)}>Look in the trash</a>`;

/** @param {string} path @param {dfs.Rights} rights */
function missing(path, rights) {
  const up = html`<a class="button" href=${href("files", parentOf(path))}>Go to the folder above</a>`;
  const ways = html`<div class="row">${up}${trashLink(path, rights)}</div>`;
  return emptyState("folder", "This folder does not exist", "It may have been renamed, moved or deleted.", ways);
}

/** For a folder that the user may not list. @param {string} path @param {string[]} shared */
function waysBelow(path, shared) {
  const below = shared.filter((folder) => folder !== path);
  if (!below.length) return null;
  const links = below.map(
    (folder) => html`<a class="button" href=${href("files", folder)}>${userText(folder.slice(path.length, -1))}</a>`,
  );
  return emptyState("folder", "You can open only some folders here", "", html`<div class="row">${links}</div>`);
}

/** @param {string} path @param {dfs.Rights} rights @param {boolean} isEmptied */
function empty(path, rights, isEmptied) {
  if (isEmptied)
    return emptyState(
      "folder",
      "Nothing is left in this folder",
      "Its files were moved or deleted.",
      trashLink(path, rights),
    );
  return rights.write
    ? emptyState("upload", "This folder is empty", "Upload files, or drop files and folders here.")
    : emptyState("folder", "This folder is empty", "Files that others add will appear here.");
}

/** @param {import("../lib/route.js").Route} route */
export function Folder({ view, path: typed, query }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const { cursor, after = "" } = query;
  const { entries, error, extent, hasKeys, nextCursor, rights: current } = useContents(path, { cursor, after });
  useLive(path);
  const { root, shared } = useShared(path);
  // The header stays while another page loads.
  const seen = useRef({ rights: current, hadKeys: false });
  seen.current = { rights: current ?? seen.current.rights, hadKeys: seen.current.hadKeys || hasKeys };
  const { rights, hadKeys } = seen.current;
  // A folder is only the beginning of its files' names. A bucket and a shared folder exist without any.
  const isAbsent = entries && extent === "whole" && !hadKeys && keyOf(path) !== "" && !shared.includes(path);
  const refused = refusal(error) && (root ? (waysBelow(path, shared) ?? refusal(error)) : skeleton());
  const isUsable = rights && !refused && !isAbsent;
  const marksOf = useMarks(path, isUsable ? rights : undefined);
  const isDragging = useDrop(path, Boolean(isUsable && rights.write));

  const data = isAbsent && !root ? undefined : entries;
  const list = whenLoaded({ data, error }, (entries) => {
    if (!rights) return null;
    if (isAbsent) return missing(path, rights);
    if (entries.length) return h(EntryList, { route: { view, path, query }, entries, rights, extent, marksOf });
    if (extent === "page") return emptyState("search", "No more names", "Nothing comes after this name.");
    return empty(path, rights, !hasKeys && hadKeys && keyOf(path) !== "");
  });
  const footer =
    extent === "page"
      ? pager((cursor || after) && href("files", path), nextCursor && href("files", path, { cursor: nextCursor }))
      : entries?.[0] &&
        html`<small class="list-summary">${extent === "whole" ? summary(entries) : "Loading the rest…"}</small>`;
  return html`
    ${breadcrumbs(path)}
    <header class="list-header">
      <div class="list-title"><h1>${userText(nameOf(path))}</h1>${marksOf({ path })}</div>
      ${isUsable && tools(path, rights, !hasKeys)}
    </header>
    ${isUsable && rights.write && h(UnfinishedUploads, { path })}
    <div class="card list-card ${isDragging ? "dropping" : ""}">
      ${refused ?? [extent === "page" && largeNote(path, after), list, footer]}
    </div>`;
}
