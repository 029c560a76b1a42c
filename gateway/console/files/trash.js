// The deleted files of a folder that the bucket still keeps.
import { call } from "../lib/api.js";
import { date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { bucketOf, href, nameOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { button, emptyState, pageHeader, pager, table, userText, whenLoaded } from "../ui/widgets.js";
import { retention } from "./actions.js";
import { runBatch } from "./batch.js";
import { breadcrumbs, bucketTabs, filesOf, kindOf, listPage } from "./listing.js";

/** @import { Entry } from "./listing.js" */

const DELETED = { includeDeleted: true, onlyDeleted: true };

/** @param {dfs.FileInfo} file */
async function restoreFile({ path, deleted }) {
  // A metadata server of an older release lists the other files too.
  if (!deleted) return;
  const last = (await call("ListVersions", { file: { path } })).versions.find((version) => !version.deleted);
  if (!last) throw new Error("its content is no longer kept");
  await call("Copy", { from: { path, version: last.version }, to: path, ifVersion: "0" });
}

/** @param {Entry} entry */
const restore = (entry) =>
  runBatch(`Restoring ${nameOf(entry.path)}`, {
    verb: "restored",
    files: (signal) => filesOf([entry], signal, DELETED),
    change: restoreFile,
  });

/** @param {Entry} entry */
function entryName({ path, file }) {
  const name = [icon(kindOf(path)), shown(nameOf(path))];
  return file
    ? html`<span class="entry">${name}</span>`
    : html`<a class="entry" href=${href("trash", path)}>${name}</a>`;
}

/** @param {import("../lib/route.js").Route} route */
export function Trash({ path, query: { cursor } }) {
  const loaded = useLoad((signal) => listPage(path, { ...DELETED, delimiter: "/", cursor }, signal), [cursor]);
  const bucket = useLoad(() => call("GetBucket", { name: bucketOf(path) }), []).data;
  useLive(path);
  const list = whenLoaded(loaded, (page) => [
    page.entries.length
      ? table(
          page.entries.filter(({ file }) => !file || file.deleted),
          (entry) => entry.path,
          [
            ["Name", entryName, "grow"],
            ["Deleted", ({ file }) => file && date(file.updatedUnixMs), "wide"],
            ["By", ({ file }) => file && userText(file.ownerName), "wide"],
            ["Actions", (entry) => button(entry.file ? "Restore" : "Restore all", () => restore(entry)), "actions"],
          ],
        )
      : emptyState("trash", "The trash is empty", "What is deleted in this folder shows up here."),
    pager(cursor && href("trash", path), page.cursor && href("trash", path, { cursor: page.cursor })),
  ]);
  return html`
    ${breadcrumbs(path)}${pageHeader(userText(nameOf(path)), null)}${bucketTabs("Trash", path)}
    <div class="card"><header class="muted">${bucket && retention(bucket)}</header>${list}</div>`;
}
