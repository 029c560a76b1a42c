// Listings by cursor, so that a page costs the same in a folder of any size, and what the views of a bucket share.
import { call } from "../lib/api.js";
import { html } from "../lib/html.js";
import { bucketOf, href, keyOf, nameOf, parentOf } from "../lib/route.js";
import { tabs, userText } from "../ui/widgets.js";

export const PAGE_ROWS = 100;

/** A folder has no `file`. @typedef {{path: string, file?: dfs.FileInfo}} Entry */

/** @param {string} path @param {dfs.Methods["List"][0]} request @param {AbortSignal} signal */
export async function listPage(path, request, signal) {
  const bucket = bucketOf(path);
  /** @type {Entry[]} */
  const entries = [];
  let cursor = request.cursor ?? "";
  // A call examines a bounded number of keys, so its page can be short or empty.
  do {
    signal.throwIfAborted();
    const page = await call("List", {
      ...request,
      bucket,
      prefix: keyOf(path),
      cursor,
      limit: PAGE_ROWS - entries.length,
    });
    entries.push(
      ...page.entries.map(({ file, commonPrefix }) => ({ path: file?.path ?? `/${bucket}/${commonPrefix}`, file })),
    );
    cursor = page.nextCursor;
  } while (cursor && entries.length < PAGE_ROWS);
  return { entries, cursor };
}

/** @param {Entry[]} entries @param {AbortSignal} signal */
export async function* filesOf(entries, signal, request = {}) {
  for (const { path, file } of entries) {
    if (file) {
      yield file;
      continue;
    }
    let cursor = "";
    do {
      const page = await listPage(path, { ...request, cursor }, signal);
      yield* page.entries.flatMap((entry) => entry.file ?? []);
      cursor = page.cursor;
    } while (cursor);
  }
}

/** @param {string} path */
export function kindOf(path) {
  if (path.endsWith("/")) return "folder";
  if (/\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i.test(path)) return "image";
  if (/\.(mp4|m4v|webm|mov|ogv)$/i.test(path)) return "video";
  if (/\.(mp3|m4a|wav|flac|ogg|opus)$/i.test(path)) return "audio";
  return /\.(txt|md|csv|json|ya?ml|toml|xml|html?|css|js|ts|rs|py|sh|sql|log)$/i.test(path) ? "text" : "file";
}

/** @param {string} path */
export function breadcrumbs(path) {
  const links = [];
  for (let folder = parentOf(path); folder.length > 1; folder = parentOf(folder)) {
    links.unshift(html`<a href=${href("files", folder)}>${userText(nameOf(folder))}</a>`);
  }
  return html`<nav class="breadcrumbs" aria-label="Folders above"><a href="#/buckets">Buckets</a>${links}</nav>`;
}

/** @type {(current: string, path: string) => import("../lib/html.js").Children} */
export const bucketTabs = (current, path) =>
  tabs(current, {
    Browse: href("files", path),
    Trash: href("trash", path),
    Settings: href("settings", `/${bucketOf(path)}/`),
  });
