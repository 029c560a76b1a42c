// A dialog in which one walks to a folder. A new folder is only a name until something is put there, so Cancel leaves nothing.
import { h } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { call, hasCode, ignoring } from "../lib/api.js";
import { html } from "../lib/html.js";
import { compareNames } from "../lib/order.js";
import { bucketOf, keyOf, nameOf, parentOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field, form } from "./forms.js";
import { fileIcon, icon } from "./icons.js";
import { closeDialog, openDialog } from "./overlays.js";
import { button, userText, whenLoaded } from "./widgets.js";

const TOP = "/";
/** Folders can hide among any number of files. After so many calls, the user decides whether to look further. */
const CALLS = 10;

/** @typedef {{folders: string[], more: boolean, mayWrite: boolean}} Level */
/**
 * @typedef {object} FolderQuestion
 * @property {string} title
 * @property {string} action The label of the button, such as "Move here".
 * @property {string} start
 * @property {(folder: string) => string | false | undefined} [refuse] Why this folder cannot be chosen.
 * @property {import("../lib/html.js").Children} [note]
 */

/** @type {(calls: number, signal: AbortSignal, page: (cursor: string) => Promise<[string[], string]>) => Promise<Omit<Level, "mayWrite">>} */
const collect = async (calls, signal, page) => {
  const folders = [];
  let cursor = "";
  do {
    signal.throwIfAborted();
    const [found, next] = await page(cursor);
    folders.push(...found);
    cursor = next;
  } while (cursor && --calls);
  return { folders, more: Boolean(cursor) };
};

/** Buckets, and folders that are shared without theirs. @type {(calls: number, signal: AbortSignal) => Promise<Level>} */
const topLevel = async (calls, signal) => {
  const lists = await Promise.all([
    collect(calls, signal, async (cursor) => {
      const { buckets, nextCursor } = await call("ListBuckets", { cursor });
      return [buckets.map(({ name }) => `/${name}/`), nextCursor];
    }),
    collect(calls, signal, async (cursor) => {
      const page = await call("ListSharedFolders", { cursor }).catch(ignoring("unimplemented"));
      return [page?.folders.map(({ path }) => path) ?? [], page?.nextCursor ?? ""];
    }),
  ]);
  return { folders: lists.flatMap(({ folders }) => folders), more: lists.some(({ more }) => more), mayWrite: false };
};

/** @type {(folder: string, calls: number, signal: AbortSignal) => Promise<Level>} */
const levelOf = async (folder, calls, signal) => {
  const bucket = bucketOf(folder);
  let mayWrite = true;
  const found = await collect(calls, signal, async (cursor) => {
    const page = await call("List", { bucket, prefix: keyOf(folder), delimiter: "/", cursor, limit: 1000 });
    mayWrite = page.rights?.write ?? true;
    const prefixes = page.entries.flatMap(({ commonPrefix }) => (commonPrefix ? `/${bucket}/${commonPrefix}` : []));
    return [prefixes, page.nextCursor];
  });
  return { ...found, mayWrite };
};

/** @param {string} typed @param {string[]} siblings */
function newName(typed, siblings) {
  const name = typed.trim();
  if (!name || name.includes("/") || name === "." || name === "..") throw new Error("type a name without a slash");
  const similar = siblings.map(nameOf).find((other) => other.toLowerCase() === name.toLowerCase());
  if (similar) throw new Error(`there is a folder ${similar} already`);
  return name;
}

/** @param {FolderQuestion & {answer: (folder: string | null) => void}} props */
function FolderPicker({ action, start, refuse, note, answer }) {
  const [{ folder, calls, isNaming }, setState] = useState({ folder: start, calls: CALLS, isNaming: false });
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const load = (/** @type {AbortSignal} */ signal) =>
    folder === TOP ? topLevel(calls, signal) : levelOf(folder, calls, signal);
  const loaded = useLoad(load, [folder, calls]);
  /** @param {string} folder */
  const go = (folder) => setState({ folder, calls: CALLS, isNaming: false });
  useLayoutEffect(() => () => answer(null), [answer]);
  // The button that was pressed has gone.
  useLayoutEffect(() => {
    (element.current?.querySelector("input") ?? element.current)?.focus();
  }, [folder, calls, isNaming]);

  const level = loaded.data;
  const crumbs = [];
  for (let path = folder; path !== TOP; path = parentOf(path)) crumbs.unshift(path);
  /** @param {string} path */
  const crumb = (path) => html`
    <button type="button" aria-current=${path === folder && "location"} onClick=${() => go(path)}>
      ${path === TOP ? "All files" : userText(nameOf(path))}
    </button>`;
  /** The second half of a double click would hit a row of the folder that the first has opened. @param {string} path */
  const row = (path) => html`
    <button type="button" class="entry" key=${path} onClick=${(/** @type {MouseEvent} */ { detail }) => detail < 2 && go(path)}>
      ${fileIcon(path)}${userText(path.slice(folder.length, -1) || "/")}${icon("chevron-right")}
    </button>`;
  const list = hasCode(loaded.error, "permission_denied", "bucket_not_found")
    ? html`<p class="muted padded">This folder is not shared with you.</p>`
    : whenLoaded(loaded, ({ folders, more }) => [
        folders.toSorted(compareNames).map(row),
        more &&
          button("Look for more folders", () => setState({ folder, calls: calls * 2, isNaming }), { kind: "quiet" }),
        !more && !folders.length && html`<p class="muted padded">No folders in here.</p>`,
      ]);
  const refusal = folder !== TOP && level && (level.mayWrite ? refuse?.(folder) : "You may not add files here.");
  const choose = () => {
    answer(folder);
    closeDialog();
  };
  const naming = form({
    action: "Create",
    inline: true,
    fields: field("Name of the new folder", "name", { required: true }),
    cancel: () => setState({ folder, calls, isNaming: false }),
    submit: ({ name }) => go(`${folder}${newName(name, level?.folders ?? [])}/`),
  });
  const buttons = html`
    <div class="row spread">
      ${button("New folder", () => setState({ folder, calls, isNaming: true }), { icon: "folder-plus", kind: "quiet", disabled: !level?.mayWrite })}
      <div class="row">
        ${button("Cancel", closeDialog)}
        ${button(action, choose, { kind: "primary", disabled: !level?.mayWrite || Boolean(refusal) })}
      </div>
    </div>`;
  return html`
    <div class="folder-picker stack" ref=${element} tabindex="-1">
      <nav class="crumbs" aria-label="Chosen folder">${[TOP, ...crumbs].map(crumb)}</nav>
      <div class="folders" role="group" aria-label="Folders">${list}</div>
      <small role="status">${refusal}</small>${note}${isNaming ? naming : buttons}
    </div>`;
}

/** The folder's path, or null if the dialog is closed. @type {(question: FolderQuestion) => Promise<string | null>} */
export const pickFolder = (question) =>
  new Promise((answer) => openDialog(question.title, h(FolderPicker, { ...question, answer })));
