// A folder as it was at a moment.
import { h } from "preact";
import { useState } from "preact/hooks";
import { call, contentUrl } from "../lib/api.js";
import { bytes, date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { compareNames } from "../lib/order.js";
import { href, nameOf, parentOf, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { fileIcon, icon } from "../ui/icons.js";
import {
  badge,
  button,
  emptyState,
  iconButton,
  notice,
  pageHeader,
  pager,
  table,
  userText,
  whenLoaded,
} from "../ui/widgets.js";
import { useRoot } from "./list/shared.js";
import { breadcrumbs, bucketTabs, refusal } from "./listing.js";
import { failureText } from "./timeline/failures.js";
import { FormerNames } from "./timeline/former.js";
import { HOUR_MS, MomentPicker } from "./timeline/moment.js";
import { openRestore } from "./timeline/restore.js";
import { loadAccess, retentionMs, retentionText } from "./timeline/retention.js";
import { RovingRows } from "./timeline/rows.js";

/** @import { Access } from "./timeline/retention.js" */
/** A folder has neither `file` nor `failure`. @typedef {{path: string, file?: dfs.EarlierFile, failure?: dfs.FileFailure}} Row */

/** A call covers 1,000 names, which may all be newer than the moment. */
const MAX_CALLS_PER_PAGE = 20;
const LAST_DATE_MS = Date.UTC(9999, 0);

/** @param {string} path @param {number} asOfUnixMs @param {string | undefined} cursor @param {AbortSignal} signal */
async function loadPage(path, asOfUnixMs, cursor, signal) {
  for (let calls = 1; ; calls++) {
    signal.throwIfAborted();
    const { folders, files, failed, partial, nextCursor } = await call("BrowseAsOf", { path, asOfUnixMs, cursor });
    /** @type {Row[][]} */
    const groups = [
      folders.map((path) => ({ path })),
      [
        ...files.map((file) => ({ path: file.path, file })),
        ...failed.map((failure) => ({ path: failure.path, failure })),
      ],
    ];
    const rows = groups.flatMap((group) =>
      group.sort((one, other) => compareNames(nameOf(one.path), nameOf(other.path))),
    );
    if (rows.length || !nextCursor || calls === MAX_CALLS_PER_PAGE) return { rows, partial, nextCursor };
    cursor = nextCursor;
  }
}

/** @param {Row} row @param {number} at */
function nameCell({ path, file, failure }, at) {
  const name = userText(nameOf(path));
  if (failure)
    return html`<span class="entry history-gone">${fileIcon(path)}<span>${name}<small class="history-note">${failureText(failure)}</small></span></span>`;
  if (!file)
    return html`<a class="entry" href=${href("history", path, { at: String(at) })}>${fileIcon(path)}${name}</a>`;
  const since = { same: null, changed: badge("Changed since", "warn"), deleted: badge("Deleted since", "bad") }[
    file.now
  ];
  return html`<span class="entry">${fileIcon(path)}<span class="row">${name}${since}</span></span>`;
}

/** @param {dfs.EarlierFile} file @param {number} at @param {Access} access */
const fileActions = ({ path, version, now }, at, { bucket, rights }) => [
  rights.write &&
    now !== "same" &&
    iconButton("restore", `Restore ${nameOf(path)}`, () => openRestore({ path, at, bucket, rights })),
  rights.read &&
    html`<a class="icon-button" href=${contentUrl(path, version)} target="_blank" title="Download this version" aria-label="Download ${shown(nameOf(path))}">
      ${icon("download")}
    </a>`,
];

/** @param {string} title @param {string} path */
const nothingThen = (title, path) =>
  emptyState(
    "history",
    title,
    "The activity shows when something happened here.",
    html`<a class="button" href=${href("activity", path)}>Show activity</a>`,
  );

/** @param {{path: string, at: number, cursor?: string, access: Access}} props */
function EarlierFolder({ path, at, cursor, access }) {
  const loaded = useLoad((signal) => loadPage(path, at, cursor, signal), [at, cursor]);
  /** @param {string} [cursor] */
  const page = (cursor) => href("history", path, { at: String(at), cursor });
  // A step back by exactly the retention is a little further when it is drawn.
  const isTooEarly = at < Date.now() - retentionMs(access.bucket) - 60_000;
  return whenLoaded(loaded, ({ rows, partial, nextCursor }) => [
    isTooEarly
      ? notice(
          "warn",
          "This is further back than the history goes. Files that changed or were deleted since may be missing.",
        )
      : partial && notice("warn", "Files that were renamed or deleted for good since then may be missing here."),
    rows.length
      ? h(
          RovingRows,
          null,
          table(rows, (row) => `${row.path} ${Boolean(row.file)}`, [
            ["Name", (row) => nameCell(row, at), "grow"],
            ["Size", ({ file }) => file && bytes(file.size), "number wide"],
            ["Saved", ({ file }) => file && date(file.unixMs), "wide"],
            ["Actions", ({ file }) => file && fileActions(file, at, access), "actions"],
          ]),
        )
      : nothingThen(cursor || nextCursor ? "Nothing of then is on this page" : "No files of that time", path),
    pager(cursor && page(), nextCursor && page(nextCursor)),
  ]);
}

/** @param {import("../lib/route.js").Route} route */
export function History({ path: typed, query }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const [opened] = useState(Date.now());
  const loaded = useLoad((signal) => loadAccess(path, signal), []);
  const { bucket, rights } = loaded.data ?? {};
  const named = Math.floor(Number(query.at));
  const at = named > 0 && named < LAST_DATE_MS ? named : opened - Math.min(HOUR_MS, bucket ? retentionMs(bucket) : 0);
  const isBeforeBucket = at < Number(bucket?.createdUnixMs);
  const root = useRoot(path);
  /** @param {number} unixMs */
  const choose = (unixMs) => replaceRoute(href("history", path, { at: String(unixMs) }));
  const header = pageHeader(
    userText(nameOf(path)),
    null,
    rights?.versions &&
      root &&
      root !== path &&
      html`<a class="icon-button" href=${href("history", parentOf(path), { at: String(at) })} title="Folder above" aria-label="Folder above">
        ${icon("arrow-up")}
      </a>`,
    bucket &&
      rights?.versions &&
      rights.write &&
      !isBeforeBucket &&
      button("Restore to this moment", () => openRestore({ path, at, bucket, rights }), {
        icon: "restore",
        kind: "primary",
      }),
  );
  const body = whenLoaded(loaded, (access) =>
    access.rights.versions
      ? html`
        ${h(FormerNames, { path, view: "history", at })}
        <div class="card">
          ${h(MomentPicker, { at, reachMs: retentionMs(access.bucket), choose })}
          ${isBeforeBucket ? nothingThen("This bucket did not exist yet", path) : h(EarlierFolder, { path, at, cursor: query.cursor, access })}
        </div>
        <small>${retentionText(access.bucket)} Renamed files have today's names, and folders that were made later are listed empty.</small>`
      : emptyState(
          "lock",
          "The history is for those who can edit",
          "Ask the folder's owner if you need an earlier version.",
        ),
  );
  const refused = refusal(loaded.error);
  if (refused) return [breadcrumbs(path), header, refused];
  return [breadcrumbs(path), header, bucketTabs("History", path), body];
}
