// What the trash offers: restore, and delete for good. Each acts on what the user has seen, and on nothing deleted later.
import { call } from "../../lib/api.js";
import { date, plural, sum } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { nameOf } from "../../lib/route.js";
import { userText } from "../../ui/widgets.js";
import { describe } from "../actions.js";
import { askForm, confirm } from "./ask.js";
import { acceptsReaders } from "./audience.js";
import { runOperation } from "./run.js";

/** @import { Entry } from "../listing.js" */
/** @import { Item } from "./plan.js" */

/** The newest first. After `calls` it gives up, with a part of them. @param {string} path @param {AbortSignal} [signal] */
export async function deletionsIn(path, calls = Number.POSITIVE_INFINITY, signal = undefined) {
  let page = await call("ListDeletions", { path });
  while (page.nextCursor && --calls > 0) {
    signal?.throwIfAborted();
    page = await call("ListDeletions", { path, cursor: page.nextCursor, deletions: page.deletions });
  }
  return { deletions: page.deletions, isPartial: Boolean(page.nextCursor) };
}

/** @type {(path: string, deletion: dfs.DeletedBy & {files?: number}) => Item} */
const restoring = (path, deletion) => ({
  method: "RestorePath",
  request: { path, deletion },
  expected: deletion.files,
});

/** @type {(action: "restore" | "purge", entries: Entry[]) => Item[]} */
const fileItems = (action, entries) =>
  entries.flatMap(({ path, info }) =>
    info ? { steps: [{ action, from: path, version: info.version, size: info.size }] } : [],
  );

/** @param {string} path @param {dfs.Deletion} deletion */
export async function restoreDeletion(path, deletion) {
  const [what, items] = [plural(deletion.files, "file"), [restoring(path, deletion)]];
  if (!(await acceptsReaders(`Restore ${what}`, "Restore", items))) return;
  await runOperation({ title: `Restoring ${what}`, verb: "restored", items, total: deletion.files });
}

/** @param {string} value @param {string} label @param {import("../../lib/html.js").Children} detail */
const choice = (value, label, detail) => html`
  <label class="operation-choice">
    <input type="radio" name="scope" value=${value} defaultChecked=${value === "latest"} />
    <span>${label}<small>${detail}</small></span>
  </label>`;

/** "latest", "all" or null. @param {string} what @param {dfs.Deletion[][]} folders */
function askScope(what, folders) {
  const latest = folders.map(([newest]) => newest);
  const files = plural(
    sum(latest, ({ files }) => files),
    "file",
  );
  const detail =
    latest.length > 1 ? files : html`${files}, deleted by ${userText(latest[0].user)} on ${date(latest[0].lastUnixMs)}`;
  return askForm(`Restore ${what}`, {
    action: "Restore",
    fields: html`
      <fieldset class="operation-choices">
        <legend>Files were deleted here more than once.</legend>
        ${choice("latest", `The latest deletion${latest.length > 1 ? " in each folder" : ""}`, detail)}
        ${choice("all", "Everything in the trash", "Also what was deleted earlier, perhaps on purpose")}
      </fieldset>`,
    submit: ({ scope }) => scope,
  });
}

/** @param {Entry[]} entries @param {string} position Of the listing that has them. */
export async function restore(entries, position) {
  const folders = [];
  for (const { path } of entries.filter(({ isFolder }) => isFolder)) {
    const { deletions } = await deletionsIn(path);
    if (deletions.length) folders.push({ path, deletions });
  }
  const lists = folders.map(({ deletions }) => deletions);
  const scope = lists.some(({ length }) => length > 1) ? await askScope(describe(entries), lists) : "latest";
  if (!scope) return;
  const all = { firstVersion: "0", lastVersion: position };
  const trees = folders.map(({ path, deletions }) => restoring(path, scope === "all" ? all : deletions[0]));
  const items = [...fileItems("restore", entries), ...trees];
  if (!(await acceptsReaders(`Restore ${describe(entries)}`, "Restore", items))) return;
  await runOperation({ title: `Restoring ${describe(entries)}`, verb: "restored", items });
}

/** @type {(path: string, position: string) => Item} */
const purging = (path, position) => ({ method: "PurgeTrash", request: { path, position } });

const forGood = () =>
  html`with all their earlier versions. <strong>Nobody can bring them back.</strong> Files that are not in the trash stay,
    and keep their versions from before a move.`;

/** @param {Entry[]} entries @param {string} position */
export async function purge(entries, position) {
  const what = describe(entries);
  const effect = html`<p>These deleted files go for good, ${forGood()}</p>`;
  if (!(await confirm(`Delete ${what} for good?`, "Delete for good", effect))) return;
  const trees = entries.filter(({ isFolder }) => isFolder).map(({ path }) => purging(path, position));
  const items = [...fileItems("purge", entries), ...trees];
  await runOperation({ title: `Deleting ${what} for good`, verb: "deleted for good", items });
}

/** @param {string} path @param {string} position */
export async function emptyTrash(path, position) {
  const name = nameOf(path);
  const effect = html`<p>The deleted files of ${userText(name)} and its subfolders go for good, ${forGood()}</p>`;
  if (!(await confirm(`Empty the trash of ${name}?`, "Empty trash", effect))) return;
  await runOperation({
    title: `Emptying the trash of ${name}`,
    verb: "deleted for good",
    items: [purging(path, position)],
  });
}
