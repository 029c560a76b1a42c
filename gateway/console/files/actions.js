// Creating, moving and deleting. Each change names the version that was seen, and none takes a name that is in use.
import { call, hasCode } from "../lib/api.js";
import { duration, errorText, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, href, keyOf, nameOf, parentOf } from "../lib/route.js";
import { field } from "../ui/forms.js";
import { formDialog } from "../ui/overlays.js";
import { runBatch } from "./batch.js";
import { FolderLinks, linksNote } from "./folder-links.js";
import { filesOf } from "./listing.js";
import { put } from "./transfer.js";

/** @import { Entry } from "./listing.js" */

/** @param {Entry[]} entries */
const describe = (entries) => (entries.length === 1 ? nameOf(entries[0].path) : plural(entries.length, "item"));

/** A relative path as it was typed, without stray spaces and slashes. @param {string} typed */
function clean(typed, mayBeEmpty = false) {
  const names = typed.trim().split("/").filter(Boolean);
  if (names.some((name) => name === "." || name === "..")) throw new Error("a name cannot be . or ..");
  if (!names.length && !mayBeEmpty) throw new Error("type a name");
  return names.join("/");
}

/** @type {(message: string) => (error: unknown) => never} */
const onConflict = (message) => (error) => {
  throw hasCode(error, "version_mismatch", "already_exists") ? new Error(message) : error;
};

/** @param {string} folder @param {boolean} isFolder */
export function createEntry(folder, isFolder) {
  formDialog(isFolder ? "New folder" : "New text file", {
    action: "Create",
    fields: field("Name", "name", { required: true }),
    async submit({ name }) {
      const path = folder + clean(name) + (isFolder ? "/" : "");
      const empty = new Blob([], { type: isFolder ? "" : "text/plain" });
      await put({ path, if_version: "0" }, empty).catch(onConflict("this name is taken"));
      location.hash = href(isFolder ? "files" : "file", path);
    },
  });
}

/** Null: nothing has moved, and its files are tried one by one. @param {string} from @param {string} to */
const moveFolder = (from, to) =>
  call("RenamePrefix", { from, to }).catch((error) => {
    if (!hasCode(error, "unavailable", "timeout", "unknown_outcome")) return null;
    throw new Error(`${from} has moved as a whole or not at all, and its share links stay: ${errorText(error)}`);
  });

/** Replaces `from` at the beginning of each path. @param {Entry[]} entries @param {string} from @param {string} to */
function move(entries, from, to) {
  if (from === to) return;
  /** @param {string} target */
  const isInside = (target) => entries.some(({ path, file }) => !file && target.startsWith(path));
  if (isInside(to)) throw new Error("a folder cannot be moved into itself");
  runBatch(`Moving ${describe(entries)}`, {
    verb: "moved",
    links: new FolderLinks(entries),
    async *files(signal, changed) {
      for (const entry of entries) {
        signal.throwIfAborted();
        const target = to + entry.path.slice(from.length);
        const moved = entry.file || isInside(target) ? null : await moveFolder(entry.path, target);
        if (moved) await changed(entry.path, moved.files);
        else yield* filesOf([entry], signal);
      }
    },
    async change({ path, version }) {
      const target = to + path.slice(from.length);
      // Moving a/a up puts a/a/a/f at a/a/f, where a later page of the listing would find and move it again.
      if (isInside(target)) throw new Error("its new name is in a folder that is being moved: rename that first");
      const renaming = call("Rename", { from: path, to: target, ifVersion: version, ifToVersion: "0" });
      await renaming.catch(onConflict("the new name is taken, or the file has just changed"));
    },
  });
}

/** @param {Entry} entry */
export function renameEntry(entry) {
  formDialog(`Rename ${nameOf(entry.path)}`, {
    action: "Rename",
    fields: [field("New name", "name", { required: true, defaultValue: nameOf(entry.path) }), linksNote([entry])],
    submit: ({ name }) => move([entry], entry.path, parentOf(entry.path) + clean(name) + (entry.file ? "" : "/")),
  });
}

/** @param {Entry[]} entries @param {string} folder */
export function moveEntries(entries, folder) {
  const hint = `A path in ${bucketOf(folder)}, such as reports/2026. Empty means the top.`;
  formDialog(`Move ${describe(entries)}`, {
    action: "Move",
    fields: [field("To folder", "to", { defaultValue: keyOf(folder) }, hint), linksNote(entries)],
    submit({ to }) {
      const key = clean(to, true);
      move(entries, parentOf(entries[0].path), `/${bucketOf(folder)}/${key && `${key}/`}`);
    },
  });
}

/** @param {dfs.Bucket} bucket */
export function retention({ versioning, keepMs }) {
  if (versioning === "VERSIONING_ON") return "Deleted files stay in the trash, because this bucket keeps all versions.";
  if (keepMs === "0") return "This bucket has no trash: deleted files cannot be restored.";
  return `Deleted files stay in the trash for ${duration(keepMs)}.`;
}

/** @param {Entry[]} entries */
export async function deleteEntries(entries) {
  const effect = await call("GetBucket", { name: bucketOf(entries[0].path) }).then(
    retention,
    () => "This may be permanent.",
  );
  formDialog(`Delete ${describe(entries)}`, {
    action: "Delete",
    danger: true,
    fields: [
      html`<p>${entries.some(({ file }) => !file) && "A folder is deleted with everything in it. "}${effect}</p>`,
      linksNote(entries),
    ],
    submit: () =>
      runBatch(`Deleting ${describe(entries)}`, {
        verb: "deleted",
        links: new FolderLinks(entries),
        files: (signal) => filesOf(entries, signal),
        change: ({ path, version }) =>
          call("Delete", { file: { path }, ifVersion: version }).catch(
            onConflict("the file has just changed, and was kept"),
          ),
      }),
  });
}
