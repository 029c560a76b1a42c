// The deleted files of a folder that the bucket still keeps: by deletion, and by name.
import { h } from "preact";
import { useState } from "preact/hooks";
import { call } from "../lib/api.js";
import { count, date, plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { compareNames } from "../lib/order.js";
import { bucketOf, href, nameOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { fileIcon, icon } from "../ui/icons.js";
import {
  button,
  card,
  emptyState,
  iconButton,
  oneAtATime,
  pageHeader,
  pager,
  table,
  userText,
  whenLoaded,
} from "../ui/widgets.js";
import { reportFailure } from "./actions.js";
import { breadcrumbs, bucketTabs, entriesOf } from "./listing.js";
import { list, retention } from "./operations/lookup.js";
import { deletionsIn, emptyTrash, purge, restore, restoreDeletion } from "./operations/restoring.js";
import { FormerNames } from "./timeline/former.js";
import { RovingRows } from "./timeline/rows.js";

/** @import { Entry } from "./listing.js" */

const DELETED = { includeDeleted: true, onlyDeleted: true };
const PAGE_ROWS = 200;
const FIRST_DELETIONS = 3;
const NAMES_OF_DELETION = 3;
/** Each reads up to 10,000 files, and the view loads again at every change. */
const DELETION_CALLS = 5;

/** @param {string} path @param {string} cursor @param {AbortSignal} signal */
async function loadPage(path, cursor, signal) {
  // A call examines a bounded number of keys, so its page can be short or empty.
  /** @param {string} cursor @param {number} limit */
  const next = (cursor, limit) => list(path, { ...DELETED, delimiter: "/", cursor, limit });
  const page = await next(cursor, PAGE_ROWS);
  while (page.nextCursor && page.entries.length < PAGE_ROWS) {
    signal.throwIfAborted();
    const { entries, nextCursor } = await next(page.nextCursor, PAGE_ROWS - page.entries.length);
    Object.assign(page, { entries: [...page.entries, ...entries], nextCursor });
  }
  // A metadata server of an older release lists the other files too.
  const entries = entriesOf(bucketOf(path), page.entries).filter(({ info }) => !info || info.deleted);
  entries.sort((one, other) => Number(other.isFolder) - Number(one.isFolder) || compareNames(one.name, other.name));
  return { ...page, entries };
}

/** Each with some of its names, which come from the first page of all deleted files. @param {string} path @param {AbortSignal} signal */
async function loadDeletions(path, signal) {
  const [{ deletions, isPartial }, sample] = await Promise.all([
    deletionsIn(path, DELETION_CALLS, signal),
    list(path, DELETED),
  ]);
  const files = sample.entries.flatMap(({ file }) => (file?.deleted ? file : []));
  const named = deletions.map((deletion) => {
    const [first, last] = [BigInt(deletion.firstVersion), BigInt(deletion.lastVersion)];
    const own = files.filter(
      ({ ownerName, version }) => ownerName === deletion.user && BigInt(version) >= first && BigInt(version) <= last,
    );
    const names = [...new Set(own.map((file) => file.path.slice(path.length).split("/")[0] || nameOf(path)))];
    return { deletion, names: names.slice(0, NAMES_OF_DELETION), hasMore: names.length > NAMES_OF_DELETION };
  });
  // A part of a deletion would be restored as if it were all.
  return isPartial ? null : named;
}

/** @param {{path: string, mayRestore: boolean}} props */
function Deletions({ path, mayRestore }) {
  const loaded = useLoad((signal) => loadDeletions(path, signal), []);
  const [showsAll, setShowsAll] = useState(false);
  const body = whenLoaded(loaded, (all) => {
    if (!all) return html`<p class="muted padded">This trash is too large to group. Open one of its folders.</p>`;
    const rows = (showsAll ? all : all.slice(0, FIRST_DELETIONS)).map(({ deletion, names, hasMore }) => {
      const files = plural(deletion.files, "file");
      return html`
        <li key=${deletion.firstVersion}>
          <span class="avatar" aria-hidden="true">${[...deletion.user][0]}</span>
          <div>
            <p><strong>${deletion.user ? userText(deletion.user) : "The system"}</strong> deleted ${files}</p>
            <small>${date(deletion.lastUnixMs)}${names.map((name, index) => [index ? ", " : " · ", userText(name)])}${hasMore && ", …"}</small>
          </div>
          ${mayRestore && button(`Restore ${files}`, () => restoreDeletion(path, deletion))}
        </li>`;
    });
    return html`<ul class="deletions">${rows}</ul>`;
  });
  const known = loaded.data?.length ?? 0;
  const toggle = button(showsAll ? "Show fewer" : `Show ${count(known)}`, () => setShowsAll(!showsAll), {
    kind: "quiet",
  });
  return card("Recent deletions", body, known > FIRST_DELETIONS && toggle);
}

/** @param {string} folder @param {Entry} entry */
function entryName(folder, { path, name, isFolder }) {
  const label = [fileIcon(path), path === folder ? "This folder itself" : userText(name)];
  return isFolder
    ? html`<a class="entry" href=${href("trash", path)}>${label}</a>`
    : html`<span class="entry">${label}</span>`;
}

/** @param {{path: string, entries: Entry[], position: string, mayRestore: boolean, mayPurge: boolean}} props */
function DeletedFiles({ path, entries, position, mayRestore, mayPurge }) {
  const [ticked, setTicked] = useState(/** @type {Set<string>} */ (new Set()));
  const chosen = entries.filter((entry) => ticked.has(entry.path));
  /** @param {string} label @param {Entry[]} group */
  const checkbox = (label, group) => {
    const checked = group.every((entry) => ticked.has(entry.path));
    const next = checked ? chosen.filter((entry) => !group.includes(entry)) : [...chosen, ...group];
    const toggle = () => setTicked(new Set(next.map((entry) => entry.path)));
    return html`<input type="checkbox" aria-label=${shown(label)} checked=${checked} onChange=${toggle} />`;
  };
  /** @param {Entry[]} group */
  const bringBack = (group) => restore(group, position).catch(reportFailure);
  /** @type {import("../ui/widgets.js").Column<Entry>[]} */
  const columns = [
    ["Name", (entry) => entryName(path, entry), "grow"],
    ["Deleted", ({ info }) => (info ? date(info.updatedUnixMs) : "Has deleted files"), "wide"],
    ["By", ({ info }) => info && userText(info.ownerName), "wide"],
  ];
  if (mayRestore || mayPurge)
    columns.unshift([checkbox("Select all", entries), (entry) => checkbox(`Select ${entry.name}`, [entry]), "tick"]);
  if (mayRestore)
    columns.push([
      "Actions",
      (entry) => html`
        <button type="button" class="button quiet" aria-label="Restore ${shown(entry.name)}" onClick=${oneAtATime(entry.path, () => bringBack([entry]))}>
          ${icon("restore")}Restore
        </button>`,
      "actions",
    ]);
  return [
    card(
      "Deleted files",
      h(
        RovingRows,
        null,
        table(entries, (entry) => entry.path, columns),
      ),
    ),
    chosen.length > 0 &&
      html`
      <section class="selection row trash-selection" aria-label="Selection">
        <strong>${count(chosen.length)} selected</strong>
        ${mayRestore && button("Restore", () => bringBack(chosen), { icon: "restore", kind: "quiet" })}
        ${mayPurge && button("Delete for good", () => purge(chosen, position), { icon: "trash", kind: "quiet" })}
        ${iconButton("close", "Clear selection", () => setTicked(new Set()))}
      </section>`,
  ];
}

/** @param {import("../lib/route.js").Route} route */
export function Trash({ path: typed, query: { cursor = "" } }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const loaded = useLoad((signal) => loadPage(path, cursor, signal), [cursor]);
  const bucket = useLoad(() => call("GetBucket", { name: bucketOf(path) }), []).data;
  useLive(path);
  const page = loaded.data;
  const [mayRestore, mayPurge] = [page?.rights?.write ?? true, page?.rights?.purge ?? true];
  const empty =
    page?.entries.length && mayPurge && button("Empty trash", () => emptyTrash(path, page.position), { icon: "trash" });
  const content = whenLoaded(loaded, ({ entries, position, nextCursor }) => [
    entries.length
      ? [
          !cursor && h(Deletions, { path, mayRestore }),
          h(DeletedFiles, { path, entries, position, mayRestore, mayPurge }),
        ]
      : html`<div class="card">${emptyState("trash", "The trash is empty", "What is deleted in this folder shows up here.")}</div>`,
    pager(cursor && href("trash", path), nextCursor && href("trash", path, { cursor: nextCursor })),
  ]);
  return [
    breadcrumbs(path),
    pageHeader(userText(nameOf(path)), null, empty || null),
    bucketTabs("Trash", path),
    h(FormerNames, { path, view: "trash" }),
    content,
    bucket && html`<small>${retention(bucket)}</small>`,
  ];
}
