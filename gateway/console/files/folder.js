// One page of a folder. Files and folders can be dropped on it.
import { h } from "preact";
import { useState } from "preact/hooks";
import { downloadUrl, hasCode } from "../lib/api.js";
import { bytes, date, plural, shown, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { href, keyOf, nameOf, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { button, emptyState, iconButton, pageHeader, pager, table, userText, whenLoaded } from "../ui/widgets.js";
import { createEntry, deleteEntries, moveEntries, renameEntry } from "./actions.js";
import { breadcrumbs, bucketTabs, kindOf, listPage } from "./listing.js";
import { pickFiles, useDrop } from "./picking.js";
import { share } from "./share.js";
import { UnfinishedUploads } from "./tray.js";

/** @import { Entry } from "./listing.js" */

/** @param {Entry} entry */
function rowActions(entry) {
  const name = shown(nameOf(entry.path));
  // A zip opens a tab, in which a refusal can be read.
  const target = entry.file ? { download: "" } : { target: "_blank" };
  return [
    html`<a class="icon-button" href=${downloadUrl(entry.path)} ...${target} title="Download" aria-label="Download ${name}">
      ${icon("download")}
    </a>`,
    iconButton("edit", `Rename ${name}`, () => renameEntry(entry)),
    iconButton("trash", `Delete ${name}`, () => deleteEntries([entry])),
    iconButton("link", `Share ${name}`, () => share(entry.path)),
  ];
}

/** @param {Entry[]} entries */
function summary(entries) {
  const files = entries.flatMap(({ file }) => file ?? []);
  const [folders, size] = [plural(entries.length - files.length, "folder"), bytes(sum(files, (file) => file.size))];
  return html`<small class="summary">${folders}, and ${plural(files.length, "file")} with ${size}</small>`;
}

/** @param {{folder: string, entries: Entry[]}} props */
function EntryTable({ folder, entries }) {
  const [ticked, setTicked] = useState(/** @type {string[]} */ ([]));
  const chosen = entries.filter(({ path }) => ticked.includes(path));
  /** @param {string} label @param {string[]} paths */
  const checkbox = (label, paths) => {
    const checked = paths.every((path) => ticked.includes(path));
    const toggle = () => setTicked(checked ? ticked.filter((path) => !paths.includes(path)) : [...ticked, ...paths]);
    return html`<input type="checkbox" aria-label=${shown(label)} checked=${checked} onChange=${toggle} />`;
  };
  /** @param {Entry} entry */
  const link = ({ path, file }) =>
    html`<a class="entry" href=${href(file ? "file" : "files", path)}>${icon(kindOf(path))}${userText(nameOf(path))}</a>`;
  return [
    table(entries, ({ path }) => path, [
      [
        checkbox(
          "Select all",
          entries.map(({ path }) => path),
        ),
        ({ path }) => checkbox(`Select ${nameOf(path)}`, [path]),
        "tick",
      ],
      ["Name", link, "grow"],
      ["Size", ({ file }) => file && bytes(file.size), "number"],
      ["Modified", ({ file }) => file && date(file.updatedUnixMs), "wide"],
      ["By", ({ file }) => file && userText(file.ownerName), "wide"],
      ["Actions", rowActions, "actions wide on-hover"],
    ]),
    chosen.length > 0 &&
      html`
      <div class="selection row">
        <strong>${chosen.length} selected</strong>
        ${chosen.length === 1 && button("Rename", () => renameEntry(chosen[0]))}
        ${button("Move", () => moveEntries(chosen, folder))}${button("Delete", () => deleteEntries(chosen))}
      </div>`,
  ];
}

/** @param {import("../lib/route.js").Route} route */
export function Folder({ path: typed, query: { q = "", after = "", cursor } }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const request = { delimiter: "/", cursor, startAfter: after && keyOf(path) + after };
  const loaded = useLoad((signal) => listPage(path + q, request, signal), [q, request]);
  useLive(path);
  const isDragging = useDrop(path);
  /** @type {(label: string, name: string, value: string) => unknown} */
  const filter = (label, name, value) => {
    /** @param {{target: HTMLInputElement}} event */
    const onInput = ({ target }) => replaceRoute(href("files", path, { [name]: target.value }));
    return html`<input type="search" aria-label=${label} placeholder=${label} value=${value} onInput=${onInput} />`;
  };
  const isPaged = Boolean(cursor || after || loaded.data?.cursor);
  const list = whenLoaded(loaded, (page) => {
    // An empty file with the folder's own name only keeps the folder in existence.
    const entries = page.entries.filter((entry) => entry.path !== path || entry.file?.size !== "0");
    if (!isPaged) entries.sort((one, other) => Number(Boolean(one.file)) - Number(Boolean(other.file)));
    const nothing =
      q || isPaged
        ? emptyState("search", "Nothing found", "The search matches the beginning of names, and is case-sensitive.")
        : emptyState("upload", "This folder is empty", "Drop files or folders here to upload them.");
    return [
      entries.length ? h(EntryTable, { folder: path, entries }) : nothing,
      !isPaged && entries.length > 0 && summary(entries),
      pager(
        (cursor || after) && href("files", path, { q }),
        page.cursor && href("files", path, { q, cursor: page.cursor }),
      ),
    ];
  });
  if (hasCode(loaded.error, "bucket_not_found"))
    return [breadcrumbs(path), pageHeader(userText(nameOf(path)), null), list];
  const header = pageHeader(
    userText(nameOf(path)),
    null,
    button("Share", () => share(path), { icon: "link" }),
    button("Upload folder", () => pickFiles(path, true), { icon: "folder", kind: "wide" }),
    button("Upload files", () => pickFiles(path, false), { icon: "upload", kind: "primary" }),
  );
  return html`
    ${breadcrumbs(path)}${header}${bucketTabs("Browse", path)}${h(UnfinishedUploads, { path })}
    <div class="card ${isDragging ? "dropping" : ""}">
      <header>
        <div class="row">${filter("Search by prefix", "q", q)}${isPaged && filter("Jump to names after", "after", after)}</div>
        <div class="row">
          ${button("New folder", () => createEntry(path, true), { icon: "plus", kind: "quiet" })}
          ${button("New file", () => createEntry(path, false), { icon: "plus", kind: "quiet" })}
          <a class="button quiet" href=${downloadUrl(path)} target="_blank">${icon("download")}Zip</a>
        </div>
      </header>
      ${list}
    </div>`;
}
